/* The records of a ledger, and the state of its check; see ledger.h. */
#ifndef RAFTKV_HISTORY_LEDGER_INTERNAL_H
#define RAFTKV_HISTORY_LEDGER_INTERNAL_H

#include "lib/check/history/ledger/ledger.h"

#define LEDGER_NEVER UINT64_MAX /* as a time or a version */

/* ---- records ---- */

enum ledger_kind {
    LEDGER_ABOUT,
    LEDGER_TXN, /* this and the next four are transactions */
    LEDGER_PUT,
    LEDGER_DELETE,
    LEDGER_ADD,
    LEDGER_LOCK,
    LEDGER_GRANT,
    LEDGER_RENEW,
    LEDGER_REVOKE,
    LEDGER_WATCH,
    LEDGER_EVENTS,
    LEDGER_KINDS
};
extern const char *const ledger_kind_names[LEDGER_KINDS];

enum item_op {
    ITEM_NO_OP,
    ITEM_PUT,
    ITEM_DELETE,
    ITEM_ADD,
    ITEM_GET,
    ITEM_HAS_VERSION, /* version 0 means absent */
    ITEM_IS_PRESENT,
    ITEM_HAS_VALUE,
};
extern const char *const item_op_names[ITEM_GET + 1];

enum answer { ANSWER_UNKNOWN, ANSWER_YES, ANSWER_NO };

/* A condition, an operation, a result or an event. A field that is not given is 0. */
struct ledger_item {
    uint64_t version, lease, ttl_ms, before_version;
    int64_t by;
    uint32_t key, value, before_value;
    uint8_t op;   /* enum item_op */
    uint8_t flag; /* enum answer: "found", "deleted" or "held" */
    bool expired;
};

/* PART_REPLY holds the results, the versions that a refusal found, or the events. */
enum ledger_part { PART_FENCE, PART_IF, PART_THEN, PART_ELSE, PART_REPLY, LEDGER_PARTS };

struct ledger_span {
    uint32_t first, count;
    bool given;
};

struct ledger_record {
    uint64_t sent, received; /* 0 and LEDGER_NEVER if they are not given */
    uint64_t version, index, next, lease, ttl_ms;
    struct ledger_span parts[LEDGER_PARTS];
    uint32_t line;
    uint32_t stream, following; /* for a watch and its events; `following` may be HISTORY_NO_ID */
    uint8_t kind;               /* enum ledger_kind */
    uint8_t outcome;            /* enum history_outcome */
    bool succeeded, initial, lease_unknown;
};

struct ledger_stream {
    uint64_t from;                    /* LEDGER_NEVER means "now" */
    uint32_t key, prefix, start, end; /* 0 if not given */
    uint32_t watcher;                 /* an id in `watchers` */
    uint32_t first, last;             /* its watch record, and its last record */
    uint32_t resumes;                 /* the watcher's previous stream, or HISTORY_NO_ID */
};

struct ledger {
    struct ledger_record *records;
    struct ledger_item *items;
    struct ledger_stream *streams;
    uint32_t count, space, item_count, item_space, stream_count, stream_space;
    struct intern watchers;
    uint32_t *last_stream, last_space; /* indexed by watcher - 1 */
    bool complete;
    uint64_t drift_percent;
};

/* Returns the array, with room for element number `count`. */
void *ledger_grow(void *array, uint32_t count, uint32_t *space, size_t size);
bool ledger_integer(struct slice text, int64_t *out);

static inline const struct ledger_item *item_at(const struct ledger *l,
                                                const struct ledger_record *r,
                                                enum ledger_part part, uint32_t i)
{
    return &l->items[r->parts[part].first + i];
}

static inline bool record_is_txn(const struct ledger_record *r)
{
    return r->kind >= LEDGER_TXN && r->kind <= LEDGER_LOCK;
}

/* Returns true for a transaction that has a write in either branch, and so gets a version. */
bool record_writes(const struct ledger *l, const struct ledger_record *r);

/* ---- the check ---- */

/* What one version did to one key, merged from all records that show it. */
struct change {
    uint64_t version, lease;
    uint64_t until;      /* the key is known to have been unchanged up to this version */
    uint32_t key, value; /* the value is 0 if it is not known */
    uint32_t record, until_record;
    bool deleted, expired, lease_known;
    bool maybe; /* a delete that may have found no key, and then is not an event */
    bool owned; /* the transaction that has this version made it */
};

enum claim_role {
    CLAIM_FENCE,
    CLAIM_CONDITION,
    CLAIM_LOCK,
    CLAIM_READ,
    CLAIM_DELETE,
    CLAIM_ADD,
    CLAIM_STATE,
    CLAIM_BEFORE,
};

/* A record says that a condition held in the state after version `at`. ITEM_ADD says that the next
 * version added `by` to that state. */
struct claim {
    uint64_t at, version;
    int64_t by;
    uint32_t key, value, record;
    uint8_t op;   /* enum item_op */
    uint8_t role; /* enum claim_role */
};

/* Pairs of a time and a version, in a list in which both increase. */
struct mark {
    uint64_t time, version;
    uint32_t record;
};
struct marks {
    struct mark *list;
    uint32_t count, space;
};

/* A stream has reported all events from version `from` up to, but not including, `next`. */
struct coverage {
    uint64_t from, next;
    uint32_t stream;
    uint32_t first_line, last_line; /* the records that gave those two, or HISTORY_NO_ID */
};

struct lease_facts {
    uint64_t id;
    uint64_t promised; /* the time until which it must last */
    uint32_t record;   /* the record that gave this promise */
    bool granted, revoked;
};

/* Where a transaction took effect. The version is 0 if it did not, or if that is not known. */
struct placement {
    uint64_t version;
    uint8_t branch; /* PART_THEN or PART_ELSE */
};

struct judge {
    const struct history *h;
    const struct ledger *l;
    const struct history_limits *limits;
    struct ledger_report *report;
    struct placement *placed; /* indexed by record */
    struct change *changes;   /* ordered by version and key after changes_index */
    struct claim *claims;
    struct lease_facts *leases;
    uint32_t change_count, change_space, claim_count, claim_space, lease_count, lease_space;
    uint32_t *by_key, *key_first; /* the changes of each key, in order */
    uint32_t *written_by;         /* for each key, 1 + the last record that was found to write it */
    /* For each key, a version up to which the records show all its writes, apart from the ends of
     * leases. It is 0 unless the ledger is complete. */
    uint64_t *shown_until;
    struct coverage *covered; /* one for each stream; ordered by `from` after streams_follow */
    struct marks seen;        /* by this time, the version had been committed */
    struct marks unsent;      /* complemented: until this time, the version had not been written */
    bool any_revoked;
    bool guessing; /* some placements are guesses, so a contradiction proves nothing */
    bool over;     /* a contradiction was found, or a limit was reached */
    uint32_t polls;
};

/* ---- ledger_judge.c ---- */

#define PROOF(...)                                                                                 \
    (const uint32_t[]){__VA_ARGS__}, sizeof((const uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t)

/* A violation ends the check. A doubt makes it inconclusive, unless a violation follows. The
 * proof may contain HISTORY_NO_ID and duplicates. */
[[gnu::format(printf, 4, 5)]] void judge_violated(struct judge *j, const uint32_t *proof,
                                                  size_t count, const char *fmt, ...);
[[gnu::format(printf, 4, 5)]] void judge_doubt(struct judge *j, const uint32_t *proof, size_t count,
                                               const char *fmt, ...);
bool judge_goes_on(struct judge *j);

/* ---- ledger_changes.c ---- */

void change_add(struct judge *j, struct change c);
/* Sorts and merges the changes, and reports those that contradict each other. */
void changes_index(struct judge *j);
/* These return the key's last change up to `at`, and its first change after `at`, or NULL. */
struct change *change_at(const struct judge *j, uint32_t key, uint64_t at);
const struct change *change_after(const struct judge *j, uint32_t key, uint64_t at);
uint32_t changes_from(const struct judge *j, uint64_t version); /* an index in `changes` */
/* Returns true if no write can have changed the key after `c`, which may be NULL, up to `at`. With
 * `or_expiry`, the end of a lease must be ruled out too. */
bool change_lasts(const struct judge *j, uint32_t key, const struct change *c, uint64_t at,
                  bool or_expiry);

static inline bool change_present(const struct change *c)
{
    return c && !c->deleted;
}

static inline bool change_may_expire(const struct change *c)
{
    return change_present(c) && (c->lease || !c->lease_known);
}

static inline uint32_t change_record(const struct change *c)
{
    return c ? c->record : HISTORY_NO_ID;
}

/* ---- ledger_time.c ---- */

void times_collect(struct judge *j);
void times_check(struct judge *j);
/* These return an empty mark, whose record is HISTORY_NO_ID, if nothing is known. */
struct mark seen_before(const struct judge *j, uint64_t time);   /* the highest version; empty: 0 */
struct mark first_seen(const struct judge *j, uint64_t version); /* empty: LEDGER_NEVER */
/* The lowest version that a write got which was sent after `time`; empty: LEDGER_NEVER. */
struct mark sent_after(const struct judge *j, uint64_t time);
void leases_collect(struct judge *j);
const struct lease_facts *lease_facts(const struct judge *j, uint64_t id); /* or NULL */
/* Returns the lease of `c` if it had to last beyond version `at`, and otherwise NULL. */
const struct lease_facts *lease_outlasts(const struct judge *j, const struct change *c,
                                         uint64_t at);
void leases_check(struct judge *j);

/* ---- ledger_claims.c ---- */

void claim_add(struct judge *j, struct claim c);
/* Adds the changes and claims of a transaction that has been placed. */
void claims_collect(struct judge *j, uint32_t record);
/* Returns false if the known changes speak against the branch having run as `version`. */
bool branch_is_plausible(const struct judge *j, const struct ledger_record *r,
                         enum ledger_part branch, uint64_t version);
void claims_check(struct judge *j);

/* ---- ledger_refusals.c ---- */

void refusal_collect(struct judge *j, uint32_t record);
void refusals_check(struct judge *j);
/* Evaluates a condition in the state that `c` left. NULL is an absent key. */
enum answer condition_holds(const struct ledger_item *condition, const struct change *c);

/* ---- ledger_writers.c ---- */

/* Finds the writer of each version, and places the writes with an unknown outcome. Returns true if
 * it left versions that several of those could have written; with j->guessing it picks one. */
bool writers_find(struct judge *j);
void writers_bound(struct judge *j); /* sets `shown_until` */

/* ---- ledger_streams.c ---- */

bool stream_selects(const struct judge *j, const struct ledger_stream *s, uint32_t key);
/* Checks each stream by itself, and collects its changes, claims and coverage. */
void streams_follow(struct judge *j);
/* Checks that the streams have all changes that other records show. */
void streams_check(struct judge *j);

/* ---- ledger_show.c ---- */

/* Texts for messages. They are returned by value, so that several can be arguments of one call. */
struct words {
    char text[160];
};
struct words key_words(const struct judge *j, uint32_t key);
struct words value_words(const struct judge *j, uint32_t value);
struct words watcher_words(const struct judge *j, const struct ledger_stream *s);
struct words change_words(const struct judge *j, const struct change *c); /* "put "v"" */
struct words state_words(const struct judge *j, const struct change *c);  /* "was absent" */

#endif
