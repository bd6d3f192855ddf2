/*
 * Composes the pages of a source that is not a state, such as the files of another database. That source
 * does not change. The standby gets a copy as of its floor, and then its events.
 *
 * A page is made by mirror_compose_begin, calls that add items in the order of this header, and
 * mirror_compose_end. Each of those calls returns false once the page is full. The caller has checked the items
 * against the limits of keys, values, users and roles.
 */
#ifndef RAFTKV_KV_MIRROR_COMPOSE_H
#define RAFTKV_KV_MIRROR_COMPOSE_H

#include "lib/kv/auth/auth.h"
#include "lib/kv/mirror/mirror_page.h"
#include "lib/kv/watch/history.h"

struct mirror_origin {
    kv_version floor;     /* at least 1 */
    kv_version present;   /* not below any event, or any id of a user or role */
    kv_version compacted; /* as in struct state_header; below `present` */
};

enum mirror_stage {
    MIRROR_STAGE_AUTH,
    MIRROR_STAGE_LEASE_KEYS,
    MIRROR_STAGE_LEASES,
    MIRROR_STAGE_KEYS,
    MIRROR_STAGE_EVENTS,
    MIRROR_STAGE_DONE,
};

/* The last item that the standby has. Items of MIRROR_STAGE_AUTH need no place, because the composer leaves out
 * those that the standby has. */
struct mirror_place {
    enum mirror_stage stage;
    uint64_t lease;
    struct slice key;   /* it points into the position */
    kv_version version; /* it has the events up to this version, */
    uint32_t events;    /* and this many of the next one */
};

struct mirror_composer {
    /* After mirror_compose_end, these say where the page leaves the standby, as in struct mirror_place. */
    kv_version version;
    uint32_t events;

    struct mirror_origin origin;
    const struct mirror_side *side;
    const struct mirror_position *at;
    const struct mirror_page_limits *limits;
    struct buf *out;
    size_t start; /* of the items */
    uint32_t count;
    bool full;
    kv_version refused;   /* the version of the event that did not fit */
    size_t version_start; /* where the events of `version` begin, and the items before them */
    uint32_t count_before;
};

/* Returns false if the standby cannot have got its position from this origin. */
bool mirror_compose_place(const struct mirror_origin *origin, const struct mirror_side *side,
                          const struct mirror_position *at, struct mirror_place *out);
/* The place must be valid and not MIRROR_STAGE_DONE. The buffer's limit must leave MIRROR_PAGE_BYTES_MAX. */
void mirror_compose_begin(struct mirror_composer *c, const struct mirror_origin *origin,
                          const struct mirror_side *side, const struct mirror_position *at,
                          const struct mirror_page_limits *limits, struct buf *out);

/* The ids of roles and users ascend from above AUTH_ROLE_MONITOR. Each role is followed by its rights, in the
 * order of mirror_compose_span_order. */
bool mirror_compose_switch(struct mirror_composer *c, bool enabled);
bool mirror_compose_role(struct mirror_composer *c, uint64_t id, struct slice name);
bool mirror_compose_right(struct mirror_composer *c, uint64_t role, const struct auth_right *right);
bool mirror_compose_user(struct mirror_composer *c, const struct auth_user *user);
int mirror_compose_span_order(struct span a, struct span b);

/* These describe the present. A lease gets its full TTL, and `first_key` is empty if it has no key. */
bool mirror_compose_lease_key(struct mirror_composer *c, uint64_t lease, struct slice key);
bool mirror_compose_lease(struct mirror_composer *c, uint64_t id, uint64_t ttl_ms,
                          struct slice first_key);

bool mirror_compose_key(struct mirror_composer *c, const struct row *row); /* as of the floor */

/* Events have pages of their own. They come in the order of versions and keys, and need no `former`. */
bool mirror_compose_event(struct mirror_composer *c, const struct event *e);

/* If the page is not full, it ends the copy or the events. */
void mirror_compose_end(struct mirror_composer *c);

#endif
