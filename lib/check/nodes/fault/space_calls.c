/*
 * What the client and the operator of the layout `space` do, and what they must get. The client uses etcd's gateway.
 * So does the operator of raftkv-etcd, as etcdctl would; that of raftkv-node also uses raftkv-ctl.
 *
 * The data has the keys "fill/000000" and so on. A write that has timed out may be applied at any later time, so each
 * one requires the key "fill", which the operator deletes first.
 */
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/base/program.h"
#include "lib/check/nodes/fault/space_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum {
    RETRY_US = 500000,
    REFUSALS_MAX = 6, /* of one write, after which the store counts as full */
    BATCH_KEYS = 125,
    BATCH_BYTES = 200000,
    BATCHES_MAX = 1024,
    HISTORY_MARGIN_S = 10,
    /* A file that has been defragmented may take this much for each key and in all, besides the values. */
    KEY_OVERHEAD_BYTES = 100,
    FILE_OVERHEAD_BYTES = 512 << 10,
    FILE_PERCENT = 125,
};

static struct stream stream;
static struct prng chance;
static const char *complaint = ""; /* the last error */

static struct {
    uint64_t sent_at, revision;
} batches[BATCHES_MAX];
static unsigned batch_count;
static unsigned keys_least,
    keys_most;              /* that exist; a refused batch may have been applied before */
static uint64_t deleted_at; /* the revision of the last delete */
static unsigned probes;

/* ---- calls ---- */

static bool complains_of(const char *words)
{
    return strstr(complaint, words) != nullptr;
}

static const char *credentials(void)
{
    return "{\"name\":\"root\",\"password\":\"secret\"}";
}

/* Returns the reply, or NULL if the call has failed. */
static json_t *attempt(const struct node *n, const char *path, const char *body)
{
    json_t *reply = gateway_post(&stream, n, text("/v3/%s", path), body);
    bool failed = !reply || stream.status != 200 || has(reply, "error");
    if (failed)
        complaint =
            reply ? text("%s answers '%s'", n->host->name,
                         string_of(has(reply, "message") ? reply : json_object_get(reply, "error"),
                                   "message"))
                  : text("%s does not answer", n->host->name);
    if (tells_detail(ALL_KEYS))
        tell("client", "%s %.100s at %s: %s", path, body, n->host->name,
             failed ? complaint : json_shown(reply));
    return failed ? nullptr : reply;
}

static void tell_files(const struct node *n)
{
    const char *files = "";
    struct stat st;
    glob_t found = {};
    glob(text("%s/*", node_directory(n)), 0, nullptr, &found);
    for (size_t i = 0; i < found.gl_pathc; i++)
        if (stat(found.gl_pathv[i], &st) == 0)
            files = text("%s, %s %ld", files, strchr(found.gl_pathv[i], '/') + 1,
                         (long)st.st_size >> 10);
    globfree(&found);
    if (os_now() < n->host->full_until)
        tell(n->host->name, "KiB: free %" PRIu64 "%s",
             (n->host->disk_bytes - os_disk_used(n->host)) >> 10, files);
}

void space_pause(uint64_t began, const char *what)
{
    if (os_now() > patience_from(began)) {
        EACH_NODE(n)
            tell_files(n);
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s keeps failing after the last fault: %s", what,
                 complaint);
    }
    os_sleep(RETRY_US);
    if (complains_of("invalid auth token"))
        space_log_in();
}

/* Tries any node if `n` is NULL. An error with the words `done`, unless that is NULL, also ends the attempts. */
static json_t *insist(const struct node *n, const char *path, const char *body, const char *done)
{
    for (uint64_t began = os_now();; space_pause(began, path)) {
        json_t *reply = attempt(n ? n : node_among(&chance, nullptr), path, body);
        if (reply || (done && complains_of(done)))
            return reply;
    }
}

static uint64_t revision_of(const json_t *reply)
{
    return gateway_integer(json_object_get(reply, "header"), "revision");
}

/* These make a request for a key, and for all keys of the data. The arguments that follow are its other fields. */
#define KEY_REQUEST(key, ...) JSON_SHORT("key", gateway_encoded(key) __VA_OPT__(, ) __VA_ARGS__)
#define DATA_REQUEST(...)                                                                          \
    KEY_REQUEST("fill/", "range_end", gateway_encoded("fill0") __VA_OPT__(, ) __VA_ARGS__)

static const char *data_key(unsigned number)
{
    return gateway_encoded(text("fill/%06u", number));
}

/* ---- the start ---- */

static void enable_users(void)
{
    insist(nullptr, "auth/user/add", credentials(), "already exists");
    insist(nullptr, "auth/user/grant", "{\"user\":\"root\",\"role\":\"root\"}", nullptr);
    insist(nullptr, "auth/enable", "{}", "user name is empty");
    write_secret("password", "secret");
    ctl_add_options("--user root --password-file password");
    space_log_in();
}

/* The data goes to the first shard, which also has the users, or to the second. */
static void connect_clusters(void)
{
    struct cluster *first = &world.clusters[0], *second = &world.clusters[1];
    const char *command = world.plan.mirrors   ? "mirror start"
                          : one_in(&chance, 2) ? "shard move --force --start=e"
                                               : "shard move --force --start=g";
    ctl_insist(0, cluster_urls(second), "health");
    if (world.plan.format < STATE_FORMAT_7) /* only then can it join another cluster */
        ctl_insist(0, cluster_urls(second), "upgrade");
    ctl_insist(0, cluster_urls(first), "%s --to %s", command, cluster_urls(second));
    second->in_store = !world.plan.mirrors;
}

void space_set_up(void)
{
    chance = random_stream("space calls", 0);
    if (world.plan.clusters > 1)
        ctl_insist(0, store_urls(), "health");
    if (world.plan.auth)
        enable_users();
    if (world.plan.clusters > 1)
        connect_clusters();
    insist(nullptr, "kv/put", KEY_REQUEST("fill"), nullptr);
    space_write_probe();
}

/* ---- writes ---- */

static unsigned batch_keys(void)
{
    unsigned keys = BATCH_BYTES / world.plan.value_bytes;
    return keys < BATCH_KEYS ? keys : BATCH_KEYS;
}

static const char *stored_value(void)
{
    static const char *value;
    return value = value ? value : gateway_encoded(text("%*s", (int)world.plan.value_bytes, "v"));
}

static bool write_batch(bool may_be_refused)
{
    unsigned first = batch_count * batch_keys(), refusals = 0;
    uint64_t began = os_now();
    const json_t *reply;
    struct buf body = {.max = BUFFER_BYTES};
    struct json_writer *w = JSON_TO(&body);
    json_begin(w, "compare",
               JSON_ARRAY_OF(JSON_OBJECT_OF("key", gateway_encoded("fill"), "result", "GREATER",
                                            "target", "VERSION")),
               "success", JSON_OPEN_ARRAY);
    for (unsigned i = first; i < first + batch_keys(); i++)
        json_write_object(w, "request_put",
                          JSON_OBJECT_OF("key", data_key(i), "value", stored_value()));
    json_finish(w);
    keys_most = first + batch_keys();
    while (!(reply = attempt(node_among(&chance, nullptr), "kv/txn", (const char *)body.data)) &&
           !(may_be_refused && complains_of("space exceeded") && ++refusals == REFUSALS_MAX))
        space_pause(began, "a write");
    buf_release(&body);
    if (!reply)
        return false;
    ASSERT(batch_count < BATCHES_MAX);
    keys_least = keys_most;
    batches[batch_count].sent_at = began;
    batches[batch_count++].revision = revision_of(reply);
    return true;
}

bool space_write(uint64_t bytes, uint64_t duration, bool may_be_refused)
{
    uint64_t count = bytes / ((uint64_t)batch_keys() * world.plan.value_bytes) + 1,
             began = os_now();
    for (uint64_t i = 0; i < count; i++) {
        os_sleep_until(began + i * duration / count);
        if (!write_batch(may_be_refused))
            return false;
    }
    return true;
}

void space_write_probe(void)
{
    insist(nullptr, "kv/put", KEY_REQUEST(text("flag%u", ++probes)), nullptr);
}

/* ---- reads ---- */

bool space_has_probe(const struct node *n)
{
    complaint = text("%s lacks the last write", n->host->name);
    return has(attempt(n, "kv/range", KEY_REQUEST(text("flag%u", probes), "serializable", true)),
               "kvs");
}

void space_log_in(void)
{
    if (!world.plan.auth)
        return;
    admin_authorization = nullptr;
    admin_authorization =
        string_of(insist(nullptr, "auth/authenticate", credentials(), nullptr), "token");
}

void space_read(void)
{
    const json_t *reply = insist(nullptr, "kv/range", DATA_REQUEST("limit", 1U), nullptr);
    const json_t *first = json_array_get(json_object_get(reply, "kvs"), 0);
    uint64_t count = gateway_integer(reply, "count");
    if (count < keys_least || count > keys_most ||
        (count > 0 && strcmp(string_of(first, "value"), stored_value()) != 0))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "the store should have %u to %u keys, but has %s", keys_least, keys_most,
                 json_shown(reply));
    if (!world.plan.etcd)
        ctl_insist(0, store_urls(), "get flag1");
}

static bool is_in_history(unsigned batch, uint64_t margin_s)
{
    return world.plan.etcd ||
           os_now() + margin_s * OS_S < batches[batch].sent_at + SPACE_HISTORY_S * OS_S;
}

bool space_read_history(void)
{
    unsigned i = 0;
    while (i < batch_count && !is_in_history(i, HISTORY_MARGIN_S))
        i++;
    if (i == batch_count)
        return false;
    if (insist(nullptr, "kv/range", KEY_REQUEST("fill", "revision", batches[i].revision - 1),
               "has been compacted"))
        return true;
    if (is_in_history(i, HISTORY_MARGIN_S / 2) && !majority_lacked_space())
        violated(PROMISE_WATCHES, ALL_KEYS,
                 "a majority has space, but the history of %" PRIu64 " s ago is gone: %s",
                 (os_now() - batches[i].sent_at) / OS_S, complaint);
    return false;
}

void space_back_up(void)
{
    static unsigned backups;
    if (!world.plan.etcd) {
        ctl_insist(0, store_urls(), "backup --keep 1 backups-%u", ++backups);
        return;
    }
    insist(nullptr, "maintenance/snapshot", "{}", nullptr);
    if (stream.body.len < (uint64_t)keys_least * world.plan.value_bytes)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "a snapshot of %u keys has only %zu bytes", keys_least,
                 stream.body.len);
}

/* ---- the way out ---- */

static void stop_writes(void)
{
    insist(nullptr, "kv/deleterange", KEY_REQUEST("fill"), nullptr);
}

void space_delete_nothing(void)
{
    insist(nullptr, "kv/deleterange", KEY_REQUEST("flag0"), nullptr);
}

void space_delete_some(void)
{
    unsigned written = keys_most, acknowledged = keys_least;
    stop_writes();
    for (unsigned i = 0; i < written;) {
        struct buf body = {.max = BUFFER_BYTES};
        struct json_writer *w = JSON_TO(&body);
        json_begin(w, "success", JSON_OPEN_ARRAY);
        for (unsigned count = 0; i < written && count++ < BATCH_KEYS; i += i % 5 == 0 ? 1 : 4) {
            json_write_object(w, "request_delete_range", JSON_OBJECT_OF("key", data_key(i)));
            keys_least -= i < acknowledged;
            keys_most--;
        }
        json_finish(w);
        deleted_at = revision_of(insist(nullptr, "kv/txn", (const char *)body.data, nullptr));
        buf_release(&body);
    }
}

bool space_keys_fill_quota(void)
{
    return (uint64_t)keys_most * world.plan.value_bytes > world.plan.quota_bytes / 10 * 9;
}

static void delete_in_parts(void)
{
    reach("space: a delete that does not fit succeeds in parts");
    for (unsigned i = 0; i <= batch_count * batch_keys() + BATCH_KEYS; i += BATCH_KEYS)
        insist(nullptr, "kv/deleterange",
               JSON_SHORT("key", data_key(i), "range_end", data_key(i + BATCH_KEYS)), nullptr);
}

void space_delete_all(bool may_not_fit)
{
    stop_writes();
    if (!world.plan.etcd && one_in(&chance, 2))
        ctl_insist(0, store_urls(), "delete --prefix fill/");
    else if (!insist(nullptr, "kv/deleterange", DATA_REQUEST(),
                     may_not_fit ? "space exceeded" : nullptr))
        delete_in_parts();
    keys_least = keys_most = 0;
    deleted_at = revision_of(insist(nullptr, "kv/range", DATA_REQUEST("limit", 1U), nullptr));
}

void space_compact(void)
{
    insist(nullptr, "kv/compaction", JSON_SHORT("revision", deleted_at, "physical", true),
           "has been compacted");
}

void space_disarm(void)
{
    const json_t *list = insist(nullptr, "maintenance/alarm", "{}", nullptr);
    EACH_IN(alarm, list, "alarms")
        attempt(node_among(&chance, nullptr), "maintenance/alarm",
                JSON_SHORT("action", "DEACTIVATE", "memberID", string_of(alarm, "memberID"),
                           "alarm", "NOSPACE"));
}

/* ---- Defragment ---- */

static uint64_t state_file_bytes(const struct node *n)
{
    uint64_t bytes = 0;
    struct stat st;
    glob_t found = {};
    glob(text("%s/kv.*.db", node_directory(n)), 0, nullptr, &found);
    for (size_t i = 0; i < found.gl_pathc; i++)
        bytes += stat(found.gl_pathv[i], &st) == 0 ? (uint64_t)st.st_size : 0;
    globfree(&found);
    return bytes;
}

/* Only then can the member give up the deleted values. The oldest revision that raftkv-node shows still has its
 * events, whereas a compaction of raftkv-etcd removes them. */
static bool has_forgotten_deletes(const struct node *n)
{
    uint64_t revision = world.plan.etcd ? deleted_at - 1 : deleted_at;
    if (!attempt(n, "kv/range", KEY_REQUEST("fill", "serializable", true, "revision", revision)))
        return complains_of("has been compacted");
    complaint = text("%s still has the deleted keys in its history", n->host->name);
    return false;
}

static bool defragment(const struct node *n)
{
    unsigned starts = n->starts;
    if (!has_forgotten_deletes(n) || !attempt(n, "maintenance/defragment", "{}") ||
        n->starts != starts)
        return false;
    uint64_t data = (uint64_t)keys_most * (world.plan.value_bytes + KEY_OVERHEAD_BYTES);
    if (state_file_bytes(n) > data * FILE_PERCENT / 100 + FILE_OVERHEAD_BYTES)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "Defragment has succeeded, but %s keeps %" PRIu64 " KiB of data in %" PRIu64
                 " KiB",
                 n->host->name, data >> 10, state_file_bytes(n) >> 10);
    reach(keys_most > 0 ? "space: Defragment packs the remaining keys"
                        : "space: Defragment empties a file");
    return true;
}

void space_try_defragment(const struct node *n)
{
    defragment(n);
}

void space_defragment(const struct node *n)
{
    for (uint64_t began = os_now();
         !defragment(n) && !complains_of("writes depend on the free pages");)
        space_pause(began, "Defragment");
}
