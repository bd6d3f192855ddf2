/* The thread that reads etcd's files and writes the origin, because either may take long. */
#include <stddef.h>

#include "lib/base/log.h"
#include "lib/member/etcd/dropin_internal.h"

static void note_progress(void *reading, uint64_t done, uint64_t total)
{
    struct reading *r = reading;
    __atomic_store_n(&r->share, (unsigned)(done / (total / 1000 + 1)), __ATOMIC_RELAXED);
}

static int build_image(struct dropin *d, struct reading *r)
{
    int code =
        r->dir ? 0 : etcd_dir_open(d->options->data_dir, d->options->wal_dir, &r->dir, &r->err);
    if (code == 0 && r->index == 0) /* etcd may have written until the files were locked */
        code = etcd_dir_fingerprint(d->options->data_dir, d->options->wal_dir, &r->fingerprint,
                                    &r->err);
    if (code != 0)
        return code;
    if (r->index == 0)
        r->index = etcd_dir_facts(r->dir)->last_index;
    const struct etcd_image_options options = {.scratch_dir = d->member->options.data_dir,
                                               .index = r->index,
                                               .cancelled = &r->cancelled,
                                               .progress = note_progress,
                                               .self = r};
    etcd_image_free(r->image);
    r->image = nullptr;
    code = etcd_image_build(r->dir, &options, &r->image, &r->err);
    if (code != 0)
        return code;
    const struct etcd_image_facts *f = etcd_image_facts(r->image);
    log_info("etcd's files verified",
             "term=%llu index=%llu revision=%llu keys=%llu leases=%llu users=%llu",
             (unsigned long long)etcd_dir_facts(r->dir)->last_term, (unsigned long long)r->index,
             (unsigned long long)f->etcd_revision, (unsigned long long)f->keys,
             (unsigned long long)f->leases, (unsigned long long)f->users);
    if (f->history_cut)
        log_warn("history shortened",
                 "revision=%llu what=\"the history cannot hold this revision, so it begins there\"",
                 (unsigned long long)f->compacted);
    return 0;
}

static void release_files(struct reading *r)
{
    etcd_image_free(r->image);
    etcd_dir_close(r->dir);
    buf_release(&r->page);
    r->image = nullptr;
    r->dir = nullptr;
}

static int perform(struct dropin *d, struct reading *r)
{
    switch ((enum reading_kind)r->work.kind) {
    case READING_IMAGE: return build_image(d, r);
    case READING_PAGE:
        buf_release(&r->page);
        buf_init(&r->page, LIMIT_ENTRY_BYTES);
        return etcd_image_page(r->image, &d->record.side, &d->record.position, &r->page, &r->done,
                               &r->copied, &r->err);
    case READING_ORIGIN: return origin_store(d, &r->err);
    case READING_SEAL:
        release_files(r);
        origin_seal(d);
        break;
    }
    return 0;
}

static bool run(void *dropin, struct work_list *list)
{
    struct dropin *d = dropin;
    if (!STAILQ_EMPTY(list))
        d->reading.code = perform(d, &d->reading);
    done_post(d->member->done, list);
    return false;
}

static void ended(struct work *w)
{
    struct dropin *d = (struct dropin *)((char *)w - offsetof(struct dropin, reading.work));
    struct reading *r = &d->reading;
    r->busy = false;
    if (d->stopped || member_stopping(d->member))
        return;
    if (r->code == ERR_AGAIN) /* the process would take it for the wish to start again */
        r->err.code = ERR_IO;
    if (r->code != 0)
        member_give_up(d->member, &r->err);
    else
        r->done_with(d);
}

void reader_thread_post(struct dropin *d, enum reading_kind kind, void (*done)(struct dropin *d))
{
    struct reading *r = &d->reading;
    const struct worker_options options = {.name = "raftkv-convert", .batch = run, .self = d};
    if (!r->worker && worker_start(&options, &r->worker, &r->err) != 0) {
        member_give_up(d->member, &r->err);
        return;
    }
    r->busy = true;
    r->done_with = done;
    r->work = (struct work){.kind = (int)kind, .done = ended};
    worker_post(r->worker, &r->work);
    worker_flush(r->worker);
}

void reader_thread_close(struct dropin *d)
{
    worker_stop(d->reading.worker);
    release_files(&d->reading);
}
