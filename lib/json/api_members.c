/* The responses to GET /status, /members and /node, which describe the cluster and a node. */
#include <string.h>

#include "lib/json/api.h"
#include "lib/json/json_internal.h"
#include "lib/raft/raft.h"

/* The values that the decoder knows. It reports any other, from a newer node, as "unknown". */
static const char *const roles[] = {"voter", "learner", "incoming", "outgoing", nullptr};
static const char *const states[] = {"leader",  "follower", "candidate", "pre_candidate",
                                     "learner", "removed",  "forming",   nullptr};
static const char *const kinds[] = {"add", "promote", "remove", "replace", nullptr};
static const char *const phases[] = {"catching_up", "joint", "final", nullptr};

/* ---- writing ---- */

static int put_member(struct buf *out, const struct api_member *m)
{
    int code = json_put_text_after(out, "{\"name\":", m->name);
    if (code == 0)
        code = buf_append_str(out, ",\"id\":");
    if (code == 0)
        code = json_put_hex64(out, m->id);
    if (code == 0)
        code = json_put_text_after(out, ",\"url\":", m->url);
    if (code == 0 && m->peer_url[0])
        code = json_put_text_after(out, ",\"peer_url\":", m->peer_url);
    if (code == 0 && m->zone[0])
        code = json_put_text_after(out, ",\"zone\":", m->zone);
    if (code == 0)
        code = json_put_text_after(out, ",\"role\":", m->role);
    if (code == 0)
        code = json_put_text_after(out, ",\"state\":", m->state);
    if (code == 0)
        code = json_put_u64_after(out, ",\"match\":", m->match);
    if (code == 0 && m->last_contact_ms < 0)
        code = buf_append_str(out, ",\"last_contact_ms\":null");
    else if (code == 0)
        code = json_put_u64_after(out, ",\"last_contact_ms\":", (uint64_t)m->last_contact_ms);
    if (code == 0)
        code = json_put_bool_after(out, ",\"reachable\":", m->reachable);
    return code < 0 ? code : buf_append_byte(out, '}');
}

static int put_members(struct buf *out, const struct api_status *s)
{
    int code = buf_append_str(out, "\"members\":[");
    for (uint32_t i = 0; code == 0 && i < s->member_count; i++) {
        if (i > 0)
            code = buf_append_byte(out, ',');
        if (code == 0)
            code = put_member(out, &s->members[i]);
    }
    return code < 0 ? code : buf_append_byte(out, ']');
}

static int put_change(struct buf *out, const struct api_change *c)
{
    if (!c->kind)
        return buf_append_str(out, ",\"change\":null");
    int code = json_put_text_after(out, ",\"change\":{\"kind\":", c->kind);
    if (code == 0)
        code = json_put_text_after(out, ",\"phase\":", c->phase);
    if (code == 0 && c->id) {
        code = buf_append_str(out, ",\"id\":");
        if (code == 0)
            code = json_put_hex64(out, c->id);
    }
    return code < 0 ? code : buf_append_byte(out, '}');
}

static int put_leader(struct buf *out, const char *leader)
{
    if (!leader[0])
        return buf_append_str(out, ",\"leader\":null");
    return json_put_text_after(out, ",\"leader\":", leader);
}

int api_status_encode(const struct api_status *s, struct buf *out)
{
    int code = buf_append_str(out, "{\"cluster\":");
    if (code == 0)
        code = s->has_cluster ? json_put_hex128(out, s->cluster) : buf_append_str(out, "null");
    if (code == 0)
        code = put_leader(out, s->leader);
    if (code == 0)
        code = json_put_u64_after(out, ",\"term\":", s->term);
    if (code == 0)
        code = json_put_u64_after(out, ",\"index\":{\"commit\":", s->commit);
    if (code == 0)
        code = json_put_u64_after(out, ",\"applied\":", s->applied);
    if (code == 0)
        code = json_put_u64_after(out, "},\"fault_tolerance\":",
                                  s->fault_tolerance > 0 ? (uint64_t)s->fault_tolerance : 0);
    if (code == 0 && s->format > 0)
        code = json_put_u64_after(out, ",\"format\":", s->format);
    if (code == 0 && s->preferred_zone[0])
        code = json_put_text_after(out, ",\"preferred_zone\":", s->preferred_zone);
    if (code == 0)
        code = buf_append_byte(out, ',');
    if (code == 0)
        code = put_members(out, s);
    if (code == 0)
        code = put_change(out, &s->change);
    return code < 0 ? code : buf_append_byte(out, '}');
}

int api_members_encode(const struct api_status *s, struct buf *out)
{
    int code = buf_append_byte(out, '{');
    if (code == 0)
        code = put_members(out, s);
    if (code == 0)
        code = json_put_u64_after(out, ",\"configuration_index\":", s->configuration_index);
    if (code == 0)
        code = put_change(out, &s->change);
    return code < 0 ? code : buf_append_byte(out, '}');
}

static int put_node_index(struct buf *out, const struct api_node *n)
{
    int code = json_put_u64_after(out, ",\"index\":{\"last\":", n->last);
    if (code == 0)
        code = json_put_u64_after(out, ",\"commit\":", n->commit);
    if (code == 0)
        code = json_put_u64_after(out, ",\"applied\":", n->applied);
    if (code == 0)
        code = json_put_u64_after(out, ",\"snapshot\":", n->snapshot);
    if (code == 0)
        code = json_put_u64_after(out, ",\"first\":", n->first);
    if (code == 0)
        code = json_put_u64_after(out, "},\"digest\":{\"index\":", n->digest_index);
    if (code == 0)
        code = buf_append_str(out, ",\"value\":");
    if (code == 0)
        code = json_put_hex128(out, n->digest);
    if (code == 0)
        code = buf_append_str(out, ",\"sessions\":");
    if (code == 0)
        code = json_put_hex128(out, n->sessions_digest);
    return code < 0 ? code : buf_append_byte(out, '}');
}

static int put_node_storage(struct buf *out, const struct api_node *n)
{
    int code = json_put_u64_after(out, ",\"storage\":{\"log_bytes\":", n->log_bytes);
    if (code == 0)
        code = json_put_u64_after(out, ",\"kv_bytes\":", n->kv_bytes);
    if (code == 0)
        code = json_put_u64_after(out, ",\"wal_bytes\":", n->wal_bytes);
    if (code == 0)
        code = json_put_u64_after(out, ",\"disk_free\":", n->disk_free);
    if (code == 0)
        code = json_put_u64_after(out, ",\"log_entries\":", n->log_entries);
    if (code == 0)
        code = json_put_u64_after(out, ",\"keys\":", n->keys);
    return code < 0 ? code : buf_append_byte(out, '}');
}

static int put_node_setup(struct buf *out, const struct api_setup *s)
{
    int code = json_put_u64_after(out, ",\"setup\":{\"time_ms\":", s->time_ms);
    code = code ? code : buf_append_str(out, ",\"trust\":");
    code = code ? code : json_put_hex64(out, s->trust);
    code = code ? code : json_put_bool_after(out, ",\"replaces_etcd\":", s->replaces_etcd);
    code = code ? code : json_put_bool_after(out, ",\"bootstraps\":", s->bootstraps);
    code = code ? code : json_put_bool_after(out, ",\"insecure\":", s->insecure);
    code = code ? code : json_put_bool_after(out, ",\"expects_archive\":", s->expects_archive);
    code = code ? code : json_put_bool_after(out, ",\"archived\":", s->archived);
    code = code ? code : json_put_bool_after(out, ",\"scraped\":", s->scraped);
    return code ? code : buf_append_byte(out, '}');
}

int api_node_encode(const struct api_node *n, struct buf *out)
{
    int code = json_put_text_after(out, "{\"name\":", n->name);
    if (code == 0)
        code = buf_append_str(out, ",\"id\":");
    if (code == 0)
        code = json_put_hex64(out, n->id);
    if (code == 0)
        code = json_put_text_after(out, ",\"version\":", n->version);
    if (code == 0)
        code = json_put_text_after(out, ",\"state\":", n->state);
    if (code == 0)
        code = put_leader(out, n->leader);
    if (code == 0)
        code = json_put_u64_after(out, ",\"term\":", n->term);
    if (code == 0)
        code = json_put_bool_after(out, ",\"ready\":", n->ready);
    if (code == 0 && n->damaged)
        code = buf_append_str(out, ",\"damaged\":true");
    if (code == 0 && n->diverged)
        code = buf_append_str(out, ",\"diverged\":true");
    if (code == 0)
        code = json_put_bool_after(out, ",\"open_to_network\":", n->open_to_network);
    if (code == 0)
        code = json_put_u64_after(out, ",\"uptime_ms\":", n->uptime_ms);
    if (code == 0 && n->election_timeout_ms > 0)
        code = json_put_u64_after(out, ",\"election_timeout_ms\":", n->election_timeout_ms);
    if (code == 0)
        code = put_node_index(out, n);
    if (code == 0)
        code = put_node_storage(out, n);
    if (code == 0 && n->setup.time_ms > 0)
        code = put_node_setup(out, &n->setup);
    return code < 0 ? code : buf_append_byte(out, '}');
}

/* ---- reading ---- */

static const char *read_word(struct json_reader *r, const char *name, const char *const *words)
{
    struct slice text;
    if (!json_read_string(r, name, true, &text))
        return "unknown";
    for (; *words; words++)
        if (json_text_is(text, *words))
            return *words;
    return "unknown";
}

static void read_member(struct json_reader *r, struct api_member *m)
{
    json_read_name(r, "name", true, m->name);
    json_read_hex64(r, "id", true, &m->id);
    json_read_url(r, "url", true, m->url);
    json_read_url(r, "peer_url", false, m->peer_url);
    json_read_zone(r, "zone", false, m->zone);
    m->role = read_word(r, "role", roles);
    m->state = read_word(r, "state", states);
    json_read_u64(r, "match", true, &m->match);
    m->last_contact_ms = -1;
    if (!json_is_null(json_object_get(r->object, "last_contact_ms"))) {
        uint64_t ms;
        if (json_read_u64(r, "last_contact_ms", true, &ms))
            m->last_contact_ms = (int64_t)ms;
    }
    json_read_bool(r, "reachable", true, &m->reachable);
}

static void read_members(struct json_reader *r, struct api_status *s)
{
    const json_t *members = json_read_array(r, "members", true);
    size_t count = members ? json_array_size(members) : 0;
    if (count > RAFT_MEMBERS_MAX) {
        json_reader_fail(r, "members", "has more than %d elements", RAFT_MEMBERS_MAX);
        return;
    }
    for (; s->member_count < count; s->member_count++) {
        struct json_reader inner;
        if (!json_read_element(r, "members", members, s->member_count, &inner))
            return;
        read_member(&inner, &s->members[s->member_count]);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
}

static void read_status(struct json_reader *r, struct api_status *s)
{
    struct json_reader inner;
    uint64_t tolerance;
    if (!json_is_null(json_object_get(r->object, "cluster")))
        s->has_cluster = json_read_hex128(r, "cluster", false, &s->cluster);
    if (!json_is_null(json_object_get(r->object, "leader")))
        json_read_name(r, "leader", false, s->leader);
    json_read_u64(r, "term", false, &s->term);
    if (json_read_object(r, "index", false, &inner)) {
        json_read_u64(&inner, "commit", true, &s->commit);
        json_read_u64(&inner, "applied", true, &s->applied);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
    if (json_read_u64(r, "fault_tolerance", false, &tolerance)) {
        if (tolerance > RAFT_MEMBERS_MAX)
            json_reader_fail(r, "fault_tolerance", "must be at most %d", RAFT_MEMBERS_MAX);
        else
            s->fault_tolerance = (int)tolerance;
    }
    json_read_u64(r, "format", false, &s->format);
    json_read_zone(r, "preferred_zone", false, s->preferred_zone);
    read_members(r, s);
    json_read_u64(r, "configuration_index", false, &s->configuration_index);
    if (json_read_object(r, "change", false, &inner)) {
        s->change.kind = read_word(&inner, "kind", kinds);
        s->change.phase = read_word(&inner, "phase", phases);
        json_read_hex64(&inner, "id", false, &s->change.id);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
}

int api_status_decode(struct slice body, struct api_status *s, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_status found = {};
    struct json_reader r;
    json_reader_init(&r, root, err);
    read_status(&r, &found);
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *s = found;
    json_decref(root);
    return code;
}

static void read_node_parts(struct json_reader *r, struct api_node *n)
{
    struct json_reader inner;
    if (json_read_object(r, "index", true, &inner)) {
        json_read_u64(&inner, "last", true, &n->last);
        json_read_u64(&inner, "commit", true, &n->commit);
        json_read_u64(&inner, "applied", true, &n->applied);
        json_read_u64(&inner, "snapshot", true, &n->snapshot);
        json_read_u64(&inner, "first", true, &n->first);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
    if (json_read_object(r, "digest", true, &inner)) {
        json_read_u64(&inner, "index", true, &n->digest_index);
        json_read_hex128(&inner, "value", true, &n->digest);
        json_read_hex128(&inner, "sessions", true, &n->sessions_digest);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
    if (json_read_object(r, "setup", false, &inner)) {
        json_read_u64(&inner, "time_ms", true, &n->setup.time_ms);
        json_read_hex64(&inner, "trust", true, &n->setup.trust);
        json_read_bool(&inner, "replaces_etcd", true, &n->setup.replaces_etcd);
        json_read_bool(&inner, "bootstraps", true, &n->setup.bootstraps);
        json_read_bool(&inner, "insecure", true, &n->setup.insecure);
        json_read_bool(&inner, "expects_archive", true, &n->setup.expects_archive);
        json_read_bool(&inner, "archived", true, &n->setup.archived);
        json_read_bool(&inner, "scraped", true, &n->setup.scraped);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
    if (json_read_object(r, "storage", true, &inner)) {
        json_read_u64(&inner, "log_bytes", true, &n->log_bytes);
        json_read_u64(&inner, "kv_bytes", true, &n->kv_bytes);
        json_read_u64(&inner, "wal_bytes", true, &n->wal_bytes);
        json_read_u64(&inner, "disk_free", true, &n->disk_free);
        json_read_u64(&inner, "log_entries", true, &n->log_entries);
        json_read_u64(&inner, "keys", true, &n->keys);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
}

int api_node_decode(struct slice body, struct api_node *n, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_node found = {};
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_name(&r, "name", true, found.name);
    json_read_hex64(&r, "id", true, &found.id);
    found.state = read_word(&r, "state", states);
    if (!json_is_null(json_object_get(root, "leader")))
        json_read_name(&r, "leader", false, found.leader);
    json_read_u64(&r, "term", true, &found.term);
    json_read_bool(&r, "ready", true, &found.ready);
    json_read_bool(&r, "damaged", false, &found.damaged);
    json_read_bool(&r, "diverged", false, &found.diverged);
    json_read_bool(&r, "open_to_network", false, &found.open_to_network);
    json_read_u64(&r, "uptime_ms", true, &found.uptime_ms);
    json_read_u64(&r, "election_timeout_ms", false, &found.election_timeout_ms);
    read_node_parts(&r, &found);
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *n = found;
    json_decref(root);
    return code;
}
