#include "lib/verify/replay_side.h"

#include <inttypes.h>

#include "lib/base/budget.h"
#include "lib/base/mem.h"

enum { READ_BYTES = 8 << 20, WAL_BYTES_MAX = 64 << 20 };

int replay_side_read(struct replay_side *s, struct err *err)
{
    mem_free(s->image.sessions);
    s->image = (struct kv_image){};
    return kv_writer_image(s->writer, &s->image, err);
}

int replay_side_open(struct replay_side *s, struct data_dir *dir, uint64_t generation,
                     const struct digest *cluster_id, struct err *err)
{
    *s = (struct replay_side){.dir = dir, .generation = generation};
    int code = kv_writer_open(dir, generation, cluster_id, &s->writer, err);
    if (code == 0)
        code = replay_side_read(s, err);
    if (code == 0)
        code = kv_reader_open(dir, generation, &s->reader, err);
    if (code == 0)
        kv_reader_base(s->reader, &s->base);
    return code;
}

void replay_side_close(struct replay_side *s)
{
    kv_reader_close(s->reader);
    kv_writer_close(s->writer);
    mem_free(s->image.sessions);
    *s = (struct replay_side){};
}

/* ---- applying ---- */

struct advance {
    struct replay_side *side;
    const struct replay_source *source;
    struct state *state;
    bool enough;
};

static int flush(struct advance *a, const struct memtable *m, struct err *err)
{
    struct digest digest;
    uint64_t keys;
    raft_index checkpointed;
    int code = kv_writer_flush(a->side->writer, m, &digest, &keys, err);
    if (code)
        return code;
    kv_reader_refresh(a->side->reader);
    state_flushed(a->state, m);
    if (kv_writer_wal_bytes(a->side->writer) > WAL_BYTES_MAX)
        code = kv_writer_checkpoint(a->side->writer, &checkpointed, err);
    return code;
}

static int apply(struct advance *a, struct entry *e, struct err *err)
{
    struct apply_result result;
    raft_term before = state_applied_term(a->state);
    int code = e->term >= before ? state_apply(a->state, e, &result, err)
                                 : err_set(err, ERR_CORRUPT,
                                           "entry %" PRIu64 " has term %" PRIu64
                                           ", but the state before it has term %" PRIu64
                                           ": they do not belong together",
                                           e->index, e->term, before);
    if (code && a->source->name)
        err_prefix(err, "%s/raft.db", a->source->name);
    if (code == 0 && a->source->applied)
        code = a->source->applied(a->source->self, a->state, e, &result, &a->enough, err);
    const struct memtable *m;
    while (code == 0 && (m = state_oldest_frozen(a->state)))
        code = flush(a, m, err);
    return code;
}

int replay_side_apply(struct replay_side *s, const struct replay_source *source, raft_index to,
                      struct err *err)
{
    struct advance a = {.side = s, .source = source};
    struct state_options options = state_options_default;
    const struct memtable *m;
    int code = 0;
    options.memtable_bytes_max = budget_scaled(options.memtable_bytes_max);
    a.state = state_new(&options, &s->base, &s->image.image);
    while (code == 0 && !a.enough && state_applied(a.state) < to) {
        struct entry *e = nullptr;
        code = source->next(source->self, state_applied(a.state) + 1, &e, err);
        if (code == 0)
            code = apply(&a, e, err);
        entry_unref(e);
    }
    while (code == 0 && ((m = state_oldest_frozen(a.state)) || (m = state_freeze(a.state))))
        code = flush(&a, m, err);
    state_free(a.state);
    return code ? code : replay_side_read(s, err);
}

/* The entries that have been read from the log, and how many of them have been passed on. */
struct log_source {
    struct log_store *log;
    raft_index to;
    struct entry **entries;
    size_t count, taken;
};

static int log_next(void *self, raft_index index, struct entry **out, struct err *err)
{
    struct log_source *l = self;
    if (l->taken == l->count) {
        struct entry **entries;
        size_t count;
        int code =
            log_store_read(l->log, log_range(index, l->to, READ_BYTES), &entries, &count, err);
        if (code)
            return code;
        mem_free(l->entries);
        *l = (struct log_source){l->log, l->to, entries, count, 0};
    }
    *out = l->entries[l->taken++];
    return 0;
}

int replay_side_advance(struct replay_side *s, struct log_store *log, raft_index to,
                        struct err *err)
{
    struct log_source l = {.log = log, .to = to};
    const struct replay_source source = {
        .next = log_next, .self = &l, .name = data_dir_path(log_store_dir(log))};
    int code = replay_side_apply(s, &source, to, err);
    while (l.taken < l.count)
        entry_unref(l.entries[l.taken++]);
    mem_free(l.entries);
    return code;
}
