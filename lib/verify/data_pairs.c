/* Compares the data directories of one cluster with each other. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "lib/verify/data_internal.h"

void data_tell(const struct finding_sink *sink, enum finding kind, const char *fmt, ...)
{
    struct err line;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&line, ERR_CORRUPT, fmt, ap);
    va_end(ap);
    sink->tell(sink->self, kind, line.text);
}

static bool has_cluster(const struct data_directory *d)
{
    return (d->log.has & LOG_HAS_CLUSTER) && !digest_equal(d->log.cluster_id, (struct digest){});
}

static raft_index log_end(const struct data_directory *d)
{
    return d->log.base + d->line_count;
}

/* ---- logs ---- */

struct pair {
    const struct data_directory *a, *b;
    raft_index from, to; /* the range of indexes that both logs cover */
    raft_index agreed;   /* highest index at which both have the same term; 0 if none */
    raft_index applied;  /* highest index that both have applied */
};

/* Reports that the entries at an index differ, with the reason why they should be equal. */
static void tell_difference(const struct pair *p, raft_index at, const struct finding_sink *sink)
{
    const struct data_line *x = data_line_at(p->a, at), *y = data_line_at(p->b, at);
    if (x && y && x->term == y->term)
        data_tell(sink, FINDING_WRONG,
                  "%s/raft.db and %s/raft.db: table log, row %" PRIu64
                  ": the entries have the same term, %" PRIu64 ", but different contents",
                  p->a->in.shown, p->b->in.shown, at, x->term);
    else if (at <= p->agreed)
        data_tell(sink, FINDING_WRONG,
                  "%s/raft.db and %s/raft.db: table log, row %" PRIu64
                  ": the entries have terms %" PRIu64 " and %" PRIu64 ", although row %" PRIu64
                  " has the same term in both logs",
                  p->a->in.shown, p->b->in.shown, at, data_term_at(p->a, at),
                  data_term_at(p->b, at), p->agreed);
    else
        data_tell(sink, FINDING_WRONG,
                  "%s/raft.db and %s/raft.db: table log, row %" PRIu64
                  ": the entries have terms %" PRIu64 " and %" PRIu64
                  ", although both nodes have applied up to %" PRIu64,
                  p->a->in.shown, p->b->in.shown, at, data_term_at(p->a, at),
                  data_term_at(p->b, at), p->applied);
}

static bool same_entry(const struct pair *p, raft_index at)
{
    const struct data_line *x = data_line_at(p->a, at), *y = data_line_at(p->b, at);
    if (x && y)
        return x->term == y->term && x->hash == y->hash;
    raft_term t = data_term_at(p->a, at), u = data_term_at(p->b, at);
    return !t || !u || t == u;
}

static void pair_find(struct pair *p)
{
    const struct log_facts *a = &p->a->log, *b = &p->b->log;
    p->from = a->base > b->base ? a->base : b->base; /* the term of a base is known */
    p->to = log_end(p->a) < log_end(p->b) ? log_end(p->a) : log_end(p->b);
    raft_index x = data_applied(p->a), y = data_applied(p->b);
    p->applied = x < y ? x : y;
    p->agreed = 0;
    for (raft_index i = p->to; i >= p->from && i > 0 && !p->agreed; i--)
        if (data_term_at(p->a, i) && data_term_at(p->a, i) == data_term_at(p->b, i))
            p->agreed = i;
}

static void logs_compare(const struct data_directory *a, const struct data_directory *b,
                         const struct finding_sink *sink)
{
    struct pair p = {.a = a, .b = b};
    pair_find(&p);
    raft_index until = p.agreed > p.applied ? p.agreed : p.applied;
    if (until > p.to)
        until = p.to;
    for (raft_index i = p.from; i <= until; i++)
        if (i > 0 && !same_entry(&p, i)) {
            tell_difference(&p, i, sink);
            return;
        }
    if (p.to < p.from)
        data_tell(sink, FINDING_NOTE,
                  "%s and %s: the logs do not overlap, so they are not compared", a->in.shown,
                  b->in.shown);
}

/* ---- two directories ---- */

bool data_clusters_differ(const struct data_directory *a, const struct data_directory *b)
{
    return has_cluster(a) && has_cluster(b) && !digest_equal(a->log.cluster_id, b->log.cluster_id);
}

static void pair_compare(const struct data_directory *a, const struct data_directory *b,
                         const struct finding_sink *sink)
{
    char x[HEX128_BYTES], y[HEX128_BYTES];
    if (!has_cluster(a) || !has_cluster(b))
        return;
    if (data_clusters_differ(a, b)) {
        data_tell(sink, FINDING_WRONG, "%s and %s belong to different clusters, %s and %s",
                  a->in.shown, b->in.shown, hex128(a->log.cluster_id, x),
                  hex128(b->log.cluster_id, y));
        return;
    }
    if ((a->log.has & b->log.has & LOG_HAS_MEMBER_ID) && a->log.member_id == b->log.member_id)
        data_tell(sink, FINDING_NOTE,
                  "%s and %s belong to the same member, %016" PRIx64 "; never start both",
                  a->in.shown, b->in.shown, a->log.member_id);
    if (a->log.has & b->log.has & LOG_HAS_BASE)
        logs_compare(a, b, sink);
    if (!data_states_compare(a, b, sink))
        data_tell(
            sink, FINDING_NOTE,
            "%s and %s: the states are not compared, because they are at different log indexes "
            "and neither log has the entries between them",
            a->in.shown, b->in.shown);
}

void data_compare(const struct data_directory *all, size_t count, const char *scratch,
                  const struct finding_sink *sink)
{
    for (size_t i = 0; i < count; i++) {
        const struct data_directory *d = &all[i];
        data_states_compare(d, d, sink); /* the states within one directory */
        for (size_t j = i + 1; j < count; j++)
            pair_compare(d, &all[j], sink);
    }
    data_replay(all, count, scratch, sink);
}
