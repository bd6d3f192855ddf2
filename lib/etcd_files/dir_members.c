/* Reads etcd's members from a .snap file or its database, and applies the changes in its log. */
#include "lib/etcd_files/dir_members.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/json_text.h"
#include "lib/net/url_etcd.h"

enum {
    SNAP_BYTES_MAX = 64 << 20, /* only keys of the v2 API make it this large */
    URLS_BYTES_MAX = 64 << 10,
    REMOVED_BYTES_MAX = 8 << 20,
};

void dir_members_init(struct dir_members *m, struct dir_attributes *attributes)
{
    m->attributes = attributes;
    m->count = 0;
    buf_init(&m->removed, REMOVED_BYTES_MAX);
}

void dir_members_release(struct dir_members *m)
{
    while (m->count > 0)
        buf_release(&m->list[--m->count].urls);
    buf_release(&m->removed);
}

static struct dir_member *find(struct dir_members *m, uint64_t id)
{
    for (size_t i = 0; i < m->count; i++)
        if (m->list[i].id == id)
            return &m->list[i];
    return nullptr;
}

static const char *next_url(const struct dir_member *m, const char *url)
{
    const char *first = (const char *)m->urls.data;
    size_t at = url ? (size_t)(url - first) + strlen(url) + 1 : 0;
    return at < m->urls.len ? first + at : nullptr;
}

/* ---- one member as JSON ---- */

struct description {
    struct dir_member member;
    bool promotes;
};

static bool take_url(void *urls, struct json_text *t)
{
    struct slice url;
    return json_text_string(t, &url) && url.len > 0 && !memchr(url.data, 0, url.len) &&
           buf_append(urls, url.data, url.len) == 0 && buf_append_byte(urls, 0) == 0;
}

static bool take_attribute(void *description, struct json_text *t, struct slice name)
{
    struct description *d = description;
    if (disk_is(name, "peerURLs"))
        return json_text_null(t) || json_text_array(t, take_url, &d->member.urls);
    if (disk_is(name, "isLearner"))
        return json_text_bool(t, &d->member.learner);
    return disk_is(name, "isPromote") ? json_text_bool(t, &d->promotes) : json_text_skip(t);
}

/* The caller releases the URLs, after a failure too. */
static bool describe(uint64_t id, struct slice json, struct description *d)
{
    struct json_text t;
    struct buf scratch;
    *d = (struct description){.member.id = id};
    buf_init(&d->member.urls, URLS_BYTES_MAX);
    if (json.len == 0)
        return false;
    buf_init(&scratch, json.len);
    json_text_init(&t, json, &scratch);
    bool valid = json_text_object(&t, take_attribute, d) && json_text_end(&t);
    buf_release(&scratch);
    return valid && id != 0;
}

static bool add_take(struct dir_members *m, struct dir_member *member)
{
    if (m->count == DIR_MEMBERS_MAX)
        return false;
    m->list[m->count++] = *member;
    member->urls = (struct buf){};
    return true;
}

/* ---- the v2 store, in which each node has "Children" or a "Value" ---- */

enum place { STORE, ROOT, CLUSTER, KEYS, MEMBERS, REMOVED, MEMBER, RAFT_ATTRIBUTES, ATTRIBUTES };

struct store {
    struct dir_members *members;
    uint64_t index; /* of the snapshot */
    enum place place;
    uint64_t id;
    bool has_key;
    struct dir_quoted key;
};

static bool take_field(void *store, struct json_text *t, struct slice name);

static bool enter(struct store *s, struct json_text *t, enum place place)
{
    enum place outer = s->place;
    s->place = place;
    bool valid = json_text_object(t, take_field, s);
    s->place = outer;
    return valid;
}

static bool take_child(void *store, struct json_text *t, struct slice name)
{
    static const struct {
        enum place parent, child;
        const char *name;
    } paths[] = {{ROOT, CLUSTER, "0"},
                 {ROOT, KEYS, "1"},
                 {CLUSTER, MEMBERS, "members"},
                 {CLUSTER, REMOVED, "removed_members"},
                 {MEMBER, RAFT_ATTRIBUTES, "raftAttributes"},
                 {MEMBER, ATTRIBUTES, "attributes"}};
    struct store *s = store;
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        if (paths[i].parent == s->place && disk_is(name, paths[i].name))
            return enter(s, t, paths[i].child);
    if (s->place == KEYS) {
        s->has_key = true;
        s->key = dir_file_quote(name);
        return false;
    }
    if (s->place == MEMBERS)
        return disk_parse_id(name, &s->id) && enter(s, t, MEMBER);
    if (s->place == REMOVED && (!disk_parse_id(name, &s->id) ||
                                buf_append(&s->members->removed, &s->id, sizeof(s->id)) != 0))
        return false;
    return json_text_skip(t);
}

static bool take_field(void *store, struct json_text *t, struct slice name)
{
    struct store *s = store;
    struct slice value;
    if (s->place == STORE)
        return disk_is(name, "Root") ? enter(s, t, ROOT) : json_text_skip(t);
    if (disk_is(name, "Children"))
        return json_text_null(t) || json_text_object(t, take_child, s);
    if ((s->place != RAFT_ATTRIBUTES && s->place != ATTRIBUTES) || !disk_is(name, "Value"))
        return json_text_skip(t);
    if (!json_text_string(t, &value))
        return false;
    if (s->place == ATTRIBUTES) {
        dir_attributes_note_json(s->members->attributes, s->index, s->id, value);
        return true;
    }
    struct description d;
    bool valid =
        describe(s->id, value, &d) && !find(s->members, s->id) && add_take(s->members, &d.member);
    buf_release(&d.member.urls);
    return valid;
}

static int take_store(struct dir_members *m, const struct dir_file *snap, uint64_t index,
                      struct slice json, struct err *err)
{
    struct store s = {.members = m, .index = index};
    struct json_text t;
    struct buf scratch;
    buf_init(&scratch, json.len);
    json_text_init(&t, json, &scratch);
    bool valid = enter(&s, &t, STORE) && json_text_end(&t);
    buf_release(&scratch);
    if (s.has_key)
        return err_set(err, ERR_TOO_LARGE, "%s has the key %s of the v2 API. " DIR_V2_ADVICE,
                       snap->path, s.key.text);
    return valid && m->count > 0 ? 0
                                 : dir_file_damaged(snap, err, "it has no valid list of members");
}

/* An update of a learner's URLs clears its flag in the store, but not its role in Raft's configuration. */
static bool take_roles(struct dir_members *m, struct slice configuration)
{
    static const struct protobuf_field fields[] = {
        {.number = DISK_CONFIGURATION_VOTERS, .kind = PROTOBUF_UINT},
        {.number = DISK_CONFIGURATION_LEARNERS, .kind = PROTOBUF_UINT}};
    static const struct protobuf_message message = PROTOBUF_MESSAGE(fields);
    for (struct protobuf_value v; configuration.len > 0;) {
        if (protobuf_take(&configuration, &message, &v, nullptr) != 0)
            return false;
        struct dir_member *member = v.field ? find(m, v.number) : nullptr;
        if (member)
            member->learner = v.field->number == DISK_CONFIGURATION_LEARNERS;
    }
    return true;
}

static int take_snap(struct dir_members *m, const struct dir_file *snap, struct slice bytes,
                     struct disk_marker expected, struct err *err)
{
    struct disk_snap_file file = {};
    struct disk_snapshot snapshot = {};
    struct disk_snapshot_head head = {};
    if (!disk_decode(bytes, &disk_snap_file_message, &file) || file.data.len == 0)
        return dir_file_damaged(snap, err, "it is malformed");
    if (crc32c(0, file.data.data, file.data.len) != file.crc)
        return dir_file_damaged(snap, err, "it has a wrong checksum");
    if (!disk_decode(file.data, &disk_snapshot_message, &snapshot) || snapshot.store.len == 0 ||
        !disk_decode(snapshot.head, &disk_snapshot_head_message, &head))
        return dir_file_damaged(snap, err, "it has no snapshot of etcd 3.4 to 3.7");
    if (head.index != expected.index || head.term != expected.term)
        return dir_file_damaged(snap, err, "it has another snapshot than its name says");
    int code = take_store(m, snap, head.index, snapshot.store, err);
    if (code == 0 && !take_roles(m, head.configuration))
        return dir_file_damaged(snap, err, "its configuration is malformed");
    return code;
}

int dir_members_load(struct dir_members *m, const struct dir_file *snap,
                     struct disk_marker snapshot, struct err *err)
{
    if (snap->size > SNAP_BYTES_MAX)
        return err_set(err, ERR_TOO_LARGE,
                       "%s is so large that it has keys of the v2 API. " DIR_V2_ADVICE, snap->path);
    struct buf bytes;
    buf_init(&bytes, SNAP_BYTES_MAX);
    int code = dir_file_load(snap, 0, snap->size, &bytes, err);
    code = code ? code : take_snap(m, snap, slice_of(bytes.data, bytes.len), snapshot, err);
    buf_release(&bytes);
    return code;
}

/* ---- the database, whose keys are ids ---- */

struct buckets {
    struct dir_members *members;
    const struct dir_file *database;
};

static int take_member(void *buckets, const struct bolt_row *row, struct err *err)
{
    struct buckets *b = buckets;
    struct description d = {};
    uint64_t id;
    bool valid = disk_parse_id(row->key, &id) && describe(id, row->value, &d) &&
                 !find(b->members, id) && add_take(b->members, &d.member);
    buf_release(&d.member.urls);
    return valid ? 0
                 : dir_file_damaged(b->database, err, "the member %s is malformed",
                                    dir_file_quote(row->key).text);
}

static int take_removed(void *buckets, const struct bolt_row *row, struct err *err)
{
    struct buckets *b = buckets;
    uint64_t id;
    if (disk_parse_id(row->key, &id) && buf_append(&b->members->removed, &id, sizeof(id)) == 0)
        return 0;
    return dir_file_damaged(b->database, err, "the removed member %s is malformed",
                            dir_file_quote(row->key).text);
}

int dir_members_load_database(struct dir_members *m, struct bolt_reader *bolt,
                              const struct dir_file *database, struct err *err)
{
    struct buckets b = {m, database};
    int code = bolt_read_walk(bolt, "members", take_member, &b, err);
    if (code == 0 && m->count == 0)
        return dir_file_damaged(database, err, "it has no members");
    return code ? code : bolt_read_walk(bolt, "members_removed", take_removed, &b, err);
}

/* ---- changes, which etcd logs first and judges afterwards ---- */

static bool was_removed(const struct dir_members *m, uint64_t id)
{
    for (size_t at = 0; at < m->removed.len; at += sizeof(id))
        if (memcmp(m->removed.data + at, &id, sizeof(id)) == 0)
            return true;
    return false;
}

static bool url_is_taken(const struct dir_members *m, const struct dir_member *by)
{
    for (const struct dir_member *other = m->list; other < m->list + m->count; other++)
        for (const char *a = nullptr; other->id != by->id && (a = next_url(other, a)) != nullptr;)
            for (const char *b = nullptr; (b = next_url(by, b)) != nullptr;)
                if (strcmp(a, b) == 0)
                    return true;
    return false;
}

static bool has_learner(const struct dir_members *m)
{
    for (size_t i = 0; i < m->count; i++)
        if (m->list[i].learner)
            return true;
    return false;
}

bool dir_members_change(struct dir_members *m, struct slice change, dir_members_oracle *accepted,
                        void *argument)
{
    struct disk_change c = {};
    if (!disk_decode(change, &disk_change_message, &c) || c.type > DISK_ADD_LEARNER)
        return false;
    struct dir_member *known = find(m, c.member);
    if (was_removed(m, c.member) || (!known && (c.type == DISK_REMOVE || c.type == DISK_UPDATE)))
        return true;
    if (c.type == DISK_REMOVE) {
        buf_release(&known->urls);
        *known = m->list[--m->count];
        return buf_append(&m->removed, &c.member, sizeof(c.member)) == 0;
    }
    struct description d;
    bool valid = describe(c.member, c.context, &d);
    if (valid && c.type == DISK_UPDATE) {
        if (!url_is_taken(m, &d.member)) {
            const struct buf former = known->urls;
            known->urls = d.member.urls;
            d.member.urls = former;
        }
    } else if (valid && d.promotes) {
        if (known)
            known->learner = false;
    } else if (valid && !known && !url_is_taken(m, &d.member) &&
               (!d.member.learner || !has_learner(m) || accepted(argument, c.member))) {
        valid = add_take(m, &d.member);
    }
    buf_release(&d.member.urls);
    return valid;
}

static int by_id(const void *one, const void *other)
{
    const struct etcd_dir_member *a = one, *b = other;
    return (a->id > b->id) - (a->id < b->id);
}

/* `lowest` goes into the log, so the other members must be able to connect to it. */
static int report_urls(const struct dir_members *m, const struct dir_member *member,
                       const char *lowest, char out[URL_GROUP_BYTES], struct err *err)
{
    struct url_etcd parts;
    bool several = member->urls.len > strlen(lowest) + 1;
    bool usable = m->count == 1 || url_valid(lowest, nullptr) || !url_etcd_parse(lowest, &parts);
    snprintf(out, URL_GROUP_BYTES, "%s", several ? "" : lowest);
    for (const char *url = nullptr; usable && several && (url = next_url(member, url)) != nullptr;)
        usable = url_group_add(out, url);
    if (usable)
        return 0;
    return err_set(err, ERR_TOO_LARGE,
                   "RaftKV cannot use the peer URLs of the member %" PRIx64
                   ". While etcd runs, use "
                   "etcdctl member update to give it http or https URLs whose port is not 0, and "
                   "which have at most %d bytes together",
                   member->id, URL_GROUP_BYTES - 1);
}

int dir_members_report(const struct dir_members *m, struct etcd_dir_facts *facts, struct err *err)
{
    if (m->count > RAFT_MEMBERS_MAX)
        return err_set(err, ERR_TOO_LARGE, "the cluster has %zu members, but RaftKV allows %d",
                       m->count, RAFT_MEMBERS_MAX);
    for (size_t i = 0; i < m->count; i++) {
        const struct dir_member *member = &m->list[i];
        const char *lowest = next_url(member, nullptr);
        if (!lowest)
            return err_set(err, ERR_CORRUPT, "the member %" PRIx64 " has no peer URL", member->id);
        for (const char *url = lowest; (url = next_url(member, url)) != nullptr;)
            lowest = strcmp(url, lowest) < 0 ? url : lowest;
        if (strlen(lowest) > LIMIT_URL_BYTES)
            return err_set(err, ERR_TOO_LARGE,
                           "the peer URL of the member %" PRIx64 " has more than %d bytes",
                           member->id, LIMIT_URL_BYTES);
        if (report_urls(m, member, lowest, facts->peer_urls[i], err) != 0)
            return ERR_TOO_LARGE;
        facts->members[i] = (struct etcd_dir_member){.id = member->id, .learner = member->learner};
        memcpy(facts->members[i].url, lowest, strlen(lowest));
    }
    facts->member_count = (uint32_t)m->count;
    qsort(facts->members, m->count, sizeof(*facts->members), by_id);
    return 0;
}
