/* The life cycle of a ledger, and the order of its checks; see ledger.h. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/history/check_internal.h"
#include "lib/check/history/ledger/ledger_internal.h"
#include "lib/check/history/parse/parse_internal.h"

enum { FIRST_SPACE = 16, POLL_EVERY = 4096 };

void *ledger_grow(void *array, uint32_t count, uint32_t *space, size_t size)
{
    if (count < *space)
        return array;
    *space = count + count / 2 + FIRST_SPACE;
    return mem_realloc(array, *space * size);
}

bool ledger_integer(struct slice text, int64_t *out)
{
    size_t minus = text.len > 0 && text.data[0] == '-';
    uint64_t n;
    if (text.len == minus || !parse_number(slice_of(text.data + minus, text.len - minus),
                                           (uint64_t)INT64_MAX + minus, &n))
        return false;
    *out = (int64_t)(minus ? 0 - n : n);
    return true;
}

bool record_writes(const struct ledger *l, const struct ledger_record *r)
{
    for (enum ledger_part part = PART_THEN; record_is_txn(r) && part <= PART_ELSE; part++)
        for (uint32_t i = 0; i < r->parts[part].count; i++)
            if (item_at(l, r, part, i)->op != ITEM_GET)
                return true;
    return false;
}

uint32_t ledger_line(const struct history *h, uint32_t record)
{
    return h->ledger->records[record].line;
}

uint64_t ledger_bytes(const struct ledger *l)
{
    if (!l)
        return 0;
    size_t for_record = sizeof(*l->records) + sizeof(struct placement) + 3 * sizeof(struct mark);
    size_t for_item = sizeof(*l->items) + 2 * sizeof(struct change) + sizeof(struct claim);
    return l->space * for_record + l->item_space * for_item + l->watchers.bytes +
           l->stream_space * (sizeof(*l->streams) + sizeof(struct coverage));
}

void ledger_free(struct ledger *l)
{
    if (!l)
        return;
    intern_release(&l->watchers);
    mem_free(l->records);
    mem_free(l->items);
    mem_free(l->streams);
    mem_free(l->last_stream);
    mem_free(l);
}

/* ---- verdicts ---- */

static void keep_proof(struct ledger_report *report, const uint32_t *proof, size_t count)
{
    report->proof_count = 0;
    for (uint32_t above = 0; report->proof_count < LEDGER_PROOF_MAX;) {
        uint32_t least = HISTORY_NO_ID;
        for (size_t i = 0; i < count; i++)
            least = proof[i] >= above && proof[i] < least ? proof[i] : least;
        if (least == HISTORY_NO_ID)
            return;
        report->proof[report->proof_count++] = least;
        above = least + 1;
    }
}

void judge_violated(struct judge *j, const uint32_t *proof, size_t count, const char *fmt, ...)
{
    static const char guessed[] =
        "several writes with an unknown outcome fit the same changes, and "
        "with the choice that was tried, ";
    struct ledger_report *report = j->report;
    size_t at = j->guessing ? sizeof(guessed) - 1 : 0;
    va_list ap;
    if (j->over)
        return;
    j->over = true;
    report->verdict = j->guessing ? VERDICT_OPEN : VERDICT_VIOLATED;
    keep_proof(report, proof, count);
    memcpy(report->why, guessed, at);
    va_start(ap, fmt);
    vsnprintf(report->why + at, sizeof(report->why) - at, fmt, ap);
    va_end(ap);
}

void judge_doubt(struct judge *j, const uint32_t *proof, size_t count, const char *fmt, ...)
{
    struct ledger_report *report = j->report;
    va_list ap;
    if (report->verdict != VERDICT_LINEARIZABLE)
        return;
    report->verdict = VERDICT_OPEN;
    keep_proof(report, proof, count);
    va_start(ap, fmt);
    vsnprintf(report->why, sizeof(report->why), fmt, ap);
    va_end(ap);
}

bool judge_goes_on(struct judge *j)
{
    if (j->over || j->polls++ % POLL_EVERY != 0 || !limits_stop(j->limits))
        return !j->over;
    j->over = j->report->stopped = true;
    j->report->verdict = VERDICT_OPEN;
    j->report->proof_count = 0;
    snprintf(j->report->why, sizeof(j->report->why),
             "the time limit was reached; no violation was found before that");
    return false;
}

/* ---- the check ---- */

static void collect(struct judge *j)
{
    times_collect(j);
    leases_collect(j);
    streams_follow(j);
    for (uint32_t i = 0; i < j->l->count && judge_goes_on(j); i++) {
        const struct ledger_record *r = &j->l->records[i];
        if (record_is_txn(r) && r->outcome == HISTORY_FAIL)
            refusal_collect(j, i);
        if (!record_is_txn(r) || r->outcome != HISTORY_OK)
            continue;
        j->placed[i] = (struct placement){r->version, r->succeeded ? PART_THEN : PART_ELSE};
        claims_collect(j, i);
    }
    changes_index(j);
}

/* Returns true if guesses are needed to place the remaining writes. */
static bool compare(struct judge *j)
{
    bool ambiguous = writers_find(j);
    changes_index(j);
    writers_bound(j);
    streams_check(j);
    claims_check(j);
    refusals_check(j);
    leases_check(j);
    return ambiguous;
}

static void count_records(const struct judge *j)
{
    struct ledger_report *report = j->report;
    report->records = j->l->count;
    report->streams = j->l->stream_count;
    report->complete = j->l->complete;
    for (uint32_t i = 0; i < j->l->count; i++) {
        const struct ledger_record *r = &j->l->records[i];
        bool unknown = r->outcome == HISTORY_UNKNOWN && record_writes(j->l, r);
        report->transactions += record_is_txn(r) && r->kind != LEDGER_LOCK;
        report->locks += r->kind == LEDGER_LOCK && r->outcome == HISTORY_OK;
        report->events += r->kind == LEDGER_EVENTS ? r->parts[PART_REPLY].count : 0;
        report->unknown += unknown;
        report->unknown_applied += unknown && j->placed[i].version != 0;
    }
    for (uint32_t i = 0; i < j->change_count; i++)
        report->expiries += j->changes[i].expired;
}

void ledger_judge(const struct history *h, const struct history_limits *limits,
                  struct ledger_report *report)
{
    size_t keys = (size_t)h->keys.count + 2;
    struct judge j = {.h = h,
                      .l = h->ledger,
                      .limits = limits,
                      .report = report,
                      .placed = mem_calloc(h->ledger->count + 1, sizeof(*j.placed)),
                      .key_first = mem_calloc(keys, sizeof(*j.key_first)),
                      .written_by = mem_calloc(keys, sizeof(*j.written_by)),
                      .shown_until = mem_calloc(keys, sizeof(*j.shown_until)),
                      .covered = mem_calloc(h->ledger->stream_count + 1, sizeof(*j.covered))};
    *report = (struct ledger_report){.verdict = VERDICT_LINEARIZABLE};
    collect(&j);
    times_check(&j);
    /* Only the first round can prove a violation. The second can show that there is none. */
    if (compare(&j) && !j.over) {
        *report = (struct ledger_report){.verdict = VERDICT_LINEARIZABLE};
        j.guessing = true;
        compare(&j);
    }
    count_records(&j);
    void *const arrays[] = {j.placed,  j.changes,   j.claims,     j.leases,
                            j.by_key,  j.key_first, j.written_by, j.shown_until,
                            j.covered, j.seen.list, j.unsent.list};
    for (size_t i = 0; i < sizeof(arrays) / sizeof(arrays[0]); i++)
        mem_free(arrays[i]);
}
