#include "cmd/raftkv-ctl/undo/planning.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/rights.h"
#include "cmd/raftkv-ctl/undo/line_diff.h"
#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/client/coordinate.h"

static const char *const action_names[ACTIONS] = {"create", "overwrite", "delete",
                                                  "skip",   "spare",     "deny"};

int planning_begin(struct planning *p, struct err *err)
{
    p->progress = (struct key_progress){
        .on = isatty(STDERR_FILENO) && (p->plan || !isatty(STDOUT_FILENO)), .doing = "comparing: "};
    return rights_read(p->c, &p->caller, err);
}

void planning_end(struct planning *p)
{
    progress_end(&p->progress);
    reply_auth_release(&p->caller);
    number_map_release(&p->leases);
}

/* ---- leases ---- */

#define LEASE_UNUSABLE UINT64_MAX

/* Finds the TTL of a lease. It is 0 if the lease has ended, or the user may not use it. */
static int find_ttl(struct planning *p, uint64_t lease, uint64_t *ttl_ms, struct err *err)
{
    struct reply_leases page;
    *ttl_ms = number_map_get(&p->leases, lease);
    if (*ttl_ms == 0) {
        int code = client_leases(p->c->client, lease, nullptr, &p->c->reply, &page, err);
        if (code != 0 && code != ERR_LEASE_UNKNOWN && code != ERR_FORBIDDEN)
            return code;
        *ttl_ms = code == 0 && page.count > 0 ? page.leases->ttl_ms : LEASE_UNUSABLE;
        if (code == 0)
            reply_leases_release(&page);
        number_map_put(&p->leases, lease, *ttl_ms);
    }
    *ttl_ms = *ttl_ms == LEASE_UNUSABLE ? 0 : *ttl_ms;
    return 0;
}

/* The same id in another store is another lease. An earlier run may have replaced the lease already. */
static int judge_lease(struct planning *p, const struct row *old, const struct row *now,
                       bool *alive, bool *replaced, struct err *err)
{
    uint64_t old_ms = 0, now_ms = 0;
    int code = p->origin == BACKUP_OF_THIS_STORE ? find_ttl(p, old->lease, &old_ms, err) : 0;
    if (code == 0 && old_ms == 0 && now && now->lease && slice_compare(old->value, now->value) == 0)
        code = find_ttl(p, now->lease, &now_ms, err);
    *alive = old_ms > 0;
    *replaced = now_ms > 0 && now_ms == p->ttl_ms;
    return code;
}

/* A key with a lease may be a lock, which nothing tells from other such keys. By default it is therefore never created
 * or deleted, and neither gains nor loses its lease. */
static bool changes_life(const struct row *old, const struct row *now)
{
    return ((old && old->lease) || (now && now->lease)) &&
           !(old && now && old->created == now->created && old->lease == now->lease);
}

/* ---- actions ---- */

/* Prints the action for one key. The values of `from` and `to` are printed too, unless those are
 * NULL. */
static int print_action(const struct ctl *c, enum action action, struct slice key,
                        const struct row *from, const struct row *to, struct err *err)
{
    if (c->output == OUTPUT_JSON) {
        json_line(stdout, "action", action_names[action], "key", json_bytes(key), "from",
                  JSON_IF(from, json_bytes(from->value)), "to", JSON_IF(to, json_bytes(to->value)));
    } else {
        printf("%s\t", action_names[action]);
        print_escaped(key);
        putchar('\n');
        line_diff_print(from ? &from->value : nullptr, to ? &to->value : nullptr);
    }
    return ferror(stdout) ? err_set(err, ERR_IO, "cannot write the output") : 0;
}

int planning_print_action(const struct ctl *c, enum action action, struct slice key,
                          struct err *err)
{
    return print_action(c, action, key, nullptr, nullptr, err);
}

static int leave_alone(struct planning *p, enum action action, struct slice key, const char *why,
                       struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    p->counts[action]++;
    if (!p->plan) {
        const int code = planning_print_action(p->c, action, key, err);
        if (p->shows_values && p->c->output == OUTPUT_TEXT)
            printf("  (%s)\n", why);
        return code;
    }
    progress_end(&p->progress);
    ctl_note("%s: %s is left alone, because %s", p->c->command->name, shown_bytes(key, shown), why);
    return 0;
}

int planning_spare(struct planning *p, struct slice key, struct err *err)
{
    return leave_alone(p, ACTION_SPARE, key, "it has changed since", err);
}

int planning_skip(struct planning *p, struct slice key, const char *why, struct err *err)
{
    return leave_alone(p, ACTION_SKIP, key, why, err);
}

bool planning_is_same(const struct row *old, const struct row *now)
{
    return old && now ? old->lease == now->lease && slice_compare(old->value, now->value) == 0
                      : old == now;
}

int planning_restore(void *planning, const struct row *old, const struct row *now, struct err *err)
{
    struct planning *p = planning;
    const struct row *either = old ? old : now;
    ASSERT(either);
    struct row step = old ? *old : (struct row){.key = either->key};
    bool alive = true, replaced = false;
    progress_add(&p->progress, 1);
    if (planning_is_same(old, now)) {
        p->unchanged++;
        return 0;
    }
    if (!rights_allow(&p->caller, "write", step.key, step.key))
        return leave_alone(p, ACTION_DENY, step.key, "the user may not write it", err);
    if (changes_life(old, now) && !p->with_leases)
        return leave_alone(p, ACTION_SKIP, step.key, "it has or had a lease", err);
    if (changes_life(old, now) && old && old->lease &&
        judge_lease(p, old, now, &alive, &replaced, err) != 0)
        return err->code;
    if (replaced)
        return 0;
    if (!alive && p->ttl_ms == 0)
        return leave_alone(p, ACTION_SKIP, step.key, "its lease has ended", err);
    const enum action action = !old ? ACTION_DELETE : now ? ACTION_OVERWRITE : ACTION_CREATE;
    p->counts[action]++;
    step.version = now ? now->version : 0;
    step.writes = old != nullptr;
    step.created = alive;
    step.timestamp_ms = alive ? 0 : p->ttl_ms;
    if (p->plan)
        return plan_add(p->plan, &step, err);
    return p->shows_values ? print_action(p->c, action, step.key, now, old, err)
                           : planning_print_action(p->c, action, step.key, err);
}
