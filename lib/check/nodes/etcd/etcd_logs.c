/* The logs that the members of an etcd have left behind, and the state that each of them gives. */
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/etcd/conversion_internal.h"

static struct etcd_log logs[CONVERSION_MEMBERS_MAX];
static size_t set_up;
static size_t committed;           /* the entries that a leader may have acknowledged */
static struct etcd_log latest_log; /* of the last leader that has committed */

/* ---- entries ---- */

static struct etcd_entry edit_users(struct prng *p, enum action action, int user, int role)
{
    struct edit e = {action, user, role, .credential = -1, .replaces = true};
    e.scope = (int)prng_below(p, one_in(p, 2) ? USERS : SCOPES);
    e.access = action == ROLE_REVOKE ? READWRITE : (unsigned)between(p, READ, READWRITE);
    if (action == USER_ADD || action == USER_PASSWORD) {
        ASSERT(credential_count < CREDENTIALS_MAX);
        e.credential = credential_count++;
        credentials[e.credential] =
            (struct credential){user, PASSWORD, .secret = text("secret-%d", e.credential)};
    }
    return (struct etcd_entry){.term = 1, ETCD_EDITS_USERS, .user = ETCD_ROOT, .edit = e};
}

static void set_up_users(struct prng *p, struct etcd_log *l)
{
    static const enum action steps[] = {USER_ADD, ROLE_ADD, ROLE_GRANT, ROLE_GRANT, USER_GRANT};
    l->entries[l->count++] = (struct etcd_entry){.term = 1, ETCD_ADDS_ROOT, .user = ETCD_ROOT};
    l->entries[l->count++] = (struct etcd_entry){.term = 1, ETCD_EMPOWERS_ROOT, .user = ETCD_ROOT};
    l->entries[l->count++] = (struct etcd_entry){.term = 1, ETCD_ENABLES_USERS, .user = ETCD_ROOT};
    for (int user = 0; user < USERS; user++)
        for (size_t i = 0; i < COUNT(steps); i++)
            l->entries[l->count++] = edit_users(p, steps[i], user, user);
}

bool etcd_logs_change_members(void)
{
    struct prng p = random_stream("etcd's members", 0);
    return one_in(&p, 2);
}

static void set_up_members(struct etcd_log *l)
{
    for (unsigned kind = ETCD_ADDS_LEARNER; kind <= ETCD_MOVES_MEMBER; kind++)
        l->entries[l->count++] = (struct etcd_entry){.term = 1, kind, .user = ETCD_ROOT};
}

static struct etcd_entry draw_entry(struct prng *p)
{
    struct etcd_entry e = {.user = ETCD_ROOT};
    if (world.plan.auth && one_in(p, 4)) {
        uint64_t action = one_in(p, 2) ? ONE_OF(p, ROLE_GRANT, ROLE_REVOKE, USER_GRANT)
                                       : prng_below(p, TOKEN_CREATE);
        int user = (int)prng_below(p, USERS);
        return edit_users(p, (enum action)action, user, (int)prng_below(p, MONITOR));
    }
    e.kind = one_in(p, 2) ? ETCD_PUTS
                          : (unsigned)ONE_OF(p, ETCD_DELETES, ETCD_DELETES, ETCD_BRANCHES,
                                             ETCD_BRANCHES, ETCD_COMPACTS, ETCD_GRANTS, ETCD_GRANTS,
                                             ETCD_GRANTS, ETCD_REVOKES);
    e.key = key_among(p, world.plan.keys & (world.plan.keys - 1));
    e.other = key_among(p, world.plan.keys & (KEY(e.key) - 1));
    if (e.kind != ETCD_PUTS ||
        one_in(p, 2)) { /* the keys of a revision are written in their order */
        int higher = e.key;
        e.key = e.other;
        e.other = higher;
    }
    e.value = draw_value(p, e.key);
    e.number = e.kind == ETCD_GRANTS ? between(p, 2, 6) : between(p, 0, 8);
    if (e.kind != ETCD_PUTS || one_in(p, 2))
        e.lease = ETCD_FIRST_LEASE + prng_below(p, one_in(p, 2) ? 1 : ETCD_LEASES);
    if (world.plan.auth && e.kind <= ETCD_DELETES) {
        e.user = one_in(p, 2) ? ETCD_ROOT : (int)prng_below(p, USERS);
        e.stale = one_in(p, 10);
    }
    return e;
}

/* ---- a history of Raft ---- */

uint64_t etcd_log_last_term(const struct etcd_log *l)
{
    return l->count > 0 ? l->entries[l->count - 1].term : 1;
}

static bool grants(const struct etcd_log *voter, const struct etcd_log *candidate)
{
    return etcd_log_last_term(candidate) != etcd_log_last_term(voter)
               ? etcd_log_last_term(candidate) > etcd_log_last_term(voter)
               : candidate->count >= voter->count;
}

static size_t common_entries(const struct etcd_log *a, const struct etcd_log *b)
{
    size_t count = 0;
    while (count < a->count && count < b->count && a->entries[count].term == b->entries[count].term)
        count++;
    return count;
}

static void replicate(struct prng *p, const struct etcd_log *leader, struct etcd_log *follower)
{
    size_t end = one_in(p, 2) ? leader->count : between(p, 0, leader->count);
    follower->term = leader->term;
    for (size_t i = common_entries(leader, follower); i < end; follower->count = ++i)
        follower->entries[i] = leader->entries[i];
    size_t known = common_entries(leader, follower);
    if (follower->commit < leader->commit && leader->commit <= known)
        follower->commit = leader->commit;
}

static void commit(struct etcd_log *leader, unsigned members)
{
    for (size_t end = leader->count; end > 0 && leader->entries[end - 1].term == leader->term;
         end--) {
        unsigned have = 0;
        for (unsigned i = 0; i < members; i++)
            have += common_entries(leader, &logs[i]) >= end;
        if (have > members / 2) {
            committed = end;
            latest_log = *leader;
            return;
        }
    }
}

static void lead(struct prng *p, struct etcd_log *leader, unsigned members)
{
    leader->entries[leader->count++] = (struct etcd_entry){.term = leader->term};
    for (uint64_t rounds = between(p, 1, 4); rounds > 0; rounds--) {
        for (uint64_t n = between(p, 0, 7); n > 0; n--) {
            leader->entries[leader->count] = draw_entry(p);
            leader->entries[leader->count++].term = leader->term;
        }
        for (unsigned i = 0; i < members; i++)
            if (&logs[i] != leader && !one_in(p, 3))
                replicate(p, leader, &logs[i]);
        commit(leader, members);
        if (one_in(p, 2) && committed <= common_entries(leader, &latest_log))
            leader->commit = committed; /* the stored index often lags */
    }
}

void etcd_logs_draw(unsigned members)
{
    struct prng chance = random_stream("etcd", 0), *p = &chance;
    if (etcd_logs_change_members())
        set_up_members(&latest_log);
    if (world.plan.auth)
        set_up_users(p, &latest_log);
    set_up = committed = latest_log.commit = latest_log.count;
    for (unsigned i = 0; i < members; i++)
        logs[i] = latest_log;
    for (uint64_t term = 2, last = between(p, 2, 8); term <= last; term++) {
        struct etcd_log *candidate = &logs[prng_below(p, members)];
        unsigned votes = 0;
        for (unsigned i = 0; i < members; i++)
            votes += grants(&logs[i], candidate);
        if (votes > members / 2) {
            candidate->term = term;
            lead(p, candidate, members);
        }
    }
    for (unsigned i = 0; i < members; i++)
        tell("etcd",
             "member %u has %zu entries up to term %" PRIu64 ", of which %zu are acknowledged",
             i + 1, logs[i].count, etcd_log_last_term(&logs[i]),
             common_entries(&logs[i], &latest_log) < committed
                 ? common_entries(&logs[i], &latest_log)
                 : committed);
}

const struct etcd_log *etcd_log_of(unsigned member)
{
    return &logs[member];
}

size_t etcd_logs_set_up(void)
{
    return set_up;
}

bool etcd_log_is_complete(const struct etcd_log *l)
{
    return common_entries(l, &latest_log) >= committed;
}

/* ---- the model of etcd ---- */

static uint32_t keys_of_lease(const struct etcd_state *s, uint64_t lease)
{
    uint32_t keys = 0;
    EACH_KEY(k, lease ? ALL_KEYS : 0)
        keys |= present(s->rows[k]) && s->rows[k]->lease == lease ? KEY(k) : 0;
    return keys;
}

/* A put needs the right to write its key and those of its lease. */
static bool is_permitted(const struct etcd_state *s, const struct etcd_entry *e)
{
    if (e->stale || e->user == ETCD_ROOT || e->kind == ETCD_DOES_NOTHING)
        return !e->stale;
    if (e->kind == ETCD_DELETES)
        return users_allow(&s->users, e->user, WRITE, key_name(e->key), key_name(e->other)) == YES;
    EACH_KEY(k, KEY(e->key) | keys_of_lease(s, e->lease))
        if (users_allow(&s->users, e->user, WRITE, key_name(k), text("%s\1", key_name(k))) != YES)
            return false;
    return true;
}

/* Writes the keys in one revision. It deletes them if `value` is NULL. */
static void write_keys(struct etcd_state *s, uint32_t keys, const char *value, uint64_t lease,
                       const struct commit *x)
{
    uint64_t revision = s->revision + 1;
    EACH_KEY(k, keys) {
        const struct change *was = present(s->rows[k]);
        struct change c = {s->rows[k], x, k, value, .version = revision};
        if (value) {
            c.created = was ? was->created : revision;
            c.writes = was ? was->writes + 1 : 1;
            c.lease = lease;
        }
        if (value || was) {
            s->rows[k] = mem_dup(&c, sizeof(c));
            s->revision = revision;
        }
    }
}

uint64_t etcd_compaction_of(const struct etcd_state *s, const struct etcd_entry *e)
{
    return s->revision > e->number ? s->revision - e->number : 1;
}

void etcd_apply(struct etcd_state *s, const struct etcd_entry *e, const struct commit *x)
{
    size_t lease = e->lease ? e->lease - ETCD_FIRST_LEASE : 0;
    if (!is_permitted(s, e))
        return;
    switch (e->kind) {
    case ETCD_PUTS:
        if (!e->lease || s->ttl_s[lease] > 0)
            write_keys(s, KEY(e->key), e->value, e->lease, x);
        break;
    case ETCD_DELETES: write_keys(s, KEY(e->other) - KEY(e->key), nullptr, 0, x); break;
    case ETCD_BRANCHES:
        if (present(s->rows[e->key]))
            write_keys(s, KEY(e->key) | KEY(e->other), e->value, 0, x);
        else
            write_keys(s, KEY(e->other), nullptr, 0, x);
        break;
    case ETCD_COMPACTS:
        if (etcd_compaction_of(s, e) > s->compacted)
            s->compacted = etcd_compaction_of(s, e);
        break;
    case ETCD_GRANTS: s->ttl_s[lease] = s->ttl_s[lease] > 0 ? s->ttl_s[lease] : e->number; break;
    case ETCD_REVOKES:
        write_keys(s, keys_of_lease(s, e->lease), nullptr, 0, x);
        s->ttl_s[lease] = 0;
        break;
    case ETCD_EDITS_USERS:
        if (edit_applies(&e->edit, &s->users) == YES)
            s->users = users_edited(&e->edit, s->users);
        break;
    default: break;
    }
}

struct etcd_state etcd_log_replay(const struct etcd_log *l, size_t count, const struct commit *x)
{
    struct etcd_state s = {.revision = 1, .users = users_during(0, 0)};
    for (size_t i = 0; i < count; i++)
        etcd_apply(&s, &l->entries[i], x);
    return s;
}
