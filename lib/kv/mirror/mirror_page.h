/*
 * The data that a source sends to its standby. The standby states its position, the source answers with a
 * page, and the standby logs that as a MIRROR_IMPORT. A page has
 *
 *   - the changes after the position's version, up to the end of a later version: the events of the keys, and
 *     the changes of the system table, which a source keeps in a journal;
 *   - while the standby is copying, and if those changes reach the present, the rows after its cursor;
 *   - the sessions that have been used since its `sessions_at`;
 *   - the versions that recoveries have lost.
 *
 * The standby thus equals the source at one version, up to its cursor, and the source holds no snapshot. A version
 * that is too large for a page is sent in parts, which the standby stores and applies together with the last one.
 *
 * A page must come from a linearizable read, because the standby may have sessions and parts that an older state
 * does not know. It fits only the revision at which the standby asked for it. The functions that take a state run on the state machine thread.
 */
#ifndef RAFTKV_KV_MIRROR_PAGE_H
#define RAFTKV_KV_MIRROR_PAGE_H

#include "lib/kv/mirror/mirror.h"
#include "lib/kv/state.h"

enum {
    MIRROR_CURSOR_BYTES = 1 + SYSTEM_KEY_BYTES,
    MIRROR_PAGE_BYTES_MAX = LIMIT_ENTRY_BYTES - 1024,
    MIRROR_MESSAGE_BYTES_MAX = LIMIT_ENTRY_BYTES + MIRROR_CURSOR_BYTES + MIRROR_URLS_BYTES,
};

/* Where a standby is, in addition to the version and `sessions_at` of its side. */
struct mirror_position {
    uint32_t journal_rows, events; /* what it has stored of the next version */
    /* While it is copying: the table and the key of the last row. It is empty before the first page. */
    uint32_t cursor_len;
    uint8_t cursor[MIRROR_CURSOR_BYTES];
};

/* All that a state holds about its mirror. */
struct mirror {
    struct mirror_side side;
    struct mirror_position position;
    uint64_t copied; /* the number of keys that the initial copy has brought so far */
    uint64_t parts;  /* the number of stored parts of the next version */
    bool fixed;      /* as in struct mirror_step */
    char urls[MIRROR_URLS_BYTES];
};
int state_mirror(struct state *s, struct mirror *out, struct err *err);

/* A page ends at the first end of a version after `bytes` or `items`, and within a version at twice these. It has
 * at least one item, however large that is. */
struct mirror_page_limits {
    uint32_t bytes, items, sessions;
    bool with_gaps; /* the receiver has format 4, so it can take them; see gaps.h */
};
extern const struct mirror_page_limits mirror_page_limits_default;

/* Appends the page for a standby, for which mirror_feeds must hold. The buffer's limit must leave
 * MIRROR_PAGE_BYTES_MAX for it. Returns ERR_COMPACTED if the changes that it needs
 * are no longer kept, ERR_FUTURE_VERSION if it is ahead of this state, or an error from the base. */
int state_export(struct state *s, const struct mirror_side *side, const struct mirror_position *at,
                 const struct mirror_page_limits *limits, struct buf *page, struct err *err);

/* Appends a page that only raises a standby's version. The simulator's scripted partner has no state to export. */
int mirror_page_append_empty(struct buf *out, kv_version from, kv_version to, uint64_t epoch);

struct mirror_page_facts {
    bool news;      /* importing it changes something */
    bool current;   /* the standby then has all that the source had when it made the page */
    uint32_t items; /* with its sessions */
    uint64_t overflow_bytes; /* see growth.h */
};
/* Returns false if the page is malformed. `facts` may be NULL. */
bool mirror_page_check(struct slice page, struct mirror_page_facts *facts);

/* What a page needs of a standby's disk, besides its own size. */
struct mirror_page_cost {
    uint64_t bytes; /* for the flush of its deletes */
    bool frees;     /* it deletes more keys than it writes */
    bool known;     /* false for a version that arrives in parts */
};
int state_page_cost(struct state *s, struct slice page, struct mirror_page_cost *out,
                    struct err *err);

/* What two clusters send each other, as a request and as its reply. */
struct mirror_message {
    struct digest cluster; /* the sender's id */
    struct slice urls;     /* of its members; a follower that knows its leader names only that */
    bool leads;            /* if false, the sender is not the leader, and the rest is zero */
    struct mirror_side side;
    struct mirror_position position;
    int64_t lag_ms; /* as a standby measures it; -1 if it is unknown */
    /* Only in a reply: the page, or the error of state_export; both may be absent. */
    struct slice page;
    int refusal;
};
int mirror_message_append(struct buf *out, const struct mirror_message *m);
bool mirror_message_decode(struct slice in, struct mirror_message *m); /* safe on any input */

#endif
