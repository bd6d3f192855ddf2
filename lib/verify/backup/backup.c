/* Chooses the index of a backup, and downloads and verifies it; see backup.h. */
#include "lib/verify/backup/backup.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/client/log_read.h"
#include "lib/json/api_mirror.h"
#include "lib/json/api_shards.h"
#include "lib/verify/backup/backup_internal.h"

enum {
    CHOOSE_US = 60000000,   /* time limit for finding an index with enough digests */
    PATIENCE_US = 45000000, /* how long to wait for the last member that could send the backup */
    TURN_US = 10000000,     /* how long to wait if another member could send it */
    BUSY_US = 2000000,      /* the same for a busy member, which gets further turns */
    /* attempts with one member whose copy is released before it is fetched */
    TRIES = 5,
};

enum {
    TEST_READS = 3
}; /* reads, until the member that has served one also reports its commit index */

struct fetch {
    const struct backup_options *options;
    struct replicas_options how;
    struct backup_members members;
    struct backup_file file;
    bool file_failed; /* the error concerns the local file, so trying another member is pointless */
    struct queried_node *source;
    uint64_t patience_us, moved_us;
    bool waits; /* the user has been told of a busy member */
    raft_index index;
    uint64_t bytes;
    raft_index asked; /* the index of the copy that was requested; 0 if none */
    char state[16];   /* the status of that copy, as its member reports it */
    struct digest agreed;
    size_t same;
    kv_version acknowledged; /* the version that a leader has confirmed; 0 if none */
    raft_index committed;  /* a commit index from then on, which covers writes without a version */
    struct shard_map *map; /* the cluster's; of zeros unless it is a shard */
    struct client_scan
        test_read; /* a read that the cluster serves itself; its limit is 0 if none */
};

static void progress(const struct fetch *f, const char *what, uint64_t done, uint64_t bytes)
{
    if (f->options->progress)
        f->options->progress(f->options->self, what, done, bytes);
}

static bool stopped(const struct fetch *f)
{
    return f->options->stop && f->options->stop(f->options->self);
}

/* Returns the log index of a version. A member that lags may not know the present shift yet. */
static raft_index index_of(const struct replicas *r, kv_version version)
{
    uint64_t shift = 0;
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].shift > shift)
            shift = r->all[i].shift;
    return version > shift ? version - shift : 0;
}

/* Whether the backup lacks writes that a leader has confirmed as acknowledged. */
static bool is_behind(const struct fetch *f, const struct backup_facts *facts)
{
    return state_version_at(&facts->header, facts->index) < f->acknowledged ||
           (state_is_dense(&facts->header) && facts->index < f->committed);
}

/* The member that has just served a linearizable read has committed its read index. If it cannot be asked, no index
 * is known to suffice. */
static void ask_committed(struct fetch *f)
{
    struct replicas *r = &f->members.replicas;
    char server[LIMIT_NAME_BYTES + 1];
    memcpy(server, r->reply.node, sizeof(server));
    f->committed = UINT64_MAX;
    for (struct queried_node *x = r->all; x < r->all + r->count; x++)
        if (strcmp(x->node.name, server) == 0 && replicas_ask(r, x, 0) == 0)
            f->committed = x->node.commit;
}

/* Finds the lowest acceptable index with a linearizable read. The members' applied indexes may
 * lag behind acknowledged writes, but the version of such a read does not. */
static int ask_acknowledged(struct fetch *f, struct err *err)
{
    struct replicas *r = &f->members.replicas;
    f->committed = UINT64_MAX;
    for (int i = 0; i < TEST_READS && f->committed == UINT64_MAX; i++) {
        if (client_scan(r->client, &f->test_read, &r->reply, nullptr, err) != 0)
            return err_prefix(err, "no majority confirms which writes were acknowledged (use "
                                   "--without-majority to back up anyway)");
        f->acknowledged = r->reply.index;
        ask_committed(f);
    }
    for (size_t i = 0; f->map->revision > 0 && i < r->count; i++)
        (void)replicas_ask(r, &r->all[i], 0); /* a move may have raised the shift meanwhile */
    r->least = index_of(r, f->acknowledged);
    if (f->committed < UINT64_MAX && r->least < f->committed)
        r->least = f->committed;
    return 0;
}

/* Like ask_acknowledged, for --without-majority: the timeout is short, and failure is ignored. */
static void try_acknowledged(struct fetch *f)
{
    struct client_reply *reply = &f->members.replicas.reply;
    struct err ignored;
    if (!f->members.status.leader[0] ||
        client_scan(f->members.impatient, &f->test_read, reply, nullptr, &ignored) != 0)
        return;
    f->acknowledged = reply->index;
    ask_committed(f);
}

static int ask_mirror(struct fetch *f, struct api_mirror *mirror, struct err *err)
{
    struct replicas *r = &f->members.replicas;
    *mirror = (struct api_mirror){};
    int code = client_read(r->client, "/mirror", &r->reply, err);
    if (code == 0)
        code = api_mirror_decode(slice_of(r->reply.body.data, r->reply.body.len), mirror, err);
    return code == 0 && mirror->side.role == MIRROR_COPYING
               ? err_set(err, ERR_STANDBY, BACKUP_COPY_INCOMPLETE)
               : code;
}

/* Waits, for as long as the standby advances, until its lag is shorter than the wait. It then has every write that its primary
 * had acknowledged before. `mirror` is its latest report, in which it may also have become the primary. */
static int await_primary(struct fetch *f, struct api_mirror *mirror, struct err *err)
{
    const uint64_t began_us = clock_now_us();
    for (uint64_t advanced_us = began_us;;) {
        const uint64_t now_us = clock_now_us(), waited_ms = (now_us - began_us) / 1000;
        const kv_version version = mirror->side.version;
        if (ask_mirror(f, mirror, err) != 0)
            return err->code;
        if (mirror_owns(mirror->side.role) || (mirror->lag_known && mirror->lag_ms < waited_ms))
            return 0;
        if (mirror->side.version != version)
            advanced_us = now_us;
        if (mirror->broken || stopped(f) || waited_ms > f->options->wait_ms ||
            now_us - advanced_us > (uint64_t)f->options->timeout_ms * 1000)
            return err_set(err, ERR_TOO_STALE,
                           "this cluster is not the primary of its mirror, and may lack "
                           "acknowledged writes: %s. Back up the primary, or use "
                           "--without-majority to back up this cluster anyway",
                           mirror->problem[0] ? mirror->problem : "it has not caught up in time");
        progress(f, "waiting for the primary's latest writes", 0, 0);
        replicas_pause();
    }
}

/* Sets `role` to the cluster's role in a mirror, and with `wants_current` waits until a standby has
 * caught up. A cluster that does not own its keys serves no linearizable read, and the client would
 * take that read to the partner. The standby's own report takes the place of that read. */
static int ask_role(struct fetch *f, enum mirror_role *role, struct err *err)
{
    struct replicas *r = &f->members.replicas;
    *role = MIRROR_NONE;
    if (!f->members.mirrored)
        return 0;
    struct api_mirror *mirror = mem_zalloc(sizeof(*mirror));
    int code = ask_mirror(f, mirror, err);
    if (code == 0 && f->options->wants_current && !mirror_owns(mirror->side.role))
        code = await_primary(f, mirror, err);
    *role = mirror->side.role;
    if (code == 0 && f->options->wants_current && !mirror_owns(*role)) {
        f->acknowledged = mirror->side.version;
        for (struct queried_node *x = r->all; x < r->all + r->count; x++)
            if (replicas_ask(r, x, 0) == 0 && r->least < x->node.commit)
                r->least = x->node.commit;
    }
    mem_free(mirror);
    return code;
}

static int check_whole(const struct fetch *f, struct err *err)
{
    for (uint32_t i = 0; f->options->whole_store && i < f->map->row_count; i++)
        if (!shard_owns_row(f->map, &f->map->rows[i]))
            return err_set(err, ERR_CROSS_SHARD, "other shards own some of the keys");
    return 0;
}

/* Reads the map of shards, and chooses the range that the test read reads. Another shard would answer a
 * read of its keys with its own version, so the test read needs a range of this shard. */
static int ask_shards(struct fetch *f, struct err *err)
{
    struct replicas *r = &f->members.replicas;
    struct api_shards report;
    f->test_read = (struct client_scan){.limit = 1, .keys_only = true};
    int code = client_read(r->client, "/shards", &r->reply, err);
    if (code == 0)
        code = api_shards_decode(slice_of(r->reply.body.data, r->reply.body.len), &report, f->map,
                                 err);
    if (code != 0 || f->map->revision == 0) {
        f->map->row_count = 0;
        return code;
    }
    f->test_read.limit = 0;
    for (uint32_t i = 0; f->test_read.limit == 0 && i < f->map->row_count; i++) {
        const struct key_range range = shard_row_range(f->map, &f->map->rows[i]);
        f->test_read.limit = shard_owns_row(f->map, &f->map->rows[i]);
        f->test_read.start = range.low.len > 0 ? range.low : slice_of(nullptr, 0);
        f->test_read.end = range.high;
    }
    code = check_whole(f, err);
    if (code == 0 && f->options->wants_current && f->map->detached)
        return err_set(err, ERR_TOO_STALE,
                       "this shard is detached, so its keys may be out of date. Back up the shards "
                       "that serve, or use --without-majority to back up this cluster anyway");
    return code;
}

/* ---- the copy ---- */

static int state_member(void *fetch, const char *name, const char *text, struct err *)
{
    struct fetch *f = fetch;
    if (strcmp(name, "state") == 0)
        snprintf(f->state, sizeof(f->state), "%s", text);
    else if (strcmp(name, "bytes") == 0)
        return opt_parse_uint(text, &f->bytes);
    return 0;
}

/* Releases the copy. Otherwise its member would hold it for a while, and refuse to make another.
 * A lost request does no harm. */
static void give_back(struct fetch *f)
{
    char target[64];
    if (f->asked == 0)
        return;
    snprintf(target, sizeof(target), "/backup?index=%" PRIu64, f->asked);
    replicas_send(&f->members.replicas, f->source, REPLICAS_DELETE, target, nullptr);
    f->asked = 0;
}

/* Asks the source for the status of its copy at `index`. The first request starts the copy. */
static int ask_copy(void *fetch, uint64_t index, struct err *err)
{
    struct fetch *f = fetch;
    if (index == 0)
        return err_set(err, ERR_NO_LEADER,
                       "%s (%s) has applied nothing yet; to recover the data in its log, use "
                       "raftkv-check recover",
                       f->source->node.name, f->source->url);
    if (f->asked != index)
        give_back(f);
    struct client_reply *reply = &f->members.replicas.reply;
    char target[64];
    snprintf(target, sizeof(target), "/backup?index=%" PRIu64, index);
    int code = replicas_get(&f->members.replicas, f->source, target, err);
    if (code)
        return code;
    f->asked = index;
    progress(f, "choosing a log index", 0, 0);
    return json_flat_object(slice_of(reply->body.data, reply->body.len), state_member, f, err);
}

/* Whether a majority of the voters has the most common digest. With `alone`, the source's own
 * digest is enough. */
static bool is_agreed(void *fetch)
{
    struct fetch *f = fetch;
    const struct replicas *r = &f->members.replicas;
    const struct queried_node *agreed = replicas_agree(r, &f->same);
    f->agreed = agreed->digest;
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].has_digest && !backup_members_votes(&f->members, &r->all[i]) &&
            digest_equal(r->all[i].digest, f->agreed))
            f->same--;
    return f->same > f->members.voters / 2 || (f->options->alone && f->source->has_digest);
}

static int take_agreement(struct fetch *f, struct err *err)
{
    const struct replicas *r = &f->members.replicas;
    if (is_agreed(f))
        return 0;
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].silent)
            return err_set(err, ERR_UNREACHABLE,
                           "%s (%s) has stopped answering, and no majority confirms the state",
                           r->all[i].node.name, r->all[i].url);
    return err_set(err, ERR_CORRUPT,
                   "no majority agrees on the state at log index %" PRIu64
                   "; run raftkv-check replicas to see how the members differ",
                   f->index);
}

static int choose_index(struct fetch *f, struct err *err)
{
    struct replicas *r = &f->members.replicas;
    r->deadline_us = clock_now_us() + CHOOSE_US;
    r->why = (struct err){};
    for (size_t i = 0; i < r->count; i++)
        r->all[i].silent = false;
    f->index = replicas_digests(r);
    if (f->index == 0)
        return err_copy(err, r->why.code ? r->why.code : ERR_TIMEOUT, &r->why);
    return take_agreement(f, err);
}

/* Whether to retry: the error is transient, and time remains. */
static bool goes_on(const struct fetch *f, int code)
{
    bool passes = code == ERR_UNREACHABLE || code == ERR_TIMEOUT || code == ERR_OVERLOADED ||
                  code == ERR_SHUTTING_DOWN;
    if (code == ERR_OVERLOADED && f->options->wait_ms > 0 && f->asked == 0 &&
        clock_now_us() >= f->moved_us + BUSY_US)
        return false; /* it has not begun a copy, so fetch_in_rounds asks the others meanwhile */
    return passes && !stopped(f) && clock_now_us() < f->moved_us + f->patience_us;
}

static int await_copy(struct fetch *f, struct err *err)
{
    int code;
    f->moved_us = clock_now_us();
    while ((code = ask_copy(f, f->index, err)) == 0 ? strcmp(f->state, "ready") != 0
                                                    : goes_on(f, code)) {
        if (code == 0 && clock_now_us() > f->moved_us + f->patience_us)
            return err_set(err, ERR_TIMEOUT,
                           "%s (%s) did not have a backup at log index %" PRIu64 " ready in time",
                           f->source->node.name, f->source->url, f->index);
        replicas_pause();
    }
    return code;
}

/* Passes on the result of an operation on the local file. */
static int on_file(struct fetch *f, int code)
{
    f->file_failed = code != 0;
    return code;
}

static int fetch_piece(struct fetch *f, struct err *err)
{
    struct client_reply *reply = &f->members.replicas.reply;
    char target[96];
    snprintf(target, sizeof(target), "/backup?index=%" PRIu64 "&offset=%" PRIu64, f->index,
             f->file.written);
    int code = replicas_send(&f->members.replicas, f->source, REPLICAS_GET_BYTES, target, err);
    if (code)
        return code;
    if (reply->body.len == 0 || reply->body.len > f->bytes - f->file.written)
        return err_set(err, ERR_CORRUPT,
                       "%s: sent a piece of the backup with an invalid size, %zu bytes",
                       f->source->url, reply->body.len);
    f->moved_us = clock_now_us();
    return on_file(f, backup_file_write(&f->file, &reply->body, err));
}

static int fetch_copy(struct fetch *f, struct err *err)
{
    int code = on_file(f, backup_file_begin(&f->file, f->bytes, err));
    while (code == 0 && f->file.written < f->bytes) {
        progress(f, "fetching", f->file.written, f->bytes);
        while ((code = fetch_piece(f, err)) != 0 && goes_on(f, code))
            replicas_pause();
    }
    return code;
}

/* Reopens and verifies the file, and compares it with the expected cluster, index and digest. */
static int prove(struct fetch *f, struct backup_facts *facts, struct err *err)
{
    char ours[HEX128_BYTES], theirs[HEX128_BYTES];
    progress(f, f->options->expands ? "verifying and converting" : "verifying", f->bytes, f->bytes);
    int code = backup_file_sync(&f->file, err);
    if (code == 0)
        code = f->options->expands ? backup_file_expand(&f->file, facts, err)
                                   : backup_prove(f->file.path, facts, err);
    if (code == 0 && facts->sqlite_copy) /* a member always sends valid checksums */
        code = err_set(err, ERR_CORRUPT, "its first page is damaged");
    f->file_failed = code != 0 && code != ERR_CORRUPT;
    if (code == ERR_CORRUPT)
        err_prefix(err, "the backup sent by %s (%s) is invalid", f->source->node.name,
                   f->source->url);
    if (code)
        return code;
    if (!digest_equal(facts->cluster_id, f->members.status.cluster) || facts->index != f->index)
        return err_set(err, ERR_CORRUPT,
                       "%s sent the wrong backup: it is of cluster %s at log index %" PRIu64,
                       f->source->url, hex128(facts->cluster_id, theirs), facts->index);
    if (!digest_equal(facts->digest, f->agreed))
        return err_set(err, ERR_CORRUPT,
                       "the state of %s (%s) at log index %" PRIu64
                       " differs from that of the majority: digest %s, expected %s",
                       f->source->node.name, f->source->url, f->index,
                       hex128(facts->digest, theirs), hex128(f->agreed, ours));
    if (!f->options->alone && is_behind(f, facts))
        return err_set(err, ERR_CONFLICT,
                       "the backup at log index %" PRIu64 " lacks version %" PRIu64
                       ", which was acknowledged before it began",
                       f->index, f->acknowledged);
    if (!f->options->whole_store || facts->header.shard_revision == 0)
        return 0;
    code = on_file(f, backup_read_shards(f->file.path, f->map, err));
    return code ? code : check_whole(f, err);
}

/* ---- the whole backup ---- */

static int try_source(struct fetch *f, struct backup_facts *facts, struct err *err)
{
    f->file_failed = false;
    int code = choose_index(f, err);
    if (code == 0)
        code = await_copy(f, err);
    if (code == 0)
        code = fetch_copy(f, err);
    give_back(f);
    return code ? code : prove(f, facts, err);
}

/* These errors mean that the member has released the copy or had passed its index, so another
 * attempt may succeed. */
static bool is_worth_another(int code)
{
    return code == ERR_NOT_FOUND || code == ERR_CONFLICT;
}

static bool has_state(const struct queried_node *x)
{
    return x->node.applied > 0;
}

/* Moves members without a state to the end, and otherwise keeps the order of the endpoints. A
 * member that still waits for its first snapshot has nothing to send, and its error would hide
 * why the others failed. */
static void put_stateless_last(struct replicas *r)
{
    for (size_t i = 1; i < r->count; i++) {
        for (size_t k = i; k > 0 && has_state(&r->all[k]) && !has_state(&r->all[k - 1]); k--) {
            const struct queried_node x = r->all[k];
            r->all[k] = r->all[k - 1];
            r->all[k - 1] = x;
        }
    }
}

/* Whether no later member in the list has reported a state that it could send. */
static bool is_last_source(const struct replicas *r, size_t at)
{
    while (++at < r->count)
        if (has_state(&r->all[at]))
            return false;
    return true;
}

static int fetch_from(struct fetch *f, size_t at, struct backup_facts *facts, struct err *err)
{
    int code;
    bool last = is_last_source(&f->members.replicas, at);
    f->moved_us = clock_now_us();
    f->patience_us = last ? PATIENCE_US : TURN_US;
    f->source = &f->members.replicas.all[at];
    for (unsigned gone = 0;;) {
        code = try_source(f, facts, err);
        bool waits = (code == ERR_OVERLOADED || last) && goes_on(f, code);
        if (!waits && (!is_worth_another(code) || ++gone >= TRIES))
            return code;
        replicas_pause();
    }
}

/* Tries each member once. `busy` gets the refusal of the last one that was too busy, or keeps its code 0. */
static int fetch_round(struct fetch *f, struct backup_facts *facts, struct err *busy,
                       struct err *err)
{
    for (size_t at = 0;; at++) {
        const int code = fetch_from(f, at, facts, err);
        if (code == 0 || code == ERR_CROSS_SHARD || f->file_failed || stopped(f)) {
            busy->code = 0;
            return code;
        }
        if (code == ERR_OVERLOADED)
            err_copy(busy, code, err);
        if (is_last_source(&f->members.replicas, at))
            return code;
        if (!f->waits)
            f->options->note(f->options->self, err);
    }
}

/* Tries the members in rounds, for as long as one is busy and --wait allows. A member that sends a
 * snapshot may be busy for hours, and is worth waiting for whatever is wrong with the others. */
static int fetch_in_rounds(struct fetch *f, struct backup_facts *facts, struct err *err)
{
    const uint64_t until_us = clock_now_us() + f->options->wait_ms * 1000;
    for (;;) {
        struct err busy = {};
        const int code = fetch_round(f, facts, &busy, err);
        if (busy.code == 0 || f->options->wait_ms == 0)
            return code;
        if (clock_now_us() >= until_us) {
            err_prefix(&busy, "no member could send the backup within the time of --wait");
            return err_copy(err, busy.code, &busy);
        }
        err_prefix(&busy, "waiting until a member can send the backup");
        if (!f->waits)
            f->options->note(f->options->self, &busy);
        f->waits = true;
        progress(f, "waiting for a busy member", 0, 0);
    }
}

static int fetch_from_any(struct fetch *f, struct backup_facts *facts, struct err *err)
{
    enum mirror_role role;
    put_stateless_last(&f->members.replicas);
    int code = ask_role(f, &role, err);
    code = code ? code : ask_shards(f, err);
    const bool owns = mirror_owns(role) && f->test_read.limit > 0;
    if (code == 0 && owns && !f->options->alone)
        code = ask_acknowledged(f, err);
    if (code)
        return code;
    if (owns && f->options->alone)
        try_acknowledged(f);
    code = fetch_in_rounds(f, facts, err);
    return code == ERR_NOT_FOUND ? ERR_UNREACHABLE : code;
}

/* Records the terms of the log in the backup. Only a leader has the terms. The backup is valid
 * without them, but then replaces none that has them. */
static void record_terms(struct fetch *f, const struct backup_facts *facts)
{
    struct replicas *r = &f->members.replicas;
    struct log_page end;
    if (client_log_read(r->client, &(struct log_query){}, &r->reply, &end, &r->why) == 0)
        backup_record_terms(f->file.path, facts, end.terms);
}

int backup_fetch(const struct backup_options *options, struct backup_result *out, struct err *err)
{
    struct fetch *f = mem_zalloc(sizeof(*f));
    f->map = shard_map_new();
    f->options = f->members.options = options;
    f->how = (struct replicas_options){.stop = options->stop, .argument = options->self};
    f->members.replicas.options = &f->how;
    f->members.replicas.suffice = is_agreed;
    f->members.replicas.chosen = ask_copy;
    f->members.replicas.self = f;
    f->members.replicas.wants_members = true;
    int code = backup_file_open(&f->file, options, err);
    if (code == 0)
        code = backup_members_find(&f->members, err);
    if (code == 0)
        code = fetch_from_any(f, &out->facts, err);
    if (code == 0 && options->records_terms && f->members.status.leader[0] && f->file.stream < 0)
        record_terms(f, &out->facts);
    if (code == 0)
        code = backup_file_finish(&f->file, &out->facts, err);
    if (code == 0) {
        out->path = mem_strdup(options->is_directory ? f->file.final : options->path);
        out->confirmed = f->acknowledged > 0 && !is_behind(f, &out->facts);
        out->same = f->same;
        out->voters = f->members.voters;
        snprintf(out->from, sizeof(out->from), "%s", f->source->node.name);
    }
    backup_file_close(&f->file);
    backup_members_release(&f->members);
    mem_free(f->map);
    mem_free(f);
    return code;
}
