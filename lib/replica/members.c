/* The members and their addresses, membership changes, and leadership transfers. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/replica/replica_internal.h"

/* ---- addresses ---- */

/* Returns the membership of the configuration at `index`, or NULL. The core knows only the ids of
 * members. For each of its configurations, the replica keeps the addresses from that
 * configuration's entry. One set of addresses would not do: a member may move between two
 * configurations, and compaction may have to record the membership as of any of them. */
static struct membership *known_at(struct replica *replica, raft_index index)
{
    for (uint32_t i = 0; i < replica->known_count; i++)
        if (replica->known[i].configuration.index == index)
            return &replica->known[i];
    return nullptr;
}

static bool core_has(const struct replica *replica, raft_index index)
{
    const struct raft_configuration *at = raft_configuration_at(replica->raft, index);
    return at && at->index == index;
}

/* Returns a slot for the membership at `index`. It reuses the slot of a truncated entry, or of a
 * configuration that the core has dropped, if there is one. */
static struct membership *place_for(struct replica *replica, raft_index index)
{
    struct membership *m = known_at(replica, index);
    for (uint32_t i = 0; !m && i < replica->known_count; i++)
        if (!core_has(replica, replica->known[i].configuration.index))
            m = &replica->known[i];
    if (!m) {
        ASSERT(replica->known_count < RAFT_CONFIGURATIONS_MAX);
        m = &replica->known[replica->known_count++];
    }
    return m;
}

void replica_members_record(struct replica *replica, const struct membership *m)
{
    if (core_has(replica, m->configuration.index))
        membership_copy(place_for(replica, m->configuration.index), m);
}

void replica_members_reset(struct replica *replica, const struct membership *m)
{
    replica->known[0] = *m;
    replica->known_count = 1;
}

/* Records the membership of a configuration that the core has created. Its addresses are those
 * of the previous configuration, except for the member that is added or has moved. */
static void know_made(struct replica *replica, const struct raft_configuration *made)
{
    const struct raft_configuration *before = raft_configuration_at(replica->raft, made->index - 1);
    struct membership *m = place_for(replica, made->index);
    const struct membership *last = known_at(replica, before->index);
    ASSERT(last && last != m);
    memset(m, 0, sizeof(*m));
    m->configuration = *made;
    for (uint32_t i = 0; i < made->count; i++) {
        raft_id id = made->members[i].id;
        const struct member_address *a =
            replica->change_address && replica->change_address->id == id
                ? replica->change_address
                : membership_by_id(last, id);
        ASSERT(a);
        m->addresses[i] = *a;
    }
}

void replica_members_written(struct replica *replica, const struct raft_update *u,
                             struct entry **attached, size_t attached_count)
{
    struct membership m;
    for (size_t i = 0; i < attached_count; i++) {
        const struct entry *e = attached[i];
        if (e->kind == RAFT_CONFIGURATION && e->index >= u->write_first &&
            e->index <= u->write_last &&
            membership_decode(slice_of(e->data, e->size), e->index, &m, nullptr) == 0)
            replica_members_record(replica, &m);
    }
    for (uint32_t i = 0; i < u->internal_count; i++)
        if (u->internal_entries[i].kind == RAFT_CONFIGURATION)
            know_made(replica, u->internal_entries[i].configuration);
}

/* The slots are in no order, and one may still hold an entry that was truncated. */
static bool supersedes(const struct replica *replica, raft_index index, raft_index other)
{
    bool kept = core_has(replica, index);
    return kept == core_has(replica, other) ? index > other : kept;
}

/* A removed member is still found for as long as an older configuration is remembered, under the
 * last name and address that it had. */
const struct member_address *replica_address(const struct replica *replica, raft_id id)
{
    const struct member_address *a = membership_by_id(&replica->membership, id);
    const struct membership *last = nullptr;
    for (uint32_t i = 0; !a && i < replica->known_count; i++) {
        const struct membership *m = &replica->known[i];
        if (membership_by_id(m, id) &&
            (!last || supersedes(replica, m->configuration.index, last->configuration.index)))
            last = m;
    }
    return last ? membership_by_id(last, id) : a;
}

void replica_membership_of(struct replica *replica, const struct raft_configuration *configuration,
                           struct membership *out)
{
    const struct membership *m = known_at(replica, configuration->index);
    ASSERT(m);
    membership_copy(out, m);
}

void replica_note_members(struct replica *replica)
{
    const struct raft_configuration *latest = raft_configuration_latest(replica->raft);
    for (uint32_t i = 0; i < latest->count; i++)
        if (!raft_configuration_find(&replica->membership.configuration, latest->members[i].id))
            replica_peer_added(replica, latest->members[i].id);
    replica_membership_of(replica, latest, &replica->membership);
}

bool replica_single_voter(const struct replica *replica)
{
    const struct raft_configuration *latest = raft_configuration_latest(replica->raft);
    uint32_t voters = 0;
    for (uint32_t i = 0; i < latest->count; i++)
        voters += (latest->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD)) != 0;
    return voters == 1 && raft_configuration_is_voter(latest, raft_self(replica->raft));
}

/* A voter in any configuration, committed or not, is not left out, because only an existing
 * member can be made a voter. */
bool replica_not_yet_member(const struct replica *replica)
{
    raft_id self = raft_self(replica->raft);
    const struct raft_member *latest =
        raft_configuration_find(raft_configuration_latest(replica->raft), self);
    bool votes = latest && (latest->flags & (RAFT_VOTER | RAFT_VOTER_OLD));
    return !raft_removed(replica->raft) && !votes &&
           !raft_configuration_find(raft_configuration_committed(replica->raft), self);
}

void replica_removal_reported(struct replica *replica, raft_index configuration_index,
                              uint64_t now_us)
{
    struct raft_event event = {
        .type = RAFT_REMOVED, .now_us = now_us, .index = configuration_index};
    if (replica->install != INSTALL_SWITCHING)
        replica_step(replica, &event, nullptr, 0);
}

void replica_commit_reported(struct replica *replica, raft_index index, raft_term term,
                             uint64_t now_us)
{
    struct raft_event event = {
        .type = RAFT_COMMITTED, .now_us = now_us, .index = index, .term = term};
    if (replica->install == INSTALL_NONE)
        replica_step(replica, &event, nullptr, 0);
}

/* ---- changes ---- */

/* A node may take the name and address of the member that it replaces, or that this member was to replace. */
static int check_address(const struct replica *replica, const struct member_address *a,
                         raft_id replaced, bool *there, struct err *err)
{
    const struct raft_member *old =
        raft_configuration_find(&replica->membership.configuration, replaced);
    *there = false;
    for (uint32_t i = 0; i < replica->membership.configuration.count; i++) {
        const struct member_address *other = &replica->membership.addresses[i];
        bool stays = other->id != replaced && !(old && other->id == old->replaces);
        if (other->id == a->id) {
            if (strcmp(other->name, a->name) != 0 || strcmp(other->url, a->url) != 0) {
                return err_set(err, ERR_BAD_REQUEST,
                               "this node is already a member, named %s, at %s", other->name,
                               other->url);
            }
            *there = true;
        } else if (stays && strcmp(other->name, a->name) == 0) {
            return err_set(err, ERR_BAD_REQUEST,
                           "the name %s is taken by another member; if this node lost its data, "
                           "use member replace instead",
                           a->name);
        } else if (stays && strcmp(other->url, a->url) == 0) {
            return err_set(err, ERR_BAD_REQUEST, "%s is already the address of member %s", a->url,
                           other->name);
        }
    }
    return 0;
}

int replica_change(struct replica *replica, const struct raft_change *change,
                   const struct member_address *address, uint64_t now_us, struct err *err)
{
    struct raft_event event = {.type = RAFT_CHANGE, .now_us = now_us, .change = change};
    bool there;
    int code;
    if (raft_state(replica->raft) != RAFT_LEADER)
        return err_set(err, ERR_NO_LEADER, "this node is not the leader");
    if (replica->shutting_down)
        return err_set(err, ERR_SHUTTING_DOWN, "this node is shutting down");
    if (replica->install == INSTALL_SWITCHING)
        return err_set(err, ERR_NO_LEADER, "the leader is repairing its state");
    if (address && change->kind != RAFT_MOVE) {
        code = check_address(replica, address, change->kind == RAFT_REPLACE ? change->id : 0,
                             &there, err);
        if (code != 0)
            return code;
        if (there && change->kind == RAFT_ADD_LEARNER)
            return 0; /* adding the same member again is idempotent */
    }
    replica->change_address = address;
    code = replica_step(replica, &event, nullptr, 0);
    replica->change_address = nullptr;
    switch (code) {
    case 0: return 0;
    case ERR_CONFLICT:
        return err_set(err, code,
                       "another membership change is in progress, or this one does not fit the "
                       "current configuration; check the members and try again");
    case ERR_NOT_FOUND: return err_set(err, code, "no such member");
    case ERR_AGAIN:
        return err_set(err, ERR_NO_LEADER,
                       "the leader cannot change the members yet: its first entry is not "
                       "committed, or it is transferring leadership; try again");
    case ERR_BAD_REQUEST:
    case ERR_OVERLOADED: /* the configuration is full */
        return err_set(err, ERR_BAD_REQUEST,
                       "this change is not possible: a cluster must keep at least one voter, and "
                       "can have at most %d members",
                       RAFT_MEMBERS_MAX);
    default: return err_set(err, code, "the change was refused: %s", err_name(code));
    }
}

/* The core would choose by the logs alone, but such a member may refuse to lead. */
static bool has_unfit_peer(const struct replica *replica)
{
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peers[i].condition == PEER_DAMAGED)
            return true;
    return false;
}

int replica_transfer(struct replica *replica, raft_id to, uint64_t now_us, struct err *err)
{
    struct raft_event event = {.type = RAFT_TRANSFER, .now_us = now_us, .peer = to};
    if (to == 0 && has_unfit_peer(replica))
        event.peer = replica_successor(replica);
    int code = replica->install == INSTALL_SWITCHING ? ERR_NO_LEADER
                                                     : replica_step(replica, &event, nullptr, 0);
    switch (code) {
    case 0: return 0;
    case ERR_NOT_FOUND:
        return err_set(err, code,
                       "leadership cannot be transferred: there is no such member, or no other "
                       "voter responds");
    case ERR_BAD_REQUEST:
        return err_set(err, code,
                       "leadership cannot be transferred: that member is a learner, or is being "
                       "removed");
    case ERR_AGAIN:
    case ERR_CONFLICT:
        return err_set(err, ERR_CONFLICT, "a leadership transfer is already in progress");
    default: return err_set(err, code, "leadership cannot be transferred: %s", err_name(code));
    }
}

bool replica_timeout_now_sent(const struct replica *replica)
{
    return replica->timeout_now_sent;
}
