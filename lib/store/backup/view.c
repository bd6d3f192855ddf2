#include "lib/store/backup/view.h"

#include "lib/base/mem.h"
#include "lib/store/state/kv_file_internal.h"

static int state_load(struct kv_view *v, sqlite3 *db, struct err *err)
{
    struct kv_head *head = mem_zalloc(sizeof(*head));
    struct state_options options = state_options_default;
    struct sq_meta meta = {};
    raft_index applied;
    options.memtable_rows_max = options.sessions_max = 1; /* these size its tables in memory */
    kv_reader_base(v->reader, &v->base);
    int code = v->base.view(v->base.self, &applied, err); /* begins the transaction */
    if (code == 0)
        code = sq_meta_open(&meta, db, err);
    if (code == 0)
        code = kv_head_read(&meta, head, err);
    if (code == 0) {
        const struct state_image image = {.applied = head->applied,
                                          .applied_term = head->applied_term,
                                          .cluster_time_ms = head->cluster_time_ms,
                                          .header = head->header,
                                          .membership = head->membership,
                                          .origin = head->restored};
        v->state = state_new(&options, &v->base, &image);
        v->cluster_id = head->cluster_id;
        v->keys = head->keys;
    }
    sq_meta_close(&meta);
    mem_free(head);
    return code;
}

/* Takes `db` over, whose opening has ended with `code`. A reader renews its transaction when the
 * writer of its directory commits, so this one gets a directory that has no writer. */
static int adopt(sqlite3 *db, int code, struct kv_view **out, struct err *err)
{
    if (code) {
        sq_close(db);
        return code;
    }
    struct kv_view *v = mem_zalloc(sizeof(*v));
    v->nowhere = mem_zalloc(sizeof(*v->nowhere));
    code = kv_reader_adopt(v->nowhere, db, &v->reader, err);
    if (code == 0)
        code = state_load(v, db, err);
    if (code == 0)
        *out = v;
    else
        kv_view_close(v);
    return code;
}

int kv_view_open(struct data_dir *dir, uint64_t generation, struct kv_view **out, struct err *err)
{
    sqlite3 *db = nullptr;
    int code = kv_file_view(dir, generation, &db, err);
    if (code == 0) /* the reader begins its own transaction */
        code = sq_exec(db, "COMMIT", err);
    return adopt(db, code, out, err);
}

int kv_view_open_file(const char *path, bool summed, struct kv_view **out, struct err *err)
{
    sqlite3 *db = nullptr;
    int code = summed ? sq_open_immutable(path, &db, err) : sq_open_unsummed(path, &db, err);
    if (code == 0)
        code = kv_cache_set(db, LIMIT_HELPER_CACHE_KIB, err);
    return adopt(db, code, out, err);
}

void kv_view_measure(struct kv_view *v, bool on)
{
    kv_reader_measure(v->reader, on);
}

void kv_view_close(struct kv_view *v)
{
    if (!v)
        return;
    state_free(v->state);
    kv_reader_close(v->reader);
    mem_free(v->nowhere);
    mem_free(v);
}
