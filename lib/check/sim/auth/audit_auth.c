/* Audit of a node's copy of the users, and of the writes that its replica refuses because of it. */
#include "lib/check/sim/sim_internal.h"

static bool role_is(const struct sim *s, const struct auth_role *role, const struct sim_role *want)
{
    uint32_t left = 0;
    if (!role || role->id != want->id)
        return !role && want->id == 0;
    for (uint32_t i = 0; i < SIM_SPANS; i++)
        left += want->access[i] != 0;
    for (const struct auth_right *r = nullptr; (r = auth_next_right(role, r)) != nullptr; left--) {
        bool found = false;
        for (uint32_t i = 0; i < SIM_SPANS; i++)
            found |= slice_compare(r->span.key, sim_right_span(s, i).key) == 0 &&
                     slice_compare(r->span.end, sim_right_span(s, i).end) == 0 &&
                     r->access == want->access[i];
        if (!found)
            return false;
    }
    return left == 0;
}

static bool user_is(const struct auth_user *u, const struct sim_rules *rules,
                    const struct sim_user *want)
{
    uint32_t roles = 0;
    if (!u)
        return want->id == 0;
    for (uint32_t i = 0; i < u->role_count; i++)
        for (uint32_t k = 0; k < SIM_ROLES; k++)
            roles |= (uint32_t)(u->roles[i] == rules->roles[k].id) << k;
    return u->id == want->id && u->password_version == want->password && roles == want->roles;
}

static bool tokens_are(const struct sim *s, const struct auth *a, const struct sim_rules *rules)
{
    size_t left = 0;
    for (const struct auth_user *u = nullptr; (u = auth_next_user(a, u)) != nullptr;)
        for (const struct auth_token *t = nullptr; (t = auth_next_token(u, t)) != nullptr;)
            left++;
    for (size_t i = 0; i < s->model.auth.token_count; i++) {
        const struct sim_token *want = &s->model.auth.tokens[i];
        if (!sim_token_lives(want, rules))
            continue;
        const struct auth_token *t = auth_token(a, want->id);
        if (!t || t->user != want->user || t->login != want->login)
            return false;
        left--;
    }
    return left == 0;
}

/* The copy remembers what each user's roles add up to, so equal rows do not imply equal decisions. */
static bool decides_alike(const struct sim *s, const struct auth *a, const struct sim_rules *rules,
                          struct identity who)
{
    for (uint32_t i = 0; i < SIM_SPANS; i++) {
        unsigned access = (rules->since + i) % 2 ? AUTH_READ : AUTH_WRITE;
        if (auth_check_span(a, who, access, sim_right_span(s, i)) !=
            sim_may_use(s, rules, who, access, s->plan.spans[i]))
            return false;
    }
    return true;
}

void audit_auth_copy(const struct sim_node *n, const struct auth *a, raft_index index)
{
    const struct sim *s = n->sim;
    const struct sim_rules *rules = sim_rules_at(s, index);
    bool same = auth_enabled(a) == rules->enabled && auth_version(a) == rules->version &&
                tokens_are(s, a, rules);
    for (uint32_t i = 0; i < SIM_ROLES; i++)
        same &= role_is(s, auth_role_named(a, sim_role_name(i)), &rules->roles[i]);
    for (uint32_t i = 0; i < SIM_USERS; i++)
        same &= user_is(auth_user_named(a, sim_user_name(i)), rules, &rules->users[i]) &&
                decides_alike(s, a, rules, (struct identity){.user = rules->users[i].id});
    SIM_MUST(n, same, "has users, roles or tokens that do not follow from the log");
}

void audit_auth_load(struct sim_node *n, struct auth *a, struct state *state, raft_index index)
{
    struct buf changes;
    int code;
    buf_init(&changes, SIM_AUTH_BYTES);
    if (state == n->state)
        sim_base_risk(n);
    do
        code = state_auth_changes(state, &changes, nullptr);
    while (sim_base_failed(n, code));
    auth_update(a, slice_of(changes.data, changes.len));
    buf_release(&changes);
    SIM_MUST(n, code == 0, "cannot read its users and roles");
    audit_auth_copy(n, a, index);
}

/* A leader may refuse a write unseen only by rules that no entry of its log can change any more. */
void audit_denial(const struct sim_node *n, const struct sim_record *r, int code)
{
    const struct raft *core = replica_raft(n->replica);
    struct command c;
    SIM_MUST(n, code == sim_may_write(n->sim, sim_rules_at(n->sim, n->ledger.applied), r),
             "denies a write that its sender may make");
    for (raft_index i = n->ledger.applied + 1; i <= raft_last_index(core); i++) {
        const struct entry *e = sim_disk_entry(n, i);
        SIM_MUST(n,
                 !e || e->kind != RAFT_NORMAL || e->term != raft_term_at(core, i) ||
                     command_decode(slice_of(e->data, e->size), &c, nullptr) != 0 ||
                     !auth_command_changes_rights(&c),
                 "denies a write although it has not applied all changes to rights");
    }
}
