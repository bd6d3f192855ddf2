/*
 * Shows that the cluster's log continues a line, where neither a nonce nor a time does, as at the end of an archive of 0.4.0. The line
 * and the cluster's later entries are replayed, and must lead to the digest of a backup. The members hold the log meanwhile.
 */
#include <inttypes.h>

#include "lib/archive/archiver/feed_internal.h"
#include "lib/archive/rebuild.h"

/* The cluster's log as a source for a replay. */
struct log_source {
    struct copier *copier;
    struct log_writer writer;
    struct log_reader reader;
};

static int read_page(struct log_source *s, struct err *err)
{
    struct log_page page = {};
    log_reader_release(&s->reader);
    log_writer_init(&s->writer, s->copier->feed->cluster, s->copier->unproved_line, s->writer.end);
    int code = feed_read_page(s->copier, s->writer.end, &page, err);
    code = code ? code : log_writer_add(&s->writer, &page, err);
    if (code == 0 && page.entries.len == 0)
        code = err_set(err, LINE_LOST, "the cluster's log ends before its backup");
    if (code == 0)
        return log_reader_take(&s->reader, &s->writer.object, &s->writer.contents, err);
    buf_release(&s->writer.contents);
    return code;
}

static int next_entry(void *source, raft_index index, struct entry **out, struct err *err)
{
    struct log_source *s = source;
    struct entry *e;
    int code = index > s->writer.end.index ? read_page(s, err) : 0;
    code = code ? code : log_reader_next(&s->reader, &e, err);
    if (code == 0)
        *out = entry_ref(e);
    return code == LINE_LOST ? (err->code = ERR_AGAIN) : code;
}

static int fetch_facts(struct copier *c, struct backup_facts *facts, struct err *err)
{
    struct workspace w;
    int code = workspace_open(&w, c->archive.options.temp_dir, err);
    code = code ? code : base_taker_fetch(c->feed, &c->archive, w.state, facts, err);
    workspace_close(&w);
    return code;
}

/* A line that leads to another state is ERR_CORRUPT, like one that cannot be replayed. */
static int replay(struct copier *c, const struct line *l, const struct backup_facts *facts,
                  struct err *err)
{
    struct log_source s = {c, .writer.end = c->archived};
    struct rebuild r = {.archive = &c->archive, .line = l};
    const struct window *w = l->window_count > 0 ? &l->windows[l->window_count - 1] : nullptr;
    if (!w || w->last != l->last || facts->index < l->last)
        return err_set(err, ERR_CORRUPT, "the end of line %s cannot be restored", l->name);
    int code = rebuild_open(&r, window_base(w, l->last, UINT64_MAX), err);
    code = code ? code : rebuild_advance(&r, l->last, err);
    code = code ? code
                : replay_side_apply(&r.side, &(struct replay_source){next_entry, .self = &s},
                                    facts->index, err);
    if (code == 0 && !digest_equal(r.side.image.digest, facts->digest))
        code = err_set(err, ERR_CORRUPT, "line %s does not lead to the cluster's state", l->name);
    log_reader_release(&s.reader);
    rebuild_close(&r);
    return code;
}

/* The nonce is taken before the backup, so that a restore in between does not pass. */
static int prove_line(struct copier *c, const struct line *l, struct err *err)
{
    struct log_page page = {};
    struct backup_facts facts;
    c->is_trusted = true;
    int code = log_read_end(&c->archive, l, &c->archived, err);
    code = code ? code : feed_read_page(c, c->archived, &page, err);
    c->archived.nonce = page.after.nonce;
    if (code == 0 && (code = fetch_facts(c, &facts, err)) == ERR_CORRUPT)
        code = err->code = ERR_AGAIN; /* that says nothing about the line */
    return code ? code : replay(c, l, &facts, err);
}

int feed_prove(struct copier *c, struct err *err)
{
    struct inventory v = {};
    log_info("line replayed",
             "line=%s/%" PRIu64 " why=\"nothing else shows that the cluster's log continues it\"",
             c->feed->name, c->unproved_line);
    pthread_mutex_lock(&c->archiver->proof_mutex);
    int code =
        faults_read_inventory(&v, &c->archive, &c->feed->cluster, c->archive.options.keys, err);
    const struct line *l = inventory_line(&v, c->feed->cluster, c->unproved_line);
    if (code == 0)
        code = l ? prove_line(c, l, err) : err_set(err, LINE_LOST, "the line is gone");
    pthread_mutex_unlock(&c->archiver->proof_mutex);
    if (code == 0) {
        log_info("line continued", "line=%s index=%" PRIu64, l->name, c->archived.index);
        feed_enter_line(c, &v, l->number, c->archived);
    } else if (archive_is_at_fault(code) && !c->cluster_failed) {
        archiver_log(LOG_WARN, "line not continued", c->feed, err->text);
        c->proof_failed = true;
        code = err->code = LINE_LOST;
    }
    inventory_release(&v);
    return code;
}
