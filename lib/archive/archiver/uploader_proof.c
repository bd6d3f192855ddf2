/*
 * Shows that the cluster's log continues a line where neither a nonce nor a time does. The line and the cluster's later
 * entries are replayed, and must lead to the digest of a backup. The members hold the log meanwhile.
 */
#include <sys/param.h>

#include "lib/archive/archiver/uploader_internal.h"
#include "lib/archive/rebuild.h"
#include "lib/base/clock.h"

enum { REPLAY_PAUSE_US_MAX = 60000000 };

/* The cluster's log as the source of a replay. */
struct log_source {
    struct copier *copier;
    uint64_t line;
    struct log_writer writer;
    struct log_reader reader;
};

static int read_page(struct log_source *s, struct err *err)
{
    struct log_page page = {};
    log_reader_release(&s->reader);
    log_writer_init(&s->writer, s->copier->uploader->cluster, s->line, s->writer.end);
    int code = uploader_read_page(s->copier, s->writer.end, &page, err);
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
    struct entry *e = nullptr;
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
    if (code == 0) {
        code = base_taker_fetch(c->uploader, &c->archive, w.state, facts, err);
        if (code == 0 && facts->index < c->archived.index)
            code = err_set(err, ERR_AGAIN, "the cluster's backup is older than the archive");
        c->cluster_failed = code != 0;
    }
    workspace_close(&w);
    return code;
}

/* A line that leads to another state is ERR_CORRUPT, like one that cannot be replayed. */
static int replay(struct copier *c, const struct line *l, struct object *base,
                  const struct backup_facts *facts, struct err *err)
{
    struct log_source s = {c, l->number, .writer.end = c->archived};
    struct rebuild r = {.archive = &c->archive, .line = l};
    log_info("line replayed", "line=%s why=\"the leader lacks the nonce of its last term\"",
             l->name);
    int code = rebuild_open(&r, base, err);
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

/* Each attempt costs the cluster a backup, so the pause grows with the time for which they have failed. */
static void postpone(struct failed_proofs *f, const struct err *why)
{
    const uint64_t now_us = clock_now_us();
    f->since_us = f->since_us ? f->since_us : now_us;
    f->due_us = now_us + MIN(now_us - f->since_us, (uint64_t)REPLAY_PAUSE_US_MAX);
    f->why = *why;
}

/* No entry is archived while a replay is repeated, so a failure that lasts must give way to a new line. */
static bool is_lasting(const struct copier *c, int code)
{
    if (c->cluster_failed || code == ERR_SHUTTING_DOWN)
        return false;
    return code == ERR_CORRUPT || code == ERR_UNAUTHENTICATED || code == ERR_FORBIDDEN ||
           clock_now_us() - c->proofs.since_us >= ARCHIVE_PATIENCE_MS * UINT64_C(1000);
}

/* Without a backup a new line would get no base either, so only a failure of the replay gives the line up. */
static int attempt(struct copier *c, const struct line *l, struct object *base, struct err *err)
{
    struct backup_facts facts = {};
    pthread_mutex_lock(&c->archiver->proof_mutex);
    const int fetched = fetch_facts(c, &facts, err);
    const int code = fetched ? fetched : replay(c, l, base, &facts, err);
    pthread_mutex_unlock(&c->archiver->proof_mutex);
    if (code == 0)
        return 0;
    postpone(&c->proofs, err);
    if (fetched != 0 || !is_lasting(c, code))
        return code;
    archiver_log(LOG_WARN, "line not continued", c->uploader, err->text);
    c->proofs = (struct failed_proofs){.abandoned_line = l->number};
    return LINE_LOST;
}

int uploader_prove_line(struct copier *c, const struct line *l, struct log_position end,
                        struct log_position term, struct err *err)
{
    const struct recovery_window *w =
        l->window_count > 0 ? &l->windows[l->window_count - 1] : nullptr;
    if (l->terms.count == 0 || term.nonce == 0 || !w || w->last != l->last ||
        l->number == c->proofs.abandoned_line)
        return LINE_LOST;
    const struct log_position archived = c->archived;
    c->archived = end;
    c->proved_term = term;
    int code = uploader_request(c, end.index, true, &(struct log_page){}, err); /* for the hold */
    if (code == 0 && clock_now_us() < c->proofs.due_us)
        code = err_copy(err, ERR_AGAIN, &c->proofs.why);
    code = code ? code : attempt(c, l, window_base(w, l->last, UINT64_MAX), err);
    if (code != 0) {
        c->archived = archived;
        c->proved_term = (struct log_position){};
    }
    return code;
}
