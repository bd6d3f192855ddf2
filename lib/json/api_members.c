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

static void put_members(struct json_writer *w, const struct api_status *s)
{
    json_fields(w, "members", JSON_OPEN_ARRAY);
    for (const struct api_member *m = s->members; m < s->members + s->member_count; m++)
        json_write_object(
            w, "name", m->name, "id", json_hex64(m->id), "url", m->url, "peer_url",
            JSON_IF(m->peer_url[0], m->peer_url), "zone", JSON_IF(m->zone[0], m->zone), "role",
            m->role, "state", m->state, "match", m->match, "last_contact_ms",
            JSON_OR_NULL(m->last_contact_ms >= 0, m->last_contact_ms), "reachable", m->reachable);
    json_end(w);
}

static void put_change(struct json_writer *w, const struct api_change *c)
{
    json_fields(w, "change",
                JSON_OR_NULL(c->kind, JSON_OBJECT_OF("kind", c->kind, "phase", c->phase, "id",
                                                     JSON_IF(c->id, json_hex64(c->id)))));
}

int api_status_encode(const struct api_status *s, struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "cluster", JSON_OR_NULL(s->has_cluster, s->cluster), "leader",
               JSON_OR_NULL(s->leader[0], s->leader), "term", s->term, "index",
               JSON_OBJECT_OF("commit", s->commit, "applied", s->applied), "fault_tolerance",
               s->fault_tolerance > 0 ? (uint64_t)s->fault_tolerance : 0, "format",
               JSON_IF_NONZERO(s->format), "preferred_zone",
               JSON_IF(s->preferred_zone[0], s->preferred_zone));
    put_members(w, s);
    put_change(w, &s->change);
    return json_end(w);
}

int api_members_encode(const struct api_status *s, struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    json_write(w, JSON_OPEN_OBJECT);
    put_members(w, s);
    json_fields(w, "configuration_index", s->configuration_index);
    put_change(w, &s->change);
    return json_end(w);
}

int api_node_encode(const struct api_node *n, struct buf *out)
{
    const struct api_setup *s = &n->setup;
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "name", n->name, "id", json_hex64(n->id), "version", n->version, "state",
               n->state, "leader", JSON_OR_NULL(n->leader[0], n->leader), "term", n->term, "ready",
               n->ready, "damaged", JSON_IF_TRUE(n->damaged), "diverged", JSON_IF_TRUE(n->diverged),
               "open_to_network", n->open_to_network, "uptime_ms", n->uptime_ms,
               "election_timeout_ms", JSON_IF_NONZERO(n->election_timeout_ms));
    json_fields(w, "index",
                JSON_OBJECT_OF("last", n->last, "commit", n->commit, "applied", n->applied,
                               "snapshot", n->snapshot, "first", n->first));
    json_fields(w, "digest",
                JSON_OBJECT_OF("index", n->digest_index, "value", n->digest, "sessions",
                               n->sessions_digest));
    json_fields(w, "storage",
                JSON_OBJECT_OF("log_bytes", n->log_bytes, "kv_bytes", n->kv_bytes, "wal_bytes",
                               n->wal_bytes, "disk_free", n->disk_free, "log_entries",
                               n->log_entries, "keys", n->keys));
    if (s->time_ms > 0)
        json_fields(w, "setup",
                    JSON_OBJECT_OF("time_ms", s->time_ms, "trust", json_hex64(s->trust),
                                   "replaces_etcd", s->replaces_etcd, "bootstraps", s->bootstraps,
                                   "insecure", s->insecure, "expects_archive", s->expects_archive,
                                   "archived", s->archived, "scraped", s->scraped));
    return json_end(w);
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
