/*
 * The state of one simulated run, shared by these files:
 *
 *   world.c     the settings of a run, its random phase, and the operator
 *   site.c      a cluster: its log, and the members that apply it, flush and restart
 *   link.c      what leaders do for a mirror, and the network between them
 *   clients.c   the writes, their retries, and the check of their answers
 *   picture.c   a state as text, so that two can be compared
 *   timeline.c  what the owners have had at each version, and the checks against that
 *   ending.c    the phase without faults, in which everything must come to an end
 *   parts.c     what needs no world, and lib/check/trio shares
 */
#ifndef RAFTKV_PAIR_WORLD_INTERNAL_H
#define RAFTKV_PAIR_WORLD_INTERNAL_H

#include "lib/base/prng.h"
#include "lib/check/pair/parts.h"
#include "lib/check/sim/base_map.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/mirror/mirror_page.h"

enum {
    SITES = 2,
    SITE_MEMBERS = 3,
    CLIENTS = 6,
    LOCKS = 2,
    LEASES_MAX = 12,
    TTL_MAX_MS = 12000,
    PARCELS_MAX = 12,
    TEXT_BYTES_MAX = 1 << 30,
};

struct member {
    struct base_map *map;
    struct state *state;
    struct auth *auth; /* follows state_auth_changes, as the server's copy does */
    uint32_t memtable_rows;
    bool
        base_ahead; /* the base has the oldest frozen memtable, and the state does not know that yet */
};

struct logged {
    struct entry *entry;
    uint64_t outcome; /* a hash of the result and the state, on which all members must agree */
};

struct moment {
    kv_version version;
    char *picture;
    size_t events_end; /* the length of timeline.events after this version */
};

struct held_lease {
    uint64_t id, ttl_ms;
    uint64_t renewed_ms; /* in true time */
    const struct site *renewed_at;
};

/* The states that the owners have had. A switch continues a timeline, and a promotion begins a second. */
struct timeline {
    struct moment *moments;
    size_t count;
    struct buf events;
    struct held_lease leases[LEASES_MAX];
    size_t lease_count;
    uint64_t resumed_ms; /* the true time of the last OPEN or THAW; 0 if there was none */
};

struct site {
    const char *name, *urls;
    struct digest id;
    /* The first member applies each entry at once. The others lag, and are read less often. */
    struct member members[SITE_MEMBERS];
    struct member *leader;
    struct logged *log; /* entry i is log[i - 1] */
    raft_index last;
    uint64_t clock_ms; /* cluster time */
    uint64_t wall_offset_ms;
    kv_version standby_version; /* what the present leader has heard from its standby */
    int refusal;                /* why the partner's last reply had no page */
    struct timeline *line;      /* NULL until the site has the keys, or a whole copy */
    struct state_header header; /* as of the last entry that has been checked */
    kv_version version;
};

/* A message on its way to a site, or a step on its way into that site's log. */
struct parcel {
    enum parcel_kind { PARCEL_REQUEST, PARCEL_REPLY, PARCEL_STEP } kind;
    struct site *to;
    struct buf bytes;
    uint64_t revision; /* of the site that sent the request, at that time */
    uint64_t wall_ms;  /* of a promotion's entry */
};

struct answer {
    const struct site *site; /* NULL: the request has not been applied */
    struct apply_result result;
    kv_version version; /* that of its entry */
    uint64_t results;   /* a hash of a transaction's results; 0 if there are none */
};

struct request {
    struct entry *command; /* encoded */
    bool after_promotion;  /* its client has seen the promoted cluster, and does not return */
    struct answer answers[SITES]; /* for each timeline */
};

struct client {
    uint32_t session;
    uint64_t seq;
    struct identity who;
    size_t request; /* the last one, if seq > 0 */
    bool answered;
};

/* What differs between runs. */
struct settings {
    struct state_options state;
    struct mirror_page_limits pages;
    uint32_t keys, actions;
    uint32_t fault_percent; /* of the messages and steps that are delayed, repeated or lost */
    uint64_t keep_ms, keep_bytes, standby_bytes;
    bool forgets_sessions, may_stop, may_promote;
};

struct world {
    struct prng prng;
    struct settings settings;
    uint64_t now_ms; /* true time */
    struct site sites[SITES];
    struct timeline lines[SITES];
    struct parcel parcels[PARCELS_MAX];
    size_t parcel_count;
    struct client clients[CLIENTS];
    uint32_t sessions;
    struct request *requests;
    size_t request_count;
    struct site *promoted;
    kv_version parted;
    bool stopped; /* an operator has made a cluster forget its partner */
    struct buf text;

    pair_tracer *trace;
    uint64_t *counts;
    char *violation;
};

static inline uint64_t pick(struct world *w, uint64_t bound)
{
    return prng_below(&w->prng, bound);
}

static inline bool one_in(struct world *w, uint32_t n)
{
    return prng_chance(&w->prng, 1, n);
}

static inline struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static inline struct site *partner_of(struct world *w, const struct site *s)
{
    return &w->sites[s == &w->sites[0]];
}

/* ---- world.c ---- */

/* Records a violation, unless there is one already. The run ends after the present action. */
void world_fail(struct world *w, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void world_trace(struct world *w, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Records a violation if a call of the state has failed, and returns whether it has succeeded. */
bool world_expect(struct world *w, int code, const struct err *err);
void world_pass_time(struct world *w, uint64_t ms);
/* Logs a step that an operator asks for, or THAW, and returns whether it was taken. */
bool world_order(struct world *w, struct site *s, enum mirror_step_kind kind);

/* ---- site.c ---- */

void site_init(struct world *w, struct site *s);
void site_release(struct site *s);
/* Adds the times to a command, appends it to the log, and checks the state that follows. */
struct apply_result site_commit(struct world *w, struct site *s, struct command c);
uint64_t site_wall_ms(const struct world *w, const struct site *s);
void site_elect(struct world *w, struct site *s);
void site_tick(struct world *w, struct site *s);    /* with the leader's other housekeeping */
void site_disturb(struct world *w, struct site *s); /* a member applies, flushes or restarts */
void site_catch_up(struct world *w, struct site *s, struct member *m, raft_index index);
void site_flush(struct world *w, struct site *s); /* every base then has the whole log */
struct mirror site_mirror(struct world *w, const struct member *m);

/* ---- link.c ---- */

void link_poll(struct world *w, struct site *s);
/* Logs a step now or later. Returns whether it was taken now. */
bool link_propose(struct world *w, struct site *s, const struct mirror_step *step);
void link_deliver_one(struct world *w); /* one of the parcels that were delayed */

/* ---- clients.c ---- */

extern const char *const lock_names[LOCKS];

void clients_write(struct world *w, struct site *s);
void clients_retry(struct world *w, struct site *s); /* each repeats its last request */
void clients_repeat_old(struct world *w, struct site *s);
void clients_change_users(struct world *w, struct site *s);

/* ---- picture.c; these append lines to `out` ---- */

void picture_keys(struct world *w, struct member *m, kv_version at, struct buf *out);
/* All that a mirror copies, except for sessions and the history. The keys come first. */
void picture_state(struct world *w, struct member *m, struct buf *out);
void picture_events(struct world *w, struct member *m, kv_version after, struct buf *out);
void picture_base(struct world *w, struct member *m, struct buf *out); /* all of its rows */
/* Records a violation with the first line that differs. */
void picture_compare(struct world *w, const char *what, struct slice expected, struct slice found);

/* ---- timeline.c ---- */

/* Checks a site after an entry, for which `c` is NULL if it is a no-op. */
void timeline_follow(struct world *w, struct site *s, const struct command *c,
                     const struct apply_result *result);
/* Checks what a member shows of its present, and of the versions from `from` on. */
void timeline_audit(struct world *w, struct site *s, struct member *m, kv_version from);
void timeline_release(struct timeline *line);

/* ---- ending.c ---- */

void ending_run(struct world *w);

#endif
