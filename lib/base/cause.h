/*
 * Causes tell apart the errors of one code, and the problems that /health, /readyz and doctor report. Code decides by a
 * cause, and never by the text that accompanies it. This header is separate from err.h, because few files need it.
 *
 * Only the names leave a process. They are part of the API, and raftkv-http(7) says what each means.
 */
#ifndef RAFTKV_BASE_CAUSE_H
#define RAFTKV_BASE_CAUSE_H

#include <stddef.h>
#include <stdint.h>

/* The header of a response that has the names of its causes, separated by commas. */
#define CAUSE_HEADER "RaftKV-Cause"

#define CAUSE_TABLE(X)                                                                             \
    /* Why a file or a command line is refused. */                                                 \
    X(OTHER_PROGRAM, "other_program")   /* another program has written the data */                 \
    X(OTHER_RELEASE, "other_release")   /* this release does not read its format */                \
    X(MISPLACED, "misplaced")           /* it belongs elsewhere, or is not in place yet */         \
    X(DAMAGED, "damaged")               /* it is malformed, truncated or missing */                \
    X(WRONG_CHECKSUM, "wrong_checksum") /* the field `page` names the page */                      \
    X(UNKNOWN_OPTION, "unknown_option")                                                            \
    /* Why a node refuses a request. */                                                            \
    X(LACKS_RIGHT, "lacks_right")                                                                  \
    X(NO_CREDENTIALS, "no_credentials")                                                            \
    X(CREDENTIALS_TOO_NEW, "credentials_too_new")                                                  \
    X(CERTIFICATE_WITHOUT_USER, "certificate_without_user")                                        \
    X(TLS_FAILED, "tls_failed")                                                                    \
    X(MAP_OUTDATED, "map_outdated")                                                                \
    X(NEEDS_FORCE, "needs_force")                                                                  \
    X(DISPLACED, "displaced")                                                                      \
    /* Why a node is not ready. */                                                                 \
    X(STARTING, "starting")                                                                        \
    X(SEEKS_ORIGINAL, "seeks_original")                                                            \
    X(MAY_BE_COPY, "may_be_copy")                                                                  \
    X(RUNS_ON_COPY, "runs_on_copy")                                                                \
    X(CALLED, "called")                                                                            \
    X(AWAITS_ADDITION, "awaits_addition")                                                          \
    X(JOINING, "joining")                                                                          \
    X(REPLACING, "replacing")                                                                      \
    X(AWAITS_REPLACEMENT, "awaits_replacement")                                                    \
    X(NOT_OPEN, "not_open")                                                                        \
    X(REPAIRING, "repairing")                                                                      \
    X(STATES_DISPUTED, "states_disputed")                                                          \
    X(PAUSED, "paused")                                                                            \
    X(STOPPING, "stopping")                                                                        \
    X(REMOVED, "removed")                                                                          \
    X(AWAITS_PROMOTION, "awaits_promotion")                                                        \
    X(LEADER_UNREACHABLE, "leader_unreachable")                                                    \
    X(NO_LEADER, "no_leader")                                                                      \
    X(NOTHING_APPLIED, "nothing_applied")                                                          \
    X(OLD_FORMAT, "old_format")                                                                    \
    X(INSTALLING_SNAPSHOT, "installing_snapshot")                                                  \
    X(NO_SPACE_FOR_SNAPSHOT, "no_space_for_snapshot")                                              \
    X(AWAITS_SNAPSHOT, "awaits_snapshot")                                                          \
    X(CATCHING_UP, "catching_up")                                                                  \
    X(FALLING_BEHIND, "falling_behind")                                                            \
    X(DIVERGED, "diverged")                                                                        \
    X(COMMIT_CONFLICT, "commit_conflict")                                                          \
    X(WRITE_HANGS, "write_hangs")                                                                  \
    X(FLUSH_HANGS, "flush_hangs")                                                                  \
    X(READ_HANGS, "read_hangs")                                                                    \
    X(DISK_FULL, "disk_full")                                                                      \
    X(DETACHED, "detached")                                                                        \
    X(LACKS_USERS, "lacks_users")                                                                  \
    X(STANDBY, "standby")                                                                          \
    /* What a node that may well be ready says of its files and certificates. */                   \
    X(STATE_DAMAGED, "state_damaged")                                                              \
    X(STATE_REPAIRS_STOPPED, "state_repairs_stopped")                                              \
    X(STATE_WITHOUT_SOURCE, "state_without_source")                                                \
    X(STATE_WITHOUT_MAJORITY, "state_without_majority")                                            \
    X(LOG_DAMAGED, "log_damaged")                                                                  \
    X(REPAIRED, "repaired")                                                                        \
    X(REPAIRS_STOPPED, "repairs_stopped")                                                          \
    X(MEMBERS_REPLACED, "members_replaced")                                                        \
    X(CERTIFICATE_NOT_YET_VALID, "certificate_not_yet_valid")                                      \
    X(CERTIFICATE_EXPIRING, "certificate_expiring")                                                \
    X(CERTIFICATE_EXPIRED, "certificate_expired")                                                  \
    X(TLS_RELOAD_FAILED, "tls_reload_failed")                                                      \
    X(DNS_FAILS, "dns_fails")                                                                      \
    X(TLS_TRANSITION, "tls_transition")                                                            \
    X(TLS_INCOMPLETE, "tls_incomplete")                                                            \
    X(UNSECURED, "unsecured")                                                                      \
    X(OPEN_STATUS, "open_status")                                                                  \
    X(MEMBERS_BY_HOST, "members_by_host")                                                          \
    /* What a node says of the faults that were injected into it, apart from a pause. */           \
    X(CUT_OFF, "cut_off")                                                                          \
    X(FAULT_INJECTED, "fault_injected")                                                            \
    /* What a node says of its refusals because of a setting; see limit_hit.h. */                  \
    X(AT_LIMIT, "at_limit")                                                                        \
    X(LIMIT_MET, "limit_met")                                                                      \
    /* What a node says of a member. */                                                            \
    X(MEMBER_SILENT, "member_silent")                                                              \
    X(MEMBER_UNRESOLVED, "member_unresolved")                                                      \
    X(MEMBER_REPAIRING, "member_repairing")                                                        \
    X(MEMBER_DISK_FULL, "member_disk_full")                                                        \
    X(MEMBER_DISK_SLOW, "member_disk_slow")                                                        \
    X(MEMBER_PROCESSOR_SLOW, "member_processor_slow")                                              \
    X(MEMBER_LINKS_SLOW, "member_links_slow")                                                      \
    X(MEMBER_LAGS, "member_lags")                                                                  \
    X(MEMBER_DISK_HANGS, "member_disk_hangs")                                                      \
    X(MEMBER_FLUSH_HANGS, "member_flush_hangs")                                                    \
    X(MEMBER_AWAITS_SNAPSHOT, "member_awaits_snapshot")                                            \
    X(MEMBER_NO_SPACE_FOR_SNAPSHOT, "member_no_space_for_snapshot")                                \
    X(LEADER_NO_SPACE_FOR_SNAPSHOT, "leader_no_space_for_snapshot")                                \
    X(MEMBER_DIVERGED, "member_diverged")                                                          \
    X(MEMBER_DAMAGED, "member_damaged")                                                            \
    X(MEMBER_REJECTS_ENTRIES, "member_rejects_entries")                                            \
    X(MEMBER_CONTRADICTS_LEADER, "member_contradicts_leader")                                      \
    X(MEMBER_TLS_FAILED, "member_tls_failed")                                                      \
    X(MEMBER_ROLLED_BACK, "member_rolled_back")                                                    \
    X(MEMBER_COPIED, "member_copied")                                                              \
    X(LISTED_NODE_APART, "listed_node_apart")                                                      \
    X(WRITES_BLOCKED, "writes_blocked")                                                            \
    /* What a node says of its cluster and its store. */                                           \
    X(NO_MAJORITY, "no_majority")                                                                  \
    X(LINK_DOWN, "link_down")                                                                      \
    X(LINK_DROPS_LARGE, "link_drops_large")                                                        \
    X(LINK_SLOW, "link_slow")                                                                      \
    X(MESSAGE_REFUSED, "message_refused")                                                          \
    X(OTHER_CLUSTER, "other_cluster")                                                              \
    X(LEASES_OVERDUE, "leases_overdue")                                                            \
    X(MIRROR_BROKEN, "mirror_broken")                                                              \
    X(MIRROR_STALLED, "mirror_stalled")                                                            \
    X(MIRROR_DISK_FULL, "mirror_disk_full")                                                        \
    X(RANGE_UNOWNED, "range_unowned")                                                              \
    X(RANGE_OWNER_SILENT, "range_owner_silent")                                                    \
    X(ARCHIVE_BEHIND, "archive_behind")                                                            \
    X(ARCHIVE_MISSING, "archive_missing")                                                          \
    X(ARCHIVE_UNVERIFIED, "archive_unverified")                                                    \
    X(ARCHIVE_BASE_FAILS, "archive_base_fails")                                                    \
    X(ARCHIVE_TROUBLE, "archive_trouble")                                                          \
    X(TOKEN_EXPIRING, "token_expiring")                                                            \
    X(VERSIONS_AHEAD, "versions_ahead")                                                            \
    /* What only doctor reports. */                                                                \
    X(UNKNOWN, "unknown")                                                                          \
    X(NODE_SILENT, "node_silent")                                                                  \
    X(ACCESS_DENIED, "access_denied")                                                              \
    X(ONLY_RELAYED, "only_relayed")                                                                \
    X(OTHER_NODE, "other_node")                                                                    \
    X(CLONED_DIRECTORY, "cloned_directory")                                                        \
    X(NOT_A_MEMBER, "not_a_member")                                                                \
    X(NO_STATUS, "no_status")                                                                      \
    X(NOT_ENTERED, "not_entered")                                                                  \
    X(MAJORITY_LOST, "majority_lost")                                                              \
    X(CHANGE_STUCK, "change_stuck")                                                                \
    X(NO_FAULT_TOLERANCE, "no_fault_tolerance")                                                    \
    X(NOT_OK, "not_ok")                                                                            \
    X(OPEN_TO_NETWORK, "open_to_network")                                                          \
    X(TWO_VOTERS, "two_voters")                                                                    \
    X(TIMEOUTS_DIFFER, "timeouts_differ")                                                          \
    X(ZONE_HAS_MAJORITY, "zone_has_majority")                                                      \
    X(ZONE_WITHOUT_VOTER, "zone_without_voter")                                                    \
    X(ZONES_UNKNOWN, "zones_unknown")                                                              \
    X(SINGLE_ZONE, "single_zone")                                                                  \
    X(COMMITS_CROSS_ZONES, "commits_cross_zones")                                                  \
    X(LEADER_OUTSIDE_ZONE, "leader_outside_zone")                                                  \
    X(LONG_VERSIONS, "long_versions")                                                              \
    X(WRITE_UNCHECKED, "write_unchecked")                                                          \
    X(INDEX_BUILDING, "index_building")                                                            \
    X(MIRROR_ROLE, "mirror_role")                                                                  \
    X(MIRROR_DEPOSED, "mirror_deposed")                                                            \
    X(MIRROR_PROMOTED, "mirror_promoted")                                                          \
    X(MIRROR_LAGS, "mirror_lags")                                                                  \
    X(NO_SHARD_MAP, "no_shard_map")                                                                \
    X(TOO_MANY_RANGES, "too_many_ranges")                                                          \
    X(SHARD_SILENT, "shard_silent")                                                                \
    X(OTHER_STORE, "other_store")                                                                  \
    X(ADOPTION_UNFINISHED, "adoption_unfinished")                                                  \
    X(MOVE_STALLED, "move_stalled")                                                                \
    X(MOVE_CROSSED, "move_crossed")                                                                \
    X(CATALOG_BEHIND, "catalog_behind")                                                            \
    X(HISTORY_SHORT, "history_short")

enum err_cause {
    CAUSE_NONE = 0,
#define CAUSE_ENUM_(id, name) CAUSE_##id,
    CAUSE_TABLE(CAUSE_ENUM_)
#undef CAUSE_ENUM_
        CAUSES
};

const char *cause_name(int cause); /* "unknown" for CAUSE_NONE */
/* Reads the value of CAUSE_HEADER, which may be NULL, into `count` causes. A name that is missing, or that this release
 * does not know, yields CAUSE_NONE. */
void cause_read_list(const char *names, uint8_t *causes, size_t count);
int cause_by_name(const char *names); /* the first of such a list */

/* Returns whether ERR_CORRUPT with this cause refuses data that may well be intact. A repair must not replace it. */
static inline bool cause_is_misfit(int cause)
{
    return cause == CAUSE_OTHER_PROGRAM || cause == CAUSE_OTHER_RELEASE || cause == CAUSE_MISPLACED;
}

#endif
