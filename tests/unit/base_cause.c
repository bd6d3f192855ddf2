/* The names of the causes, which are part of the API, and the causes of the texts that release 0.4.0 sends. */
#include "lib/base/cause.h"

#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/err.h"
#include "lib/base/last_release.h"
#include "tests/unit/tap.h"

static const char pinned[] =
    "other_program,other_release,misplaced,damaged,wrong_checksum,unknown_option,lacks_right,"
    "no_credentials,credentials_too_new,certificate_without_user,tls_failed,map_outdated,"
    "needs_force,displaced,unknown_route,unknown_field,starting,"
    "seeks_original,may_be_copy,runs_on_copy,called,awaits_addition,joining,"
    "replacing,awaits_replacement,not_open,repairing,states_disputed,paused,stopping,removed,"
    "awaits_promotion,leader_unreachable,no_leader,nothing_applied,old_format,installing_snapshot,"
    "no_space_for_snapshot,awaits_snapshot,catching_up,diverged,commit_conflict,write_hangs,"
    "flush_hangs,read_hangs,disk_full,detached,lacks_users,standby,state_damaged,"
    "state_repairs_stopped,state_without_source,state_without_majority,log_damaged,repaired,"
    "repairs_stopped,members_replaced,certificate_not_yet_valid,certificate_expiring,"
    "certificate_expired,tls_reload_failed,tls_transition,tls_incomplete,unsecured,"
    "open_status,members_by_host,member_silent,member_unresolved,member_repairing,member_disk_full,"
    "member_disk_slow,member_processor_slow,member_links_slow,member_lags,member_disk_hangs,"
    "member_flush_hangs,member_awaits_snapshot,member_no_space_for_snapshot,"
    "leader_no_space_for_snapshot,member_diverged,member_damaged,member_rejects_entries,"
    "member_contradicts_leader,member_tls_failed,member_rolled_back,"
    "member_copied,listed_node_apart,writes_blocked,no_majority,"
    "link_down,link_drops_large,link_slow,message_refused,other_cluster,mirror_broken,"
    "mirror_stalled,mirror_disk_full,range_unowned,range_owner_silent,archive_behind,"
    "archive_missing,archive_unverified,archive_base_fails,archive_trouble,token_expiring,"
    "versions_ahead,unknown,"
    "node_silent,access_denied,only_relayed,other_node,cloned_directory,not_a_member,no_status,"
    "not_entered,majority_lost,change_stuck,no_fault_tolerance,not_ok,open_to_network,two_voters,"
    "timeouts_differ,"
    "zone_has_majority,zone_without_voter,zones_unknown,single_zone,commits_cross_zones,"
    "leader_outside_zone,long_versions,write_unchecked,index_building,index_truncated,mirror_role,"
    "mirror_deposed,mirror_promoted,mirror_lags,no_shard_map,too_many_ranges,shard_silent,"
    "other_store,adoption_unfinished,move_stalled,move_crossed,catalog_behind,history_short";

static void test_names(void)
{
    struct buf names;
    uint8_t read[CAUSES];
    bool same = true;
    buf_init(&names, 2 * sizeof(pinned));
    cause_read_list(pinned, read, CAUSES);
    for (int cause = CAUSE_NONE + 1; cause < CAUSES; cause++) {
        buf_printf(&names, "%s%s", names.len > 0 ? "," : "", cause_name(cause));
        same &= read[cause - 1] == cause;
    }
    is_str((const char *)names.data, pinned, "no name has changed");
    ok(same && read[CAUSES - 1] == CAUSE_NONE, "each name leads to its own cause");
    buf_release(&names);
    cause_read_list("from_the_future,,stop,stopping", read, 4);
    ok(read[0] == CAUSE_NONE && read[1] == CAUSE_NONE && read[2] == CAUSE_NONE &&
           read[3] == CAUSE_STOPPING,
       "an unknown name keeps its place in a list");
    is_i64(cause_by_name(nullptr), CAUSE_NONE, "a missing header has no cause");
    is_str(cause_name(CAUSE_NONE), "unknown", "a problem without a cause still has a name");
}

static const struct {
    int source, cause;
    const char *text, *member;
} released[] = {
    {ERR_FORBIDDEN, CAUSE_LACKS_RIGHT, "'ann' is not allowed: this needs the role admin", ""},
    {ERR_FORBIDDEN, CAUSE_TLS_FAILED, "wrong usage: the certificate of 'a' is not valid for it",
     ""},
    {ERR_FORBIDDEN, CAUSE_NONE, "only members may send RaftKV-User", ""},
    {ERR_UNAUTHENTICATED, CAUSE_NO_CREDENTIALS,
     "authentication is enabled: give a token, a user name and password, or a client certificate",
     ""},
    {ERR_UNAUTHENTICATED, CAUSE_CERTIFICATE_WITHOUT_USER,
     "no user has the common name of the certificate, 'a'", ""},
    {ERR_UNAUTHENTICATED, CAUSE_NONE, "the token has expired", ""},
    {ERR_CONFLICT, CAUSE_NEEDS_FORCE, "refused: x; --force (?force over HTTP) overrides this check",
     ""},
    {ERR_CONFLICT, CAUSE_MAP_OUTDATED, "the map has changed since it was read", ""},
    {ERR_NO_LEADER, CAUSE_DIVERGED,
     "this node's state differs from that of a majority; use another member", ""},
    {ERR_TIMEOUT, CAUSE_NONE, "this node's state differs from that of a majority", ""},
    {TEXT_OF_READYZ, CAUSE_AWAITS_ADDITION,
     "[-]cluster this node waits until member add is run for it", ""},
    {TEXT_OF_READYZ, CAUSE_LEADER_UNREACHABLE,
     "[-]leader this node hears from its leader a, but does not reach it at b", ""},
    {TEXT_OF_READYZ, CAUSE_NO_LEADER, "[-]leader no leader is known", ""},
    {TEXT_OF_READYZ, CAUSE_NO_SPACE_FOR_SNAPSHOT,
     "[-]snapshot this node needs a snapshot, and lacks the disk space for it", ""},
    {TEXT_OF_READYZ, CAUSE_STATE_WITHOUT_SOURCE,
     "[!]damage its state is damaged (x); it cannot be fetched from another member", ""},
    {TEXT_OF_READYZ, CAUSE_REPAIRS_STOPPED,
     "[!]repair it has been repaired 3 times within a day, so the repairs have stopped; its disk",
     ""},
    {TEXT_OF_READYZ, CAUSE_CERTIFICATE_EXPIRING,
     "[!]tls a certificate in --tls-cert expires at noon", ""},
    {TEXT_OF_READYZ, CAUSE_NONE, "[!]tls does not answer", ""},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_SILENT, "n2 does not answer the leader", "n2"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_DISK_HANGS,
     "the disk of n2 does not answer, so that member cannot confirm writes", "n2"},
    {TEXT_OF_HEALTH, CAUSE_WRITES_BLOCKED,
     "the leader n1 cannot commit writes: it is shutting down", "n1"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_ROLLED_BACK,
     "n3: its data directory was rolled back to an older copy", "n3"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_NO_SPACE_FOR_SNAPSHOT,
     "n2 needs a snapshot and lacks the disk space for it: 9 MiB", "n2"},
    {TEXT_OF_HEALTH, CAUSE_LEADER_NO_SPACE_FOR_SNAPSHOT,
     "n2 needs a snapshot, but the leader n1 lacks the disk space for the writes", "n2"},
    {TEXT_OF_HEALTH, CAUSE_NO_MAJORITY,
     "1 of 3 voters answers, 2 are needed: n2, n3 refuse connections", ""},
    {TEXT_OF_HEALTH, CAUSE_OTHER_CLUSTER,
     "this node refused a message from a peer: it came from another cluster, which", ""},
    {TEXT_OF_HEALTH, CAUSE_ARCHIVE_UNVERIFIED,
     "the archive 01 has failed a verification; read the log", ""},
    {TEXT_OF_HEALTH, CAUSE_NONE, "the disk of", ""},
    {TEXT_OF_HEALTH, CAUSE_NONE, "", ""},
    {TEXT_OF_MIRROR, CAUSE_MIRROR_DISK_FULL,
     "a page could not be stored: the leader's disk is nearly full", ""},
};

static void test_last_release(void)
{
    for (size_t i = 0; i < sizeof(released) / sizeof(released[0]); i++) {
        char member[LIMIT_NAME_BYTES + 1] = "";
        const int cause =
            last_release_cause(CAUSE_NONE, released[i].source, released[i].text, member);
        ok(cause == released[i].cause && strcmp(member, released[i].member) == 0,
           "'%s' has the cause %s", released[i].text, cause_name(released[i].cause));
    }
    is_i64(
        last_release_cause(CAUSE_STOPPING, TEXT_OF_READYZ, "[-]leader no leader is known", nullptr),
        CAUSE_STOPPING, "the text does not count if a cause was sent");
}

static void test_lines(void)
{
    struct problems written = {}, read = {};
    struct buf lines, names;
    uint8_t causes[2];
    buf_init(&lines, 256);
    buf_init(&names, 256);
    problems_add_check(&written, PROBLEM_NONE, CAUSE_NONE, "cluster", "ok");
    problems_add_check(&written, PROBLEM_FAILURE, CAUSE_READ_HANGS, "disk", "other\n[-]words");
    problems_add(&written, PROBLEM_WARNING, CAUSE_MEMBER_SILENT, "n2", "n2 is gone");
    problems_write_lines(&written, &lines);
    problems_write_causes(&written, &names);
    is_str((const char *)lines.data, "[+]cluster ok\n[-]disk other [-]words\n[!]n2 is gone\n",
           "each check has one line");
    is_str((const char *)names.data, "read_hangs,member_silent", "each problem has one name");
    cause_read_list((const char *)names.data, causes, 2);
    problems_read_lines(&read, (const char *)lines.data, causes, 2);
    ok(read.count == 2 && read.list[0].cause == CAUSE_READ_HANGS &&
           read.list[1].cause == CAUSE_MEMBER_SILENT && strcmp(read.list[0].check, "disk") == 0 &&
           strcmp(read.list[0].text, "other [-]words") == 0,
       "a reader gets the causes whatever the wording is");
    problems_release(&written);
    problems_release(&read);
    buf_release(&lines);
    buf_release(&names);
}

int main(void)
{
    test_names();
    test_last_release();
    test_lines();
    return done();
}
