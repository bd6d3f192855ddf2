/* Writes the log of a member of etcd as its data directory. The database has some of the committed entries. */
#include <bsd/sys/endian.h>
#include <crypt.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/etcd_files/bolt_write.h"
#include "lib/etcd_files/wal_write.h"

enum { CLUSTER_ID = 0xc1, FORMER_ID = 0xf0, FIRST_ID = 0x100, REVISION_BYTES = 17 };
enum { FORMER_PORT = 12380 };
enum { FRESH_LOGIN = 1 << 20 }; /* above any revision of the users */

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static struct buf encoded(const struct protobuf_message *m, const void *in)
{
    struct buf b = {.max = BUFFER_BYTES};
    protobuf_encode(m, in, &b);
    return b;
}

static struct slice nested(const struct protobuf_message *m, const void *in)
{
    const struct buf b = encoded(m, in);
    return contents(&b);
}

/* ---- users ---- */

static const char *hash_of(const char *password)
{
    static json_t *hashes;
    static struct crypt_data work;
    hashes = hashes ? hashes : json_object();
    if (!has(hashes, password))
        set_string(hashes, password,
                   crypt_rn(password, "$2a$04$simulatedsimulatedsime", &work, sizeof(work)));
    return string_of(hashes, password);
}

static struct etcd_permission permission_for(int scope, unsigned access)
{
    const struct scope *s = &scopes[scope];
    const struct slice unbounded = slice_of("", 1);
    struct etcd_permission p = {(int64_t)access - 1,
                                .key = *s->low ? slice_str(s->low) : unbounded};
    if (s->form != SCOPE_KEY)
        p.range_end = *s->high ? slice_str(s->high) : unbounded;
    return p;
}

static enum disk_request_field request_for(const struct edit *e, struct disk_auth_request *q)
{
    static const enum disk_request_field fields[ACTIONS] = {
        [USER_ADD] = DISK_USER_ADD,       [USER_PASSWORD] = DISK_USER_PASSWORD,
        [USER_REMOVE] = DISK_USER_DELETE, [USER_GRANT] = DISK_USER_GRANT,
        [USER_REVOKE] = DISK_USER_REVOKE, [ROLE_ADD] = DISK_ROLE_ADD,
        [ROLE_REMOVE] = DISK_ROLE_DELETE, [ROLE_GRANT] = DISK_ROLE_GRANT,
        [ROLE_REVOKE] = DISK_ROLE_REVOKE};
    const struct etcd_permission p = permission_for(e->scope, e->access);
    const struct slice hash = slice_str(
        e->credential >= 0 ? gateway_encoded(hash_of(credentials[e->credential].secret)) : "");
    q->name = slice_str(e->action < ROLE_ADD ? user_name(e->user) : role_name(e->role));
    switch (e->action) {
    case USER_ADD: q->fourth = hash; break;
    case USER_PASSWORD: q->third = hash; break;
    case USER_GRANT:
    case USER_REVOKE: q->second = slice_str(role_name(e->role)); break;
    case ROLE_GRANT: q->second = nested(&etcd_permission_message, &p); break;
    case ROLE_REVOKE:
        q->second = p.key;
        q->third = p.range_end;
        break;
    default: break;
    }
    return fields[e->action];
}

/* ---- members ---- */

static bool changes_members(const struct etcd_entry *e)
{
    return e->kind >= ETCD_ADDS_LEARNER;
}

/* No host listens at this port. */
static const char *former_url(unsigned member, int offset)
{
    const char *url = world.nodes[member].peer_url;
    return text("%.*s:%d", (int)(strrchr(url, ':') - url), url, FORMER_PORT + offset);
}

static struct slice change_of(const struct etcd_entry *e)
{
    unsigned last = world.plan.members - 1;
    const char *url = last > 0 ? world.nodes[last].peer_url : former_url(0, 0);
    const struct disk_change changes[] = {
        {DISK_ADD_LEARNER, FIRST_ID + last,
         slice_str(text("%s", JSON_SHORT("peerURLs", JSON_ARRAY_OF(url), "isLearner", true)))},
        {DISK_ADD, FIRST_ID + last, slice_str("{\"peerURLs\":null,\"isPromote\":true}")},
        {DISK_REMOVE, FORMER_ID, slice_str("")},
        {DISK_UPDATE, FIRST_ID,
         slice_str(text("%s", JSON_SHORT("peerURLs", JSON_ARRAY_OF(world.nodes[0].peer_url))))}};
    return nested(&disk_change_message, &changes[e->kind - ETCD_ADDS_LEARNER]);
}

/* Lists those of the snapshot, which precedes the changes. */
static void list_members(struct etcd_dir_member *members)
{
    bool changed = etcd_logs_change_members();
    for (unsigned i = 0; i < world.plan.members; i++) {
        bool replaced = changed && i + 1 == world.plan.members;
        members[i].id = replaced ? FORMER_ID : FIRST_ID + i;
        snprintf(members[i].url, sizeof(members[i].url), "%s",
                 replaced || (changed && i == 0) ? former_url(i, replaced)
                                                 : world.nodes[i].peer_url);
    }
}

/* ---- the WAL ---- */

static struct slice branches_of(const struct etcd_entry *e)
{
    const struct slice keys[] = {slice_str(key_name(e->key)), slice_str(key_name(e->other))};
    struct buf txn = {.max = BUFFER_BYTES}, op = {.max = BUFFER_BYTES};
    protobuf_put(ETCD_TXN_COMPARE, &etcd_compare_message,
                 &(struct etcd_compare){.result = ETCD_COMPARE_GREATER, .key = keys[0]}, &txn);
    for (size_t i = 0; i < COUNT(keys); i++, buf_clear(&op)) {
        protobuf_put(ETCD_OP_PUT, &etcd_put_request_message,
                     &(struct etcd_put_request){keys[i], .value = slice_str(e->value)}, &op);
        protobuf_nest(ETCD_TXN_SUCCESS, contents(&op), &txn);
    }
    protobuf_put(ETCD_OP_DELETE_RANGE, &etcd_delete_range_request_message,
                 &(struct etcd_delete_range_request){.key = keys[1]}, &op);
    protobuf_nest(ETCD_TXN_FAILURE, contents(&op), &txn);
    return contents(&txn);
}

static void append_request(const struct etcd_state *s, const struct etcd_entry *e, struct buf *out)
{
    const struct slice key = slice_str(key_name(e->key)), root = slice_str("root");
    const int64_t lease = (int64_t)e->lease;
    struct disk_auth_request q = {.name = root};
    switch (e->kind) {
    case ETCD_DOES_NOTHING:
    case ETCD_ADDS_LEARNER:
    case ETCD_PROMOTES:
    case ETCD_REMOVES_MEMBER:
    case ETCD_MOVES_MEMBER: break;
    case ETCD_PUTS:
        protobuf_put(DISK_PUT, &etcd_put_request_message,
                     &(struct etcd_put_request){key, slice_str(e->value), .lease = lease}, out);
        break;
    case ETCD_DELETES:
        protobuf_put(
            DISK_DELETE_RANGE, &etcd_delete_range_request_message,
            &(struct etcd_delete_range_request){key, .range_end = slice_str(key_name(e->other))},
            out);
        break;
    case ETCD_BRANCHES: protobuf_nest(DISK_TXN, branches_of(e), out); break;
    case ETCD_COMPACTS:
        protobuf_put(
            DISK_COMPACTION, &etcd_compaction_request_message,
            &(struct etcd_compaction_request){.revision = (int64_t)etcd_compaction_of(s, e)}, out);
        break;
    case ETCD_GRANTS:
        protobuf_put(DISK_LEASE_GRANT, &etcd_lease_grant_request_message,
                     &(struct etcd_lease_grant_request){(int64_t)e->number, lease}, out);
        break;
    case ETCD_REVOKES:
        protobuf_put(DISK_LEASE_REVOKE, &etcd_lease_revoke_request_message,
                     &(struct etcd_lease_revoke_request){lease}, out);
        break;
    case ETCD_EDITS_USERS:
        protobuf_put(request_for(&e->edit, &q), &disk_auth_request_message, &q, out);
        break;
    case ETCD_ADDS_ROOT:
        q.fourth = slice_str(gateway_encoded(hash_of(ETCD_ROOT_PASSWORD)));
        protobuf_put(DISK_USER_ADD, &disk_auth_request_message, &q, out);
        break;
    case ETCD_EMPOWERS_ROOT:
        q.second = root;
        protobuf_put(DISK_USER_GRANT, &disk_auth_request_message, &q, out);
        break;
    case ETCD_ENABLES_USERS: protobuf_nest(DISK_AUTH_ENABLE, slice_str(""), out); break;
    }
}

static struct slice data_of(const struct etcd_state *s, const struct etcd_entry *e)
{
    const struct disk_header header = {
        1, slice_str(e->user == ETCD_ROOT ? "root" : user_name(e->user)),
        e->stale ? 1 : FRESH_LOGIN};
    struct buf data = {.max = BUFFER_BYTES};
    if (changes_members(e))
        return change_of(e);
    append_request(s, e, &data);
    if (data.len > 0)
        protobuf_put(DISK_HEADER, &disk_header_message, &header, &data);
    return contents(&data);
}

/* ---- the database ---- */

struct database {
    struct etcd_state state;
    uint64_t index;
    bool tidy; /* its last compaction has finished */
};

static void put_role(struct bolt_writer *w, const struct users *f, int role)
{
    const struct disk_role stored = {slice_str(role_name(role))};
    struct buf row = encoded(&disk_role_message, &stored);
    for (int scope = 0; scope < SCOPES; scope++) {
        const uint8_t *right = f->right[role][scope];
        unsigned access = (right[0] == YES ? READ : 0U) | (right[1] == YES ? WRITE : 0U);
        const struct etcd_permission p = permission_for(scope, access);
        if (access)
            protobuf_put(DISK_ROLE_PERMISSIONS, &etcd_permission_message, &p, &row);
    }
    bolt_writer_put(w, stored.name, contents(&row));
}

static void put_user(struct bolt_writer *w, const struct users *f, int user)
{
    bool root = user == ETCD_ROOT;
    const char *password = ETCD_ROOT_PASSWORD;
    for (int i = 0; i < credential_count; i++)
        if (credentials[i].user == user && credentials[i].form == PASSWORD &&
            f->credential[i] == YES)
            password = credentials[i].secret;
    const struct disk_user stored = {slice_str(root ? "root" : user_name(user)),
                                     .password = slice_str(hash_of(password))};
    struct buf row = encoded(&disk_user_message, &stored);
    for (int role = 0; role < (root ? 1 : MONITOR); role++)
        if (root || f->member[user][role] == YES)
            protobuf_nest(DISK_USER_ROLES, slice_str(root ? "root" : role_name(role)), &row);
    bolt_writer_put(w, stored.name, contents(&row));
}

static void put_accounts(struct bolt_writer *w, const struct users *f)
{
    uint8_t revision[sizeof(uint64_t)];
    be64enc(revision, FRESH_LOGIN / 2);
    bolt_writer_bucket(w, "auth");
    bolt_writer_put(w, slice_str("authEnabled"), slice_str("\1"));
    bolt_writer_put(w, slice_str("authRevision"), slice_of(revision, sizeof(revision)));
    bolt_writer_bucket(w, "authRoles");
    for (int role = 0; role < MONITOR; role++)
        if (f->role[role] == YES)
            put_role(w, f, role);
    bolt_writer_bucket(w, "authUsers");
    for (int user = 0; user < USERS; user++)
        if (f->user[user] == YES)
            put_user(w, f, user);
    put_user(w, f, ETCD_ROOT);
}

static struct slice row_name(uint64_t revision, uint64_t step, bool deleted,
                             uint8_t out[REVISION_BYTES + 1])
{
    be64enc(out, revision);
    out[8] = '_';
    be64enc(out + 9, step);
    out[REVISION_BYTES] = 't';
    return slice_of(out, (size_t)REVISION_BYTES + deleted);
}

static void put_revision(struct bolt_writer *w, const struct database *d, uint64_t revision)
{
    const struct etcd_state *s = &d->state;
    uint8_t name[REVISION_BYTES + 1];
    uint64_t steps = 0;
    EACH_KEY(k, ALL_KEYS) {
        const struct change *c = change_at(s->rows[k], revision);
        if (!c || c->version != revision)
            continue;
        const struct etcd_key_value kv = {slice_str(key_name(k)),
                                          (int64_t)c->created,
                                          c->value ? (int64_t)revision : 0,
                                          (int64_t)c->writes,
                                          slice_str(c->value ? c->value : ""),
                                          (int64_t)c->lease};
        if (!d->tidy || revision > s->compacted ||
            c == present(change_at(s->rows[k], s->compacted)))
            bolt_writer_put(w, row_name(revision, steps, !c->value, name),
                            nested(&etcd_key_value_message, &kv));
        steps++;
    }
}

static void fill_database(struct bolt_writer *w, void *database)
{
    const struct database *d = database;
    const struct etcd_state *s = &d->state;
    uint8_t name[REVISION_BYTES + 1];
    if (world.plan.auth)
        put_accounts(w, &s->users);
    bolt_writer_bucket(w, "key");
    for (uint64_t revision = 2; revision <= s->revision; revision++)
        put_revision(w, d, revision);
    bolt_writer_bucket(w, "lease");
    for (int i = 0; i < ETCD_LEASES; i++) {
        const struct disk_lease lease = {ETCD_FIRST_LEASE + i, (int64_t)s->ttl_s[i]};
        be64enc(name, (uint64_t)lease.id);
        if (lease.ttl > 0)
            bolt_writer_put(w, slice_of(name, sizeof(lease.id)),
                            nested(&disk_lease_message, &lease));
    }
    bolt_writer_bucket(w, "meta");
    be64enc(name, d->index);
    bolt_writer_put(w, slice_str("consistent_index"), slice_of(name, sizeof(d->index)));
    if (s->compacted > 0)
        bolt_writer_put(w, slice_str(d->tidy ? "finishedCompactRev" : "scheduledCompactRev"),
                        row_name(s->compacted, 0, false, name));
}

static void write_database(struct prng *p, const struct etcd_log *l, const char *data_dir)
{
    size_t flushed = one_in(p, 2) ? l->commit : between(p, etcd_logs_set_up(), l->commit);
    struct database d = {etcd_log_replay(l, flushed, nullptr), ETCD_SNAPSHOT_INDEX + flushed,
                         one_in(p, 2)};
    struct buf file = {.max = BUFFER_BYTES};
    bolt_write(fill_database, &d, &file);
    FILE *f = fopen(text("%s/member/snap/db", data_dir), "we");
    ASSERT(f && fwrite(file.data, file.len, 1, f) == 1 && fclose(f) == 0);
    buf_release(&file);
}

/* ---- the directory ---- */

void etcd_directory_write(unsigned member, const char *data_dir)
{
    static struct etcd_dir_member members[CONVERSION_MEMBERS_MAX];
    static struct wal_write_entry entries[ETCD_LOG_ENTRIES];
    struct prng p = random_stream("etcd's files", member);
    const struct etcd_log *l = etcd_log_of(member);
    struct etcd_state s = etcd_log_replay(l, 0, nullptr);
    list_members(members);
    for (size_t i = 0; i < l->count; i++) {
        entries[i] =
            (struct wal_write_entry){l->entries[i].term, ETCD_SNAPSHOT_INDEX + 1 + i,
                                     data_of(&s, &l->entries[i]), changes_members(&l->entries[i])};
        etcd_apply(&s, &l->entries[i], nullptr);
    }
    const struct wal_write_dir dir = {
        .cluster_id = CLUSTER_ID,
        .member_id = FIRST_ID + member,
        .members = members,
        .member_count = world.plan.members,
        .snapshot = {ETCD_SNAPSHOT_INDEX, 1},
        .entries = entries,
        .entry_count = l->count,
        .hard_state = {.term = l->term, .commit = ETCD_SNAPSHOT_INDEX + l->commit},
        .segment_entries = ONE_OF(&p, 0, 0, 20)};
    ASSERT(wal_write(data_dir, nullptr, &dir, nullptr) == 0);
    if (!one_in(&p, 4))
        write_database(&p, l, data_dir);
}
