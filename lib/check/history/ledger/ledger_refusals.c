/*
 * Checks the refused transactions of a ledger. A refusal has no version of its own, but it lists
 * the versions that it found. The keys must have had them all at one moment during the call.
 */
#include <inttypes.h>

#include "lib/check/history/ledger/ledger_internal.h"

enum answer condition_holds(const struct ledger_item *condition, const struct change *c)
{
    bool present = change_present(c), holds = present;
    if (condition->op == ITEM_HAS_VALUE && present && c->value == 0)
        return ANSWER_UNKNOWN;
    if (condition->op == ITEM_HAS_VALUE)
        holds = present && c->value == condition->value;
    if (condition->op == ITEM_HAS_VERSION)
        holds = condition->version == (present ? c->version : 0);
    return holds ? ANSWER_YES : ANSWER_NO;
}

void refusal_collect(struct judge *j, uint32_t record)
{
    const struct ledger_record *r = &j->l->records[record];
    for (uint32_t i = 0; i < r->parts[PART_REPLY].count; i++) {
        const struct ledger_item *found = item_at(j->l, r, PART_REPLY, i);
        if (found->version > 0)
            change_add(
                j, (struct change){.version = found->version, .key = found->key, .record = record});
    }
}

/* Checks that the versions that were found justify the refusal, if they are all listed. */
static void check_reason(struct judge *j, uint32_t record)
{
    const struct ledger_record *r = &j->l->records[record];
    uint32_t fences = r->parts[PART_FENCE].count, count = r->parts[PART_REPLY].count;
    bool justified = r->kind == LEDGER_LOCK; /* other waiters may have been ahead of it */
    if (count != fences + r->parts[PART_IF].count)
        return;
    for (uint32_t i = 0; i < count; i++) {
        const struct ledger_item *found = item_at(j->l, r, PART_REPLY, i);
        const struct ledger_item *condition =
            i < fences ? item_at(j->l, r, PART_FENCE, i) : item_at(j->l, r, PART_IF, i - fences);
        if (condition->key != found->key)
            return;
        const struct change *c = change_at(j, found->key, found->version);
        enum answer holds = condition_holds(condition, c);
        justified |= holds != ANSWER_YES && (i < fences || !r->parts[PART_ELSE].given);
        if (r->kind != LEDGER_LOCK && holds && found->flag && holds != found->flag)
            judge_violated(j, PROOF(record, change_record(c)),
                           "a refusal says that the condition on key %s %s, although the key %s",
                           key_words(j, found->key).text,
                           found->flag == ANSWER_YES ? "held" : "did not hold",
                           state_words(j, c).text);
    }
    if (!justified)
        judge_violated(j, PROOF(record),
                       "a write was refused, although the versions that it found give no reason");
}

/* Returns the first version from `at` on at which the key may have been absent, or LEDGER_NEVER if
 * it was present up to `last`. */
static uint64_t absent_from(const struct judge *j, uint32_t key, uint64_t at, uint64_t last)
{
    while (at <= last) {
        const struct change *c = change_at(j, key, at), *next = change_after(j, key, at);
        uint64_t until = next && next->version <= last ? next->version - 1 : last;
        if (!change_present(c) || !change_lasts(j, key, c, until, true))
            return at;
        at = until + 1;
    }
    return LEDGER_NEVER;
}

/* Finds the earliest moment that the times and the absent keys allow. The versions of the other
 * keys must not have been overwritten by then. */
static void check_moment(struct judge *j, uint32_t record)
{
    const struct ledger_record *r = &j->l->records[record];
    const struct ledger_item *found = item_at(j->l, r, PART_REPLY, 0);
    uint32_t count = r->parts[PART_REPLY].count;
    struct mark first = seen_before(j, r->sent), later = sent_after(j, r->received);
    uint64_t at = first.version, tried;
    for (uint32_t i = 0; i < count; i++)
        at = found[i].version > at ? found[i].version : at;
    do {
        tried = at;
        for (uint32_t i = 0; i < count; i++) {
            uint64_t from =
                found[i].version ? at : absent_from(j, found[i].key, at, later.version - 1);
            if (from == LEDGER_NEVER) {
                judge_violated(j,
                               PROOF(record, change_record(change_at(j, found[i].key, at)),
                                     first.record, later.record),
                               "a refusal found no key %s, although it existed throughout the call",
                               key_words(j, found[i].key).text);
                return;
            }
            at = from;
        }
    } while (at != tried && judge_goes_on(j));
    for (uint32_t i = 0; i < count; i++) {
        const struct change *c = change_at(j, found[i].key, at);
        if (found[i].version > 0 && c->version != found[i].version)
            judge_violated(j, PROOF(record, c->record, first.record),
                           "a refusal found version %" PRIu64
                           " of key %s, although version %" PRIu64 " had already replaced it",
                           found[i].version, key_words(j, c->key).text, c->version);
    }
}

void refusals_check(struct judge *j)
{
    for (uint32_t i = 0; i < j->l->count && judge_goes_on(j); i++) {
        const struct ledger_record *r = &j->l->records[i];
        if (!record_is_txn(r) || r->outcome != HISTORY_FAIL || r->parts[PART_REPLY].count == 0)
            continue;
        check_reason(j, i);
        if (r->kind != LEDGER_LOCK) /* it may report what it found at any time of its wait */
            check_moment(j, i);
    }
}
