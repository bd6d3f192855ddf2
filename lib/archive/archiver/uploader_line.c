/* Chooses the line into which an uploader copies the log. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "lib/archive/archiver/uploader_internal.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/prng.h"

enum {
    CLAIM_US = 2000000,
    FORK_SPREAD = 64, /* both clusters of a fork begin a branch, and must not take the same one */
};

/* How the cluster's log stands to the end of a line, from the worst to the best. */
enum standing { FOREIGN, UNRELATED_ARCHIVE_GAP, ARCHIVE_GAP, CONTINUED };

struct candidate {
    enum standing standing;
    const struct line *line;
    struct log_position end;
    struct err why; /* it cannot be continued */
};

static void enter_line(struct copier *c, const struct inventory *v, uint64_t number,
                       struct log_position end)
{
    struct uploader *f = c->uploader;
    archiver_lock(c->archiver);
    const struct line_view view =
        line_view_of(v, (struct branch){f->cluster, number}, &f->view.border, clock_wall_ms());
    if (number != c->line) {
        c->idle_until_us = f->complete_ms = f->requested_us = 0;
        const struct line *l = inventory_line(v, f->cluster, number);
        if (l && l->terms.count == 0) /* 0.4.0 may have continued it with another log */
            f->doubts++;
        f->has_taken_base = false;
        f->checked = end.index;
        f->view.number = number;
        c->archiver->may_have_former = true;
        archiver_adopt_view(f, &view);
    }
    f->line_doubted = false;
    f->archived = f->line_end = 0;
    f->term = (struct object){};
    f->check_due_us = clock_now_us() + archiver_interval_us(c->archiver);
    pthread_cond_broadcast(&c->archiver->changed);
    archiver_unlock(c->archiver);
    c->term = c->term.line == number && number != c->line ? c->term : (struct object){};
    c->line = number;
    c->proofs = (struct failed_proofs){};
    c->archived = end;
    c->copied_us = clock_now_us();
}

/* ---- the terms of a line ---- */

/* `end` must be later than the listing. Unless that is `strict`, a term of which the cluster knows nothing counts as its own. */
static bool has_foreign_term(struct object_list objects, const struct log_page *end, bool strict)
{
    for (const struct object *o = objects.at; o < objects.at + objects.count; o++) {
        const struct log_position first = {
            .index = o->index, .term = o->term, .nonce = (uint32_t)o->nonce};
        if (o->kind == OBJECT_TERM &&
            log_page_relate(end, first) < (strict ? LOG_PROVED : LOG_UNPROVED))
            return true;
    }
    return false;
}

/* Writes the record, and then looks for those of others, so that one of two clusters sees the other. It takes its record back then.
 * `v` gets the line's objects below `folder`. */
static int claim(struct copier *c, struct object *term, const char *folder, struct inventory *v,
                 struct err *err)
{
    char path[LINE_NAME_BYTES + sizeof("/" TERMS_FOLDER)];
    struct log_page end = {};
    snprintf(path, sizeof(path), "%s/%" PRIu64 "/%s", c->uploader->name, term->line, folder);
    int code = archive_list(&c->archive, path, inventory_add, v, err);
    inventory_finish(v);
    c->listing_until_us = 0;
    code = code ? code : uploader_request(c, 0, false, &end, err);
    if (code != 0 || !has_foreign_term(v->objects, &end, !*folder && v->line_count == 0))
        return code;
    if (term->nonce != 0) { /* it is the record that this archiver has just written */
        ASSERT(term->kind == OBJECT_TERM && digest_equal(term->cluster, c->uploader->cluster));
        archive_delete(&c->archive, term, err);
    }
    return err_set(err, LINE_LOST, "another cluster with the same id writes to line %" PRIu64,
                   term->line);
}

static int write_term(struct copier *c, uint64_t line, struct log_position first,
                      struct object *out, struct err *err)
{
    *out = (struct object){.cluster = c->uploader->cluster,
                           .line = line,
                           .kind = OBJECT_TERM,
                           .index = first.index,
                           .term = first.term,
                           .nonce = first.nonce};
    return first.nonce != 0 ? archive_write_record(&c->archive, out, err) : 0;
}

/* A copy of the cluster can take over the line only while that has no new entries, so the records are also listed after each such
 * pause. A failed listing must not stop the uploads, and the next check repeats it. */
int uploader_claim_line(struct copier *c, struct log_position first, struct err *err)
{
    const bool is_new = first.term != c->term.term || first.nonce != c->term.nonce;
    struct inventory v = {};
    struct object term = {.line = c->line};
    struct err why;
    if (first.nonce == 0 || !(is_new || c->was_idle))
        return 0;
    int code = is_new ? write_term(c, c->line, first, &term, err) : 0;
    c->listing_until_us = clock_now_us() + CLAIM_US;
    if (code == 0 && !c->cluster_failed && claim(c, &term, TERMS_FOLDER, &v, &why) == LINE_LOST)
        code = err_copy(err, LINE_LOST, &why);
    c->listing_until_us = 0;
    inventory_release(&v);
    c->term = code == 0 && is_new ? term : c->term;
    return code;
}

/* ---- leaving a line to another cluster ---- */

static bool log_leads_to_end(const struct line *l, raft_index from)
{
    for (size_t i = 0; i < l->logs.count && l->logs.at[i].index <= from; i++)
        from = MAX(from, l->logs.at[i].last);
    return from == l->last;
}

/* An archiver that was killed may have uploaded entries that no check has seen. Those of the line's own cluster look late too if its
 * clock was ahead, but the log goes on after them. */
static int record_late_entries(struct copier *c, const struct inventory *v, const struct line *l,
                               struct err *err)
{
    const raft_index late = line_first_late_entry(v, l, UINT64_MAX);
    const bool is_fork = late != 0 && !log_leads_to_end(l, late) && l->forks.count == 0;
    return is_fork ? faults_record_fork(&c->archive, v, l, late, err) : 0;
}

/* The index alone shows a difference if the line's last object cannot be read. */
static int compare_end(struct copier *c, const struct line *l, struct err *err)
{
    struct log_page page = {};
    struct log_position end;
    const int unread = log_read_end(&c->archive, l, &end, err);
    c->listing_until_us = 0;
    const int code = uploader_request(c, end.index, false, &page, err);
    if (code == ERR_FUTURE_VERSION ||
        (code == 0 && !unread && log_positions_relate(page.after, end) == LOG_DIFFERS))
        return err_set(err, LINE_LOST,
                       "two clusters with one id have written line %s, and this one lacks its "
                       "entry %" PRIu64,
                       l->name, end.index);
    return c->cluster_failed ? code : 0;
}

int uploader_compare_line(struct copier *c, struct err *err)
{
    struct inventory v = {};
    int code = inventory_read(&v, &c->archive, &c->uploader->cluster, err);
    const struct line *l = code ? nullptr : inventory_line(&v, c->uploader->cluster, c->line);
    if (l && l->last > c->archived.index && (code = compare_end(c, l, err)) == LINE_LOST)
        record_late_entries(c, &v, l, &(struct err){}); /* the next resolution tries again */
    inventory_release(&v);
    return code;
}

/* A restored cluster has a new term, and much can happen to a line while its archiver is interrupted. A failure must not stop the
 * uploads. The last check of a line compares this archiver's objects with the others. */
int uploader_require_line(struct copier *c, struct log_position end, struct err *err)
{
    struct err why;
    const uint64_t pause_us = clock_now_us() - c->copied_us;
    archiver_lock(c->archiver);
    const bool is_ahead = c->uploader->line_end > end.index;
    c->uploader->line_end = 0;
    archiver_unlock(c->archiver);
    const bool may_be_ahead = end.term != c->archived.term ||
                              pause_us > IDLE_INTERVALS * archiver_interval_us(c->archiver);
    if (c->cluster_failed || !(is_ahead || may_be_ahead))
        return 0;
    c->listing_until_us = is_ahead ? 0 : clock_now_us() + CLAIM_US;
    const int code = uploader_compare_line(c, &why);
    c->listing_until_us = 0;
    if (code != LINE_LOST)
        return 0;
    checker_check(c->uploader, &c->archive, true, err);
    return err_copy(err, LINE_LOST, &why);
}

/* ---- continuing a line ---- */

/* Returns whether the last base of a line has failed its verification. Only BASE_DISPROVED counts,
 * unless release 0.4.0 wrote the line, because that release stored BASE_FAILED both for damage and
 * for a wrong state. Its lines have neither records of terms nor a retention border. Both are tested, because
 * a lifecycle rule of the bucket deletes the terms long before the border. */
static bool has_failed(const struct inventory *v, const struct line *l)
{
    const struct object *last = line_last_base(l);
    const bool has_records =
        l->terms.count > 0 ||
        branch_border(v, (struct branch){l->cluster, l->number}, nullptr).id > 0;
    return last && last->verdict >= (has_records ? BASE_DISPROVED : BASE_FAILED);
}

static int examine(struct copier *c, const struct inventory *v, const struct log_page *log_end,
                   struct candidate *x, struct err *err)
{
    struct log_page page = {};
    if (has_failed(v, x->line) || x->line->forks.count > 0 ||
        has_foreign_term(x->line->terms, log_end, false)) {
        err_set(&x->why, 0, "line %s %s", x->line->name,
                has_failed(v, x->line) ? "has failed its verification"
                                       : "has entries of another log");
        return 0;
    }
    int code = log_read_end(&c->archive, x->line, &x->end, &x->why);
    if (code != 0)
        return code == ERR_CORRUPT ? 0 : err_copy(err, code, &x->why);
    code = uploader_request(c, x->end.index, false, &page, err);
    if (code != 0 && c->cluster_failed)
        return code;
    const enum log_relation relation =
        code ? log_page_relate(log_end, x->end) : log_positions_relate(page.after, x->end);
    if (code == ERR_FUTURE_VERSION || relation == LOG_DIFFERS) {
        err_set(&x->why, 0, "the cluster's log differs at entry %" PRIu64, x->end.index);
        return record_late_entries(c, v, x->line, err);
    } else if (code != 0) {
        x->standing = relation == LOG_PROVED ? ARCHIVE_GAP : UNRELATED_ARCHIVE_GAP;
        err_set(&x->why, 0, "the cluster no longer has entry %" PRIu64 "%s", x->end.index + 1,
                relation == LOG_PROVED ? "" : ", and cannot show that it had those before");
    } else if (relation == LOG_PROVED) {
        x->standing = CONTINUED;
    } else {
        code = uploader_prove_line(c, x->line, x->end, log_page_term(log_end, UINT64_MAX), err);
        x->standing = code == 0 ? CONTINUED : FOREIGN;
        err_set(&x->why, 0,
                "nothing shows that the cluster's log up to entry %" PRIu64 " is that of line %s",
                x->end.index, x->line->name);
        return code == LINE_LOST ? 0 : code;
    }
    return 0;
}

/* Any branch may be this cluster's, because another with the same id may use the archive too. A former one may have needed another
 * key. */
static int find_best(struct copier *c, const struct inventory *v, struct candidate *best,
                     struct err *err)
{
    struct log_page log_end = {};
    struct buf terms;
    int code = uploader_request(c, 0, false, &log_end, err);
    buf_init(&terms, log_end.terms.len + 1);
    buf_append(&terms, log_end.terms.data,
               log_end.terms.len); /* the next request overwrites the reply */
    log_end.terms.data = terms.data;
    err_set(&best->why, 0, "the archive has no line of this cluster");
    for (size_t i = v->line_count; code == 0 && best->standing != CONTINUED && i-- > 0;) {
        struct candidate x = {.line = &v->lines[i]};
        if (inventory_branch_end(v, x.line->cluster, x.line->number) != x.line)
            continue;
        code = examine(c, v, &log_end, &x, err);
        code = code == ERR_UNAUTHENTICATED && x.line->forked && !c->cluster_failed ? 0 : code;
        if (!best->line || x.standing > best->standing)
            *best = x;
    }
    buf_release(&terms);
    return code;
}

/* ---- beginning a line ---- */

static uint64_t next_branch(uint64_t number)
{
    return (number / LINES_PER_BRANCH + 1) * LINES_PER_BRANCH + 1;
}

/* Only an archive gap that is proved stays in its branch, whose earlier lines expire. A line whose objects are gone keeps its number. */
static uint64_t next_number(const struct copier *c, const struct inventory *v,
                            const struct candidate *best)
{
    uint64_t highest = c->line;
    bool has_fork = false;
    for (const struct object *o = v->objects.at; o < v->objects.at + v->objects.count; o++) {
        highest = o->kind == OBJECT_TERM ? highest : MAX(highest, o->line);
        has_fork |= o->kind == OBJECT_FORK && o->line == c->line;
    }
    highest += has_fork ? random_id() % FORK_SPREAD * LINES_PER_BRANCH : 0;
    if (best->standing == ARCHIVE_GAP)
        return best->line->number + 1;
    return best->line ? next_branch(highest) : highest + 1;
}

/* Another archiver may have kept the line going while it was examined. That must be known before the request for the end of the
 * log, which moves the hold there. */
static int require_unchanged(struct copier *c, const struct line *l, struct err *err)
{
    struct inventory v = {};
    int code = inventory_read(&v, &c->archive, &l->cluster, err);
    const struct line *now = inventory_branch_end(&v, l->cluster, l->number);
    if (code == 0 && now && (now->number != l->number || now->last != l->last))
        code = err_set(err, LINE_LOST, "another archiver has continued line %s", l->name);
    inventory_release(&v);
    return code;
}

/* Two archivers of one cluster choose the same number, and the later one finds the objects of the other. Two clusters that choose the
 * same number may both give way, so they move on by a random distance. */
static int claim_number(struct copier *c, uint64_t *number, struct log_position first,
                        struct err *err)
{
    for (;; *number = next_branch(*number) + random_id() % 2 * LINES_PER_BRANCH) {
        struct inventory v = {};
        int code = write_term(c, *number, first, &c->term, err);
        code = code ? code : claim(c, &c->term, "", &v, err);
        const bool has_objects = v.line_count > 0;
        inventory_release(&v);
        if (code >= 0 && has_objects)
            return err_set(err, LINE_LOST, "another archiver has begun line %" PRIu64, *number);
        if (code != LINE_LOST)
            return code;
    }
}

static int begin_line(struct copier *c, const struct inventory *v, const struct candidate *best,
                      struct err *err)
{
    char why[2 * ERR_TEXT_BYTES];
    struct log_page page = {};
    uint64_t number = next_number(c, v, best);
    int code = best->line && best->standing != FOREIGN ? require_unchanged(c, best->line, err) : 0;
    code = code ? code : uploader_request(c, 0, true, &page, err);
    if (code != 0)
        return code;
    c->is_first_line = !best->line;
    c->cluster_failed = page.after.nonce == 0;
    if (c->cluster_failed)
        return err_set(err, ERR_UNREACHABLE,
                       "the leader sends no nonce that identifies its log; it must run release "
                       "0.5.0 or later");
    const struct log_position end = page.after;
    if ((code = claim_number(c, &number, log_page_term(&page, end.index), err)) != 0)
        return code;
    log_write(best->line ? LOG_WARN : LOG_INFO, "line begun",
              "line=%s/%" PRIu64 " index=%" PRIu64 " why=%s", c->uploader->name, number, end.index,
              log_quote(best->why.text, why, sizeof(why)));
    enter_line(c, v, number, end);
    return 0;
}

/* ---- the decision ---- */

static void note_former_id(struct copier *c, const struct inventory *v)
{
    if (v->line_count == 0 || v->lines[v->line_count - 1].terms.count > 0)
        return;
    const uint64_t id = settings_former_id(c->archive.options.bucket.location);
    archiver_lock(c->archiver);
    stored_settings_add_former_id(c->archiver, id);
    archiver_unlock(c->archiver);
}

/* The first request shows that the cluster admits this archiver, before anything is written. */
int uploader_resolve(struct copier *c, struct err *err)
{
    struct inventory v = {};
    struct candidate best = {};
    c->proved_term = (struct log_position){};
    int code = uploader_request(c, 0, false, &(struct log_page){}, err);
    code = code ? code : stored_settings_require(c->archiver, &c->archive, err);
    code = code ? code
                : faults_read_inventory(&v, &c->archive, &c->uploader->cluster,
                                        c->archive.options.keys, err);
    code = code ? code : find_best(c, &v, &best, err);
    note_former_id(c, &v);
    if (code == 0 && best.standing == CONTINUED) {
        if (best.line->number != c->line)
            log_info("line continued", "line=%s index=%" PRIu64, best.line->name, best.end.index);
        enter_line(c, &v, best.line->number, best.end);
    } else if (code == 0) {
        code = begin_line(c, &v, &best, err);
    }
    inventory_release(&v);
    return code;
}
