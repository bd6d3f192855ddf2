/*
 * The state of self-healing. README.md has the procedures and their reasons.
 *
 *   heal.c         the life cycle, and what a start does about the repair record
 *   findings.c     what a running member knows to be wrong, and what it does about that
 *   conflict.c     the term history, and the member that has committed entries which the cluster has lost
 *   scrub.c        the pace of the scrubs
 *   contacts.c     the nodes that a member asks during a repair
 *   source.c       choosing the member, and the index, of the state to fetch
 *   transfer.c     bringing that state to the receiver of snapshots
 *   lost_log.c     giving up a damaged log
 *   replacement.c  asking to replace a member, for a node that has lost its log or is a spare
 *   replaced.c     what the cluster remembers of its replacements
 *   former.c       setting aside the files of a member that has been replaced, or was founded by mistake
 *   reports.c      the texts and figures for operators
 */
#ifndef RAFTKV_MEMBER_HEAL_INTERNAL_H
#define RAFTKV_MEMBER_HEAL_INTERNAL_H

#include <stdatomic.h>

#include "lib/base/log.h"
#include "lib/member/heal/heal.h"
#include "lib/member/heal/replaced.h"
#include "lib/member/member_internal.h"
#include "lib/member/members_file.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/repair/repair_record.h"

enum {
    HEAL_PATIENCE_US = 60000000, /* for members that do not answer */
    HEAL_ASK_TIMEOUT_MS = 2000,
    HEAL_REPLY_BYTES = 64 << 10,
    HEAL_CONTACTS_MAX = 2 * RAFT_MEMBERS_MAX + MEMBER_JOIN_MAX,
};

enum heal_task { TASK_NONE, TASK_REPAIR, TASK_LOST_LOG };

/* Whether a contact has given its digest at the chosen index. It has missed the index if it was past it when asked. */
enum digest_status { DIGEST_UNASKED, DIGEST_AWAITED, DIGEST_KNOWN, DIGEST_MISSED };

struct contact {
    struct healing *healing;
    char url[LIMIT_URL_BYTES + 1];
    bool asked;                       /* a request is in flight */
    uint64_t ask_us, hello_us;        /* when the next request, and the next hello, is due */
    raft_id listed[RAFT_MEMBERS_MAX]; /* the members that its last hello has named */
    uint32_t listed_count;
    bool conflicts; /* the term history in that hello conflicts with this member's */

    /* The rest is for source.c. */
    struct link_call call;
    uint64_t choice; /* the one that the request in flight belongs to */
    bool tried, answers;
    bool quarantined; /* it has refused its state for that reason, and has not been silent since */
    struct api_node node; /* valid if it `answers` */
    enum digest_status digest_status;
    struct machine_digest digest;
    uint64_t avoided_until_us; /* as a source */
};

struct source {
    struct contact *contact; /* NULL while none is chosen */
    /* The index of the digest, and the margin that is added to the applied index of a cluster that
     * writes. */
    raft_index index, index_margin;
    uint64_t choices;
    uint64_t chosen_us, known_us;     /* the second is when its digest became known */
    raft_index applied;               /* as last reported, */
    uint64_t applied_us;              /* and since when */
    uint64_t choose_us;               /* no choice is made before this time */
    uint64_t leader_awaited_until_us; /* until then, only a leader that sends snapshots is chosen */
    bool sends_snapshot;
    struct link_call call;
    bool ready; /* it can supply the state, */
    uint64_t bytes;
    bool confirmed; /* and a majority has the same digest */
};

struct transfer {
    struct contact *from; /* NULL between the attempts */
    bool is_snapshot, confirmed;
    unsigned failures;
    struct link_call call;
    struct snapshot_info info; /* of a snapshot, only the least index is known */
    uint64_t offset;
    uint64_t chunks_due_until_us; /* until then, further chunks are expected */
};

struct healing {
    struct member *member;
    enum heal_task task;
    bool stopped;
    struct loop_timer *timer; /* of the task */
    uint64_t began_us;
    char activity[2 * ERR_TEXT_BYTES], logged_activity[2 * ERR_TEXT_BYTES];
    int activity_cause; /* with which /readyz reports the activity */

    /* The loop changes the record only under the mutex, because a thread that fails copies it. */
    pthread_mutex_t mutex;
    struct repair_record record;
    bool recorded;     /* its `need` is on the disk */
    bool write_failed; /* the last write of it has failed, and that has been logged */
    enum damage_extent extent;
    bool hidden;        /* its file may be on a disk that is not mounted */
    struct err failure; /* why the state is not usable */
    bool removed;       /* it knows that it is no member, or a leader has not listed it */
    atomic_bool has_other_members; /* it could take a state from them */
    atomic_bool alone;             /* it is the only member */
    atomic_bool serves_alone;      /* it is the only voter, and no learner could serve a read */
    atomic_bool limit_logged;
    bool files_kept; /* damaged/ may have files */
    raft_index log_damaged_to;
    char log_cause[ERR_TEXT_BYTES];
    struct term_history terms;
    struct members_file *terms_file;

    struct contact *contacts; /* HEAL_CONTACTS_MAX of them, from the first task on */
    uint32_t contact_count;
    struct membership members; /* the latest in the log, at the start */
    struct source source;
    struct transfer transfer;
    struct err log_error; /* of TASK_LOST_LOG */

    struct findings *findings;
    struct scrubs *scrubs;
    struct replacement *replacement;
    struct replaced replaced;
    char join_urls[REPAIR_URLS_BYTES]; /* what the member's `join` refers to after a lost log */
};

/* ---- heal.c ---- */
/* Takes `r` for the record, and stores it. A failure changes nothing, and is logged if `err` is NULL. */
int heal_record(struct healing *h, const struct repair_record *r, struct err *err);
/* Returns false, and logs why, if the repairs of the last day have reached --heal-limit. */
bool heal_within_limit(struct healing *h);
/* Ends the task. The node starts again unless `r` cannot be stored. */
void heal_restart_with(struct healing *h, const struct repair_record *r);
void heal_discard_kept(struct healing *h); /* the files in damaged/ */
void heal_follow_members(struct healing *h,
                         const struct membership *m); /* sets `has_other_members` and `alone` */
int heal_explain_exit(const struct healing *h, struct err *err); /* adds why it is not repaired */
bool heal_needs_state(const struct repair_record *r);

/* ---- conflict.c ---- */
void conflict_recall_terms(struct healing *h); /* up to the log's base, once the log is open */
void conflict_begin(struct healing *h, const char *other); /* `other` names who lacks the entries */

/* ---- findings.c ---- */
struct findings *findings_new(void);
/* Changes the record without storing it. */
void findings_note(struct healing *h, enum repair_need need, const char *cause);
void findings_store(struct healing *h); /* unless it is stored; a failure leaves `recorded` false */
void findings_forget(struct healing *h);                                /* the need has ended */
void findings_set_extent(struct healing *h, enum damage_extent extent); /* and the member's state */
struct damage_verdict findings_judge(struct healing *h);
bool findings_go_on_without_state(struct healing *h,
                                  const struct repair_record *r); /* on any thread */
void findings_follow_quarantine(struct healing *h);
void findings_iterate(struct healing *h);
void findings_poll(struct healing *h, uint64_t now_us);

/* ---- scrub.c ---- */
struct scrubs *scrubs_new(struct healing *h);
uint64_t scrubs_bytes(const struct scrubs *all);
void scrub_poll(struct healing *h, uint64_t now_us);

/* ---- contacts.c ---- */
/* Lists the nodes of `m`, of --cluster and of --join. */
void contacts_begin(struct healing *h, const struct membership *m);
/* Sends the hellos that are due, and calls `ask` for the other contacts that are. Its request ends with
 * contact_answered. */
void contacts_poll(struct healing *h, uint64_t now_us, void (*ask)(struct contact *c));
void contact_answered(struct contact *c, bool usefully);
bool contact_lists(const struct contact *c, raft_id id);
/* Sends a request with the rights of a member. `call` must not be in flight. */
void contact_send(struct contact *c, struct link_call *call, struct link_request request,
                  link_ended *ended, void *argument);

/* ---- source.c ---- */
/* Returns true once the chosen source holds a state that may be fetched. */
bool source_poll(struct healing *h, uint64_t now_us);
void source_follow_others(struct healing *h, uint64_t now_us); /* only asks for their reports */
/* Releases the source's state, and does not choose that member again for so long. */
void source_drop(struct healing *h, uint64_t avoid_us);
bool source_says_removed(const struct healing *h);
bool source_sees_earlier_repair(const struct healing *h); /* see damage_facts.awaits_its_turn */
void source_await_leader(struct healing *h);              /* postpones `leader_awaited_until_us` */

/* ---- transfer.c and lost_log.c: the tasks; the timer calls the functions named *_due ---- */
void repair_begin(struct healing *h);
void repair_due(struct healing *h, uint64_t now_us);
void repair_end(struct healing *h);
bool lost_log_begin(struct healing *h, const struct err *err); /* false: it has nobody to ask */
void lost_log_due(struct healing *h, uint64_t now_us);
int lost_log_resume(struct healing *h, struct err *err); /* before the log is opened */

/* ---- replacement.c ---- */
struct replacement *replacement_new(void);
void spare_poll(struct healing *h, uint64_t now_us);

/* ---- reports.c ---- */
/* Sets the activity. Unless it only tells of `progress`, it is logged if it has changed. */
[[gnu::format(printf, 3, 4)]] void heal_report(struct healing *h, bool progress, const char *fmt,
                                               ...);
void heal_log(enum log_level level, const char *event, const char *what, const char *cause);

#endif
