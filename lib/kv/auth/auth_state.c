/* The state's own copy of users, roles and tokens, and the check of each write against it. */
#include "lib/base/check.h"
#include "lib/kv/auth/auth_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn.h"

static int load_row(void *state, const struct row *row)
{
    struct state *s = state;
    if (!auth_take_row(s->auth.copy, row))
        return 1;
    return s->auth.followed ? row_append(&s->auth.changes, row) : 0;
}

/* The copy is loaded when it is first needed, because creating a state cannot fail. */
const struct auth *draft_auth(struct draft *d)
{
    static const uint8_t kind = SYSTEM_AUTH;
    const struct state_scan scan = {
        .prefix = slice_of(&kind, 1), .limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    struct state *s = d->state;
    bool more;
    if (s->auth.loaded || d->code != 0)
        return s->auth.copy;
    auth_clear(s->auth.copy);
    buf_clear(&s->auth.changes);
    row_append(&s->auth.changes, &(struct row){});
    int code = state_upgraded(&s->header)
                   ? table_scan(s, TABLE_SYSTEM, ROW_VALUE, &scan, load_row, s, &more, d->err)
                   : 0;
    if (code > 0)
        system_broken(d, "a row of a user or a role is malformed");
    else
        d->code = code;
    s->auth.loaded = code == 0;
    return s->auth.copy;
}

void state_auth_write(struct state *s, const struct memwrite *w)
{
    struct row row = w->row;
    row.version = w->deleted ? 0 : row.version;
    /* The rows of a page may come in an order that the copy cannot follow. It is then loaded again. */
    s->auth.loaded = s->auth.loaded && load_row(s, &row) == 0;
    ASSERT(s->auth.loaded || s->header.frozen_version > 0 || s->header.shard_revision > 0);
}

int state_auth_changes(struct state *s, struct buf *out, struct err *err)
{
    s->auth.loaded &= s->auth.followed; /* the follower needs all rows */
    s->auth.followed = true;
    if (!s->auth.loaded) {
        struct draft *d = draft_begin(s, state_version(s), err);
        state_begin(s);
        draft_auth(d);
        if (d->code != 0)
            return d->code;
    }
    if (s->auth.changes.len == 0)
        return 0;
    int code = buf_append(out, s->auth.changes.data, s->auth.changes.len);
    buf_release(&s->auth.changes);
    buf_init(&s->auth.changes, STATE_AUTH_BYTES_MAX);
    return code;
}

/* ---- checks ---- */

/* The search passes each interval of the user's rights in one step, so its time does not depend on the
 * number of keys that are allowed. */
static int check_lease(struct draft *d, struct identity who, unsigned access, uint64_t id)
{
    const struct auth *a = draft_auth(d);
    struct slice from = {nullptr, 0};
    struct system_bytes found;
    uint64_t owner;
    int status = auth_check(a, who, AUTH_ADMIN);
    if (status != ERR_FORBIDDEN)
        return status;
    if (!lease_owner(d, id, &owner))
        return 0;
    if (!lease_first_key(d, id, from, &found))
        return owner == 0 || owner == who.user ? 0 : ERR_FORBIDDEN;
    do {
        const struct interval *allowed =
            auth_covering(a, who, access, slice_of(found.data, found.len));
        if (!allowed)
            return ERR_FORBIDDEN;
        from = allowed->high;
    } while (from.len > 0 && lease_first_key(d, id, from, &found));
    return 0;
}

int state_check_lease(struct state *s, struct identity who, unsigned access, uint64_t lease,
                      struct err *err)
{
    struct draft *d = draft_for_reading(s, err);
    int status = check_lease(d, who, access, lease);
    if (d->code != 0 || status == 0)
        return d->code;
    return err_set(err, status,
                   "the lease has keys that the user may not use, or is another user's");
}

int auth_admit(struct draft *d, const struct command *c)
{
    d->who = c->who;
    int status = auth_check_command(draft_auth(d), c);
    return status == ERR_FORBIDDEN && c->op == COMMAND_TXN &&
                   auth_any_user_may(&d->header, c->steps)
               ? 0
               : status;
}

int auth_admit_leases(struct draft *d, const struct command *c)
{
    struct txn_step s;
    uint64_t checked = 0;
    int status = 0;
    if (c->op != COMMAND_TXN || !draft_auth(d)->enabled)
        return 0;
    for (struct txn_walk walk = {.rest = {c->steps}}; status == 0 && txn_walk_next(&walk, &s);) {
        if (s.lease != 0 && s.lease != checked && s.kind != TXN_GRANT)
            status = check_lease(d, c->who, AUTH_WRITE, checked = s.lease);
    }
    return status;
}

uint64_t auth_lease_owner(struct draft *d)
{
    return auth_check(draft_auth(d), d->who, AUTH_ADMIN) == 0 ? 0 : d->who.user;
}
