/*
 * Does to one raft.db what the disk thread does, in any order, and compares it with a model. No client could notice that
 * compacted rows or segments stay, that a WAL keeps growing, or that the sizes which a node starts with are wrong.
 */
#include <string.h>
#include <unistd.h>

#include "lib/base/durable_file.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/base/program.h"
#include "lib/base/tuning.h"
#include "lib/check/nodes/offline/offline_internal.h"

enum {
    STEPS = 40,
    APPEND_MAX = 12,
    SLICES_MAX = 1000,
    PAGE = 4096,
    SPARE_SEGMENT_BYTES = 48 << 10
};

struct log_file {
    struct prng *p;
    struct data_dir *dir;
    struct log_store *store;
    struct membership members;
    struct raft_hard_state hard;
    struct entry *entries[STEPS * (APPEND_MAX + 3) + 1]; /* by index */
    raft_index base, last;
    raft_term base_term;
    uint64_t generation, entry_bytes, segment_bytes;
    bool has_space; /* space is never scarce, so spares are kept */
};

/* ---- writing ---- */

static struct entry *draw_entry(struct log_file *f)
{
    struct buf bytes = {.max = BUFFER_BYTES};
    struct entry *e;
    if (one_in(f->p, 10)) {
        membership_encode(&f->members, &bytes);
        e = entry_new(RAFT_CONFIGURATION, bytes.data, bytes.len);
        buf_release(&bytes);
        return e;
    }
    uint8_t value[20000];
    const struct command put = {.op = COMMAND_PUT,
                                .key = slice_str("key"),
                                .value = slice_of(value, prng_below(f->p, f->entry_bytes))};
    prng_fill(f->p, value, put.value.len);
    if (one_in(f->p, 3))
        memset(value, ' ', put.value.len / 2);
    e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(&put));
    command_encode(&put, e->data);
    entry_seal(e);
    return one_in(f->p, 4) ? e : command_compress(e);
}

static void draw_hard_state(struct log_file *f, struct log_write *w)
{
    f->hard.term++;
    f->hard.vote = prng_below(f->p, 3);
    f->hard.lost_term = one_in(f->p, 3) ? f->hard.term : 0;
    f->hard.lost_index = f->hard.lost_term ? f->last + 5 : 0;
    w->hard_state = true;
    w->hard = f->hard;
    if (f->last > f->base && one_in(f->p, 2)) {
        w->truncate_from = between(f->p, f->base + 1, f->last);
        f->last = w->truncate_from - 1;
    }
}

static void append(struct log_file *f)
{
    struct log_write w = {};
    struct log_store_stats stats;
    const bool scarce = one_in(f->p, 3) && !f->has_space;
    if (f->hard.term == 0 || one_in(f->p, 4))
        draw_hard_state(f, &w);
    w.entries = &f->entries[f->last + 1];
    w.entry_count = prng_below(f->p, APPEND_MAX + 1);
    for (size_t i = 0; i < w.entry_count; i++) {
        f->entries[++f->last] = draw_entry(f);
        entry_place(f->entries[f->last], f->last, f->hard.term);
    }
    MUST(log_store_write(f->store, &w, 1, &offline_err));
    MUST(log_store_tidy(f->store, f->segment_bytes, scarce, &offline_err));
    log_store_stats(f->store, &stats);
    REQUIRE(stats.first == f->base + 1 && stats.last == f->last, "raft.db shows wrong indexes");
    const uint64_t wal_bytes = stats.wal_pages * stats.page_bytes;
    REQUIRE(wal_bytes <= f->segment_bytes &&
                (wal_bytes <= (uint64_t)tuning_default.log_checkpoint_frames * PAGE || !scarce),
            "the WAL of raft.db keeps %" PRIu64 " pages", stats.wal_pages);
}

static void compact(struct log_file *f)
{
    if (f->last == f->base)
        return;
    f->base = between(f->p, f->base + 1, f->last);
    f->base_term = f->entries[f->base]->term;
    for (int again = 0; again < 2; again++)
        MUST(log_store_compact(f->store, f->base, f->base_term, &f->members, &offline_err));
}

static void install(struct log_file *f)
{
    const raft_index index = between(f->p, f->base + 1, f->last + 3);
    const bool keeps = index <= f->last && one_in(f->p, 2);
    bool kept;
    if (!keeps)
        f->hard = (struct raft_hard_state){.term = f->hard.term + 1,
                                           .lost_term = f->hard.lost_term,
                                           .lost_index = f->hard.lost_index};
    f->base_term = keeps ? f->entries[index]->term : f->hard.term;
    f->base = index;
    f->last = keeps ? f->last : index;
    MUST(log_store_install(f->store, ++f->generation, index, f->base_term, &f->members, &kept,
                           &offline_err));
    REQUIRE(kept == keeps, "a snapshot is wrong about the tail of the log");
}

static void idle(struct log_file *f)
{
    struct log_store_stats stats;
    for (int i = 0; log_store_compacting(f->store) || log_store_has_space(f->store); i++) {
        if (i == SLICES_MAX)
            violated(PROMISE_PROGRESS, ALL_KEYS, "the compaction of raft.db does not end");
        if (log_store_compacting(f->store))
            MUST(log_store_compact_slice(f->store, &offline_err));
        else
            MUST(log_store_give_space(f->store, &offline_err));
    }
    log_store_stats(f->store, &stats);
    REQUIRE(stats.oldest_end == 0 || stats.oldest_end > f->base, "a compacted segment remains");
}

/* ---- reading ---- */

static void read_some(struct log_file *f)
{
    const raft_index first = between(f->p, f->base, f->last + 1);
    const raft_index last = first + prng_below(f->p, 30);
    const uint64_t bytes_max = ONE_OF(f->p, 1, 1000, 100000);
    struct entry **found;
    size_t count = 0;
    uint64_t bytes = 0;
    int code = log_store_read(f->store, log_range(first, last, bytes_max), &found, &count, nullptr);
    REQUIRE(code == (first <= f->base  ? ERR_NOT_FOUND
                     : first > f->last ? ERR_AGAIN
                                       : 0),
            "a read of entry %" PRIu64 " from raft.db has the result %d", first, code);
    for (raft_index at = first; code == 0 && at <= last && at <= f->last; at++) {
        bytes += f->entries[at]->size;
        if (at > first && bytes > bytes_max)
            break;
        REQUIRE(count-- > 0 && found[at - first]->crc == f->entries[at]->crc,
                "a read from raft.db lacks entry %" PRIu64, at);
    }
    REQUIRE(count == 0, "a read from raft.db exceeds its limits");
}

static void check_start(const struct log_file *f, const struct log_store_state *s)
{
    uint32_t runs = 0, memberships = 0, marks = 0;
    uint64_t bytes = 0;
    REQUIRE(s->snapshot_index == f->base && s->snapshot_term == f->base_term &&
                s->last_index == f->last && s->kv_generation == f->generation &&
                s->hard.term == f->hard.term && s->hard.vote == f->hard.vote &&
                s->hard.lost_term == f->hard.lost_term && s->hard.lost_index == f->hard.lost_index,
            "raft.db starts with wrong metadata");
    for (raft_index at = f->base + 1; at <= f->last; at++) {
        const struct entry *e = f->entries[at];
        bytes += e->size;
        if (at == f->base + 1 || e->term != f->entries[at - 1]->term)
            REQUIRE(runs < s->run_count && s->runs[runs].first == at &&
                        s->runs[runs++].term == e->term,
                    "raft.db starts with a wrong term of entry %" PRIu64, at);
        if (e->kind == RAFT_CONFIGURATION)
            REQUIRE(memberships < s->membership_count &&
                        s->memberships[memberships++].configuration.index == at,
                    "raft.db starts without the membership of entry %" PRIu64, at);
        while (marks < s->mark_count && s->marks[marks].index < at)
            marks++;
        REQUIRE(marks < s->mark_count &&
                    (s->marks[marks].index > at || s->marks[marks].bytes == bytes),
                "raft.db starts with a wrong size of its log at entry %" PRIu64, at);
    }
    REQUIRE(runs == s->run_count && memberships == s->membership_count,
            "raft.db starts with terms or memberships of entries that it does not have");
}

static void start(struct log_file *f, bool is_new)
{
    struct log_store_state *state = mem_alloc(sizeof(*state));
    MUST(log_store_open(f->dir, "only", &f->store, state, &offline_err));
    REQUIRE(state->created == is_new && !state->unnamed, "raft.db is wrong about its origin");
    check_start(f, state);
    mem_free(state);
}

static void restart(struct log_file *f)
{
    MUST(log_store_close(f->store, &offline_err));
    start(f, false);
}

static void refuse_finding(void *, enum finding kind, const char *line)
{
    REQUIRE(kind == FINDING_FACT || kind == FINDING_NOTE, "%s", line);
}

static void inspect(struct log_file *f)
{
    struct log_facts *facts = mem_alloc(sizeof(*facts));
    idle(f);
    MUST(log_store_close(f->store, &offline_err));
    log_inspect(&(struct inspection){f->dir, "log", {refuse_finding, nullptr}}, nullptr, nullptr,
                facts);
    REQUIRE(facts->has == 2 * LOG_HAS_GENERATION - 1 && facts->whole && facts->base == f->base &&
                facts->base_term == f->base_term && facts->last == f->last &&
                facts->hard.term == f->hard.term && facts->hard.vote == f->hard.vote &&
                facts->hard.lost_index == f->hard.lost_index && !facts->lacks_wal &&
                facts->rows >= f->last - f->base,
            "the inspection of raft.db describes it wrongly");
}

void log_file_exercise(struct prng *p)
{
    static void (*const steps[])(struct log_file *) = {
        append,    append,    append,    append,  append,  append, append,  append, read_some,
        read_some, read_some, read_some, compact, compact, idle,   install, restart};
    struct log_file *f = mem_alloc(sizeof(*f));
    *f = (struct log_file){.p = p, .dir = offline_directory("log"), .generation = 1};
    f->members = offline_membership();
    f->entry_bytes = ONE_OF(p, 50, 1000, 20000);
    f->segment_bytes = ONE_OF(p, 128 << 10, 8 << 20);
    start(f, true);
    append(f);
    for (int i = 1; i < STEPS; i++)
        steps[prng_below(p, COUNT(steps))](f);
    restart(f);
    inspect(f);
    data_dir_close(f->dir);
}

/* ---- a power loss after a roll ---- */

/* Until the first write after such a roll, only the new header keeps the spare's frames from being replayed. */
static struct log_file reusing; /* it outlasts its process */

void log_file_reuse_wal(void)
{
    static struct prng p;
    struct log_file *f = &reusing;
    const uint64_t reused = mark_counts[MARK_WAL_REUSED];
    p = random_stream("spare", 0);
    *f = (struct log_file){.p = &p,
                           .members = offline_membership(),
                           .generation = 1,
                           .entry_bytes = SPARE_SEGMENT_BYTES / APPEND_MAX,
                           .segment_bytes = SPARE_SEGMENT_BYTES,
                           .has_space = true};
    MUST(data_dir_open(OFFLINE_HOST, &f->dir, &offline_err));
    start(f, true);
    for (int i = 0; i < STEPS && mark_counts[MARK_WAL_REUSED] == reused; i++) {
        compact(f);
        append(f);
    }
    /* A file system may store the new name at any time, and that is the dangerous case. */
    REQUIRE(durable_sync_directory(OFFLINE_HOST), "the directory of a log cannot be synced");
    _exit(EXIT_DONE);
}

void log_file_recover(void)
{
    MUST(data_dir_open(OFFLINE_HOST, &reusing.dir, &offline_err));
    start(&reusing, false);
    MUST(log_store_close(reusing.store, &offline_err));
    data_dir_close(reusing.dir);
}
