/* Checks the watch streams of a ledger against the rules of raftkv-watch(7). */
#include <inttypes.h>
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/check/history/ledger/ledger_internal.h"

static int key_order(const struct judge *j, uint32_t a, uint32_t b)
{
    return slice_compare(intern_get(&j->h->keys, a), intern_get(&j->h->keys, b));
}

bool stream_selects(const struct judge *j, const struct ledger_stream *s, uint32_t key)
{
    if (s->key)
        return key == s->key;
    struct slice bytes = intern_get(&j->h->keys, key);
    struct slice prefix = s->prefix ? intern_get(&j->h->keys, s->prefix) : slice_str("");
    bool bounded = s->end && intern_get(&j->h->keys, s->end).len > 0;
    return bytes.len >= prefix.len &&
           slice_compare(slice_of(bytes.data, prefix.len), prefix) == 0 &&
           (!s->start || key_order(j, key, s->start) >= 0) &&
           (!bounded || key_order(j, key, s->end) < 0);
}

/* ---- one stream by itself ---- */

struct follower {
    const struct ledger_stream *s;
    struct coverage *covered;
    const struct ledger_item *last; /* the previous event */
    uint64_t state_at;              /* the version of the initial state */
};

/* Names the fault of an event that lies before the position, or before the previous event. */
static void report_backward(struct judge *j, const struct follower *f, uint32_t record,
                            const struct ledger_item *e)
{
    const char *fault = "events are out of order";
    uint32_t other = f->covered->last_line;
    bool repeated = false;
    for (uint32_t i = f->s->first; i <= record && !repeated; i = j->l->records[i].following) {
        const struct ledger_record *r = &j->l->records[i];
        for (uint32_t n = 0; n < r->parts[PART_REPLY].count && !repeated; n++) {
            const struct ledger_item *earlier = item_at(j->l, r, PART_REPLY, n);
            repeated = earlier < e && earlier->version == e->version && earlier->key == e->key;
            if (!repeated && (earlier->version != e->version || i == record || r->initial))
                continue;
            fault = repeated ? "an event was repeated" : "a version was split";
            other = i;
        }
    }
    if (other == f->s->first)
        fault = e->version < f->covered->from ? "a watch began too early" : fault;
    judge_violated(j, PROOF(other, record),
                   "%s: watcher %s got key %s of version %" PRIu64 " when it was past that point",
                   fault, watcher_words(j, f->s).text, key_words(j, e->key).text, e->version);
}

static bool follows(const struct judge *j, const struct ledger_item *e,
                    const struct ledger_item *last, bool initial)
{
    if (!last || (!initial && e->version != last->version))
        return !last || e->version > last->version;
    return key_order(j, e->key, last->key) > 0;
}

static void take_event(struct judge *j, struct follower *f, uint32_t record,
                       const struct ledger_item *e)
{
    const struct ledger_record *r = &j->l->records[record];
    struct claim claim = {.key = e->key, .record = record, .op = ITEM_HAS_VERSION};
    if (!stream_selects(j, f->s, e->key))
        judge_violated(j, PROOF(f->s->first, record),
                       "watcher %s got an event for key %s, which it does not watch",
                       watcher_words(j, f->s).text, key_words(j, e->key).text);
    else if (!follows(j, e, f->last, r->initial) || (!r->initial && e->version < f->covered->next))
        report_backward(j, f, record, e);
    else if (!r->initial && e->version >= r->next)
        judge_violated(j, PROOF(record),
                       "a version was split: watcher %s got events of version %" PRIu64
                       ", but was told to continue at %" PRIu64,
                       watcher_words(j, f->s).text, e->version, r->next);
    f->last = e;
    change_add(j, (struct change){.version = e->version,
                                  .lease = e->op == ITEM_PUT ? e->lease : 0,
                                  .key = e->key,
                                  .value = e->op == ITEM_PUT ? e->value : 0,
                                  .record = record,
                                  .deleted = e->op == ITEM_DELETE,
                                  .expired = e->op == ITEM_DELETE && e->expired,
                                  .lease_known = e->op == ITEM_PUT});
    claim.role = r->initial ? CLAIM_STATE : CLAIM_BEFORE;
    claim.at = r->initial ? r->index : e->version - 1;
    claim.version = r->initial ? e->version : e->before_version;
    claim.value = r->initial ? 0 : e->before_value;
    if (claim.version > 0)
        claim_add(j, claim);
}

/* A watch from the present, or with the initial state, learns its position from a reply. */
static void begin_at(struct judge *j, struct follower *f, uint32_t record, uint64_t from)
{
    struct mark seen = seen_before(j, j->l->records[f->s->first].sent);
    f->covered->from = f->covered->next = from;
    f->covered->first_line = record;
    if (from <= seen.version)
        judge_violated(j, PROOF(seen.record, f->s->first, record),
                       "a watch began in the past: watcher %s took version %" PRIu64
                       " for the present, although version %" PRIu64 " had been seen before",
                       watcher_words(j, f->s).text, from - 1, seen.version);
}

static void take_state(struct judge *j, struct follower *f, uint32_t record)
{
    const struct ledger_record *r = &j->l->records[record];
    if (f->s->from != 0 || f->covered->next > 0 || (f->state_at && f->state_at != r->index) ||
        (r->next > 0 && r->next != r->index + 1))
        judge_violated(
            j, PROOF(f->s->first, f->covered->last_line, record),
            "watcher %s got an initial state that it did not ask for, that is not of one "
            "version, or that the changes do not follow directly",
            watcher_words(j, f->s).text);
    f->state_at = r->index;
    for (uint32_t i = 0; i < r->parts[PART_REPLY].count; i++)
        take_event(j, f, record, item_at(j->l, r, PART_REPLY, i));
    f->covered->last_line = record;
    if (r->next > 0) {
        f->last = nullptr;
        begin_at(j, f, record, r->next);
    }
}

static void take_line(struct judge *j, struct follower *f, uint32_t record)
{
    const struct ledger_record *r = &j->l->records[record];
    uint32_t count = r->parts[PART_REPLY].count;
    if (r->next == 0)
        return;
    if (f->covered->next == 0 && f->s->from == 0)
        judge_violated(j, PROOF(f->s->first, record), "watcher %s got no complete initial state",
                       watcher_words(j, f->s).text);
    if (f->covered->next == 0)
        begin_at(j, f, record, count > 0 ? item_at(j->l, r, PART_REPLY, 0)->version : r->next);
    for (uint32_t i = 0; i < count && !j->over; i++)
        take_event(j, f, record, item_at(j->l, r, PART_REPLY, i));
    if (r->next < f->covered->next)
        judge_violated(j, PROOF(f->covered->last_line, record),
                       "the position of watcher %s went back from %" PRIu64 " to %" PRIu64,
                       watcher_words(j, f->s).text, f->covered->next, r->next);
    f->covered->next = r->next;
    f->covered->last_line = record;
}

static void follow(struct judge *j, uint32_t stream)
{
    const struct ledger_stream *s = &j->l->streams[stream];
    struct follower f = {.s = s, .covered = &j->covered[stream]};
    const struct coverage *before = s->resumes != HISTORY_NO_ID ? &j->covered[s->resumes] : nullptr;
    uint64_t from = s->from == LEDGER_NEVER ? 0 : s->from;
    *f.covered = (struct coverage){from, from, stream, HISTORY_NO_ID, s->first};
    if (before && before->next > 0 && s->from != 0 && s->from != before->next)
        judge_violated(j, PROOF(before->last_line, s->first),
                       "watcher %s did not resume at its position, version %" PRIu64,
                       watcher_words(j, s).text, before->next);
    for (uint32_t i = j->l->records[s->first].following; i != HISTORY_NO_ID && judge_goes_on(j);
         i = j->l->records[i].following)
        (j->l->records[i].initial ? take_state : take_line)(j, &f, i);
}

static int coverage_order(const void *a, const void *b)
{
    const struct coverage *x = a, *y = b;
    return x->from != y->from ? (x->from > y->from) - (x->from < y->from)
                              : (x->stream > y->stream) - (x->stream < y->stream);
}

void streams_follow(struct judge *j)
{
    for (uint32_t i = 0; i < j->l->stream_count && judge_goes_on(j); i++)
        follow(j, i);
    qsort(j->covered, j->l->stream_count, sizeof(*j->covered), coverage_order);
}

/* ---- streams against the other records ---- */

/* `reported` has, for each change, 1 + the last stream that was found to report it. */
static void check_state(struct judge *j, const struct coverage *covered, const uint32_t *reported)
{
    const struct ledger_stream *s = &j->l->streams[covered->stream];
    for (uint32_t key = 1; key < j->h->keys.count && judge_goes_on(j); key++) {
        const struct change *c = change_at(j, key, covered->from - 1);
        if (change_present(c) && reported[c - j->changes] != covered->stream + 1 &&
            stream_selects(j, s, key))
            claim_add(j, (struct claim){.at = covered->from - 1,
                                        .key = key,
                                        .record = covered->first_line,
                                        .op = ITEM_HAS_VERSION,
                                        .role = CLAIM_STATE});
    }
}

static void report_missed(struct judge *j, const struct ledger_stream *s, uint32_t record,
                          const struct change *c)
{
    const struct ledger_record *r = &j->l->records[record];
    bool in_part = false;
    for (uint32_t i = 0; i < r->parts[PART_REPLY].count; i++)
        in_part |= item_at(j->l, r, PART_REPLY, i)->version == c->version;
    judge_violated(j, PROOF(s->first, record, c->record),
                   "%s: watcher %s was told to continue at %" PRIu64
                   ", but did not get version %" PRIu64 " of key %s, %s",
                   in_part ? "a version is incomplete" : "an event was missed",
                   watcher_words(j, s).text, r->next, c->version, key_words(j, c->key).text,
                   change_words(j, c).text);
}

static void check_stream(struct judge *j, const struct coverage *covered, uint32_t *reported)
{
    const struct ledger_stream *s = &j->l->streams[covered->stream];
    uint32_t stamp = covered->stream + 1, at = changes_from(j, covered->from);
    for (uint32_t i = j->l->records[s->first].following; i != HISTORY_NO_ID && judge_goes_on(j);
         i = j->l->records[i].following) {
        const struct ledger_record *r = &j->l->records[i];
        for (uint32_t n = 0; n < r->parts[PART_REPLY].count; n++) {
            const struct ledger_item *e = item_at(j->l, r, PART_REPLY, n);
            uint64_t version = r->initial ? r->index : e->version;
            reported[change_at(j, e->key, version) - j->changes] = stamp;
        }
        if (r->initial && r->next > 0)
            check_state(j, covered, reported);
        for (; at < j->change_count && j->changes[at].version < r->next && judge_goes_on(j); at++) {
            const struct change *c = &j->changes[at];
            if (reported[at] == stamp || !stream_selects(j, s, c->key))
                continue;
            const struct change *before = change_at(j, c->key, c->version - 1);
            if (!c->maybe ||
                (change_present(before) && change_lasts(j, c->key, before, c->version - 1, true)))
                report_missed(j, s, i, c);
        }
    }
}

void streams_check(struct judge *j)
{
    uint32_t *reported = mem_calloc(j->change_count + 1, sizeof(*reported));
    for (uint32_t i = 0; i < j->l->stream_count && judge_goes_on(j); i++)
        check_stream(j, &j->covered[i], reported);
    mem_free(reported);
}
