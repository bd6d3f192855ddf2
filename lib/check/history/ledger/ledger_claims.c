/* What the transactions of a ledger say about the state before them, and the check of that. */
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>

#include "lib/check/history/ledger/ledger_internal.h"

/* ---- collecting ---- */

/* A key that had a version was put by that version, so such a claim also shows a change. */
void claim_add(struct judge *j, struct claim c)
{
    j->claims = ledger_grow(j->claims, j->claim_count, &j->claim_space, sizeof(c));
    j->claims[j->claim_count++] = c;
    if (c.op != ITEM_HAS_VERSION || c.version == 0)
        return;
    if (c.version > c.at)
        judge_violated(j, PROOF(c.record),
                       "key %s is said to have had version %" PRIu64
                       " in the earlier state of version %" PRIu64,
                       key_words(j, c.key).text, c.version, c.at);
    change_add(j, (struct change){.version = c.version,
                                  .until = c.at,
                                  .key = c.key,
                                  .value = c.value,
                                  .record = c.record,
                                  .until_record = c.record});
}

static void collect_conditions(struct judge *j, uint32_t record, enum ledger_part part, uint64_t at)
{
    const struct ledger_record *r = &j->l->records[record];
    enum claim_role role = part == PART_FENCE       ? CLAIM_FENCE
                           : r->kind == LEDGER_LOCK ? CLAIM_LOCK
                                                    : CLAIM_CONDITION;
    for (uint32_t i = 0; i < r->parts[part].count; i++) {
        const struct ledger_item *c = item_at(j->l, r, part, i);
        claim_add(j, (struct claim){.at = at,
                                    .version = c->version,
                                    .key = c->key,
                                    .value = c->value,
                                    .record = record,
                                    .op = c->op,
                                    .role = (uint8_t)role});
    }
}

/* `result` is empty if the reply had no results. `at` is the version before the transaction. */
static void collect_step(struct judge *j, uint32_t record, const struct ledger_item *step,
                         const struct ledger_item *result, uint64_t at)
{
    struct claim claim = {.at = at, .key = step->key, .record = record, .op = ITEM_HAS_VERSION};
    struct change change = {.version = at + 1, .key = step->key, .record = record, .owned = true};
    if (step->op == ITEM_GET) {
        claim.at += j->written_by[step->key] == record + 1;
        claim.role = CLAIM_READ;
        claim.version = result->flag == ANSWER_NO ? 0 : result->version;
        claim.value = result->value;
        if (result->flag == ANSWER_NO || result->version > 0)
            claim_add(j, claim);
        return;
    }
    j->written_by[step->key] = record + 1;
    if (step->op == ITEM_DELETE) {
        claim.role = CLAIM_DELETE;
        change.deleted = true;
        change.maybe = result->flag == ANSWER_UNKNOWN;
        if (result->flag == ANSWER_NO)
            claim_add(j, claim);
        else
            change_add(j, change);
        return;
    }
    change.value = step->op == ITEM_PUT ? step->value : result->value;
    change.lease = step->lease ? step->lease : result->lease;
    change.lease_known = change.lease > 0 || step->ttl_ms == 0;
    change_add(j, change);
    claim.op = ITEM_ADD;
    claim.role = CLAIM_ADD;
    claim.by = step->by;
    if (step->op == ITEM_ADD)
        claim_add(j, claim);
}

static bool results_fit(const struct ledger *l, const struct ledger_record *r,
                        enum ledger_part branch)
{
    bool fit = r->parts[PART_REPLY].count == r->parts[branch].count;
    for (uint32_t i = 0; fit && i < r->parts[branch].count; i++) {
        const struct ledger_item *step = item_at(l, r, branch, i);
        const struct ledger_item *result = item_at(l, r, PART_REPLY, i);
        fit = result->op == step->op && result->key == step->key &&
              (step->op == ITEM_GET || result->version == 0 || result->version == r->version);
    }
    return fit;
}

void claims_collect(struct judge *j, uint32_t record)
{
    static const struct ledger_item none;
    const struct ledger_record *r = &j->l->records[record];
    enum ledger_part branch = j->placed[record].branch;
    uint64_t at = j->placed[record].version - record_writes(j->l, r);
    bool has_results = r->outcome == HISTORY_OK && r->parts[PART_REPLY].given;
    if (has_results && !results_fit(j->l, r, branch)) {
        judge_violated(j, PROOF(record),
                       "the results of a transaction do not match its operations and its version");
        return;
    }
    collect_conditions(j, record, PART_FENCE, at);
    if (branch == PART_THEN)
        collect_conditions(j, record, PART_IF, at);
    for (uint32_t i = 0; i < r->parts[branch].count; i++)
        collect_step(j, record, item_at(j->l, r, branch, i),
                     has_results ? item_at(j->l, r, PART_REPLY, i) : &none, at);
}

/* ---- checking ---- */

static enum answer all_hold(const struct judge *j, const struct ledger_record *r,
                            enum ledger_part part, uint64_t at)
{
    enum answer all = ANSWER_YES;
    for (uint32_t i = 0; i < r->parts[part].count && all != ANSWER_NO; i++) {
        const struct ledger_item *c = item_at(j->l, r, part, i);
        enum answer one = condition_holds(c, change_at(j, c->key, at));
        all = one == ANSWER_YES ? all : one;
    }
    return all;
}

static enum answer sum_fits(const struct judge *j, const struct claim *claim,
                            const struct change *c)
{
    uint32_t sum = change_at(j, claim->key, claim->at + 1)->value;
    int64_t before = 0, after, expected;
    if (sum == 0)
        return ANSWER_YES; /* no record shows it */
    if (change_present(c) && c->value == 0)
        return ANSWER_UNKNOWN;
    bool fits =
        (!change_present(c) || ledger_integer(intern_get(&j->h->values, c->value), &before)) &&
        ledger_integer(intern_get(&j->h->values, sum), &after) &&
        !ckd_add(&expected, before, claim->by) && after == expected;
    return fits ? ANSWER_YES : ANSWER_NO;
}

bool branch_is_plausible(const struct judge *j, const struct ledger_record *r,
                         enum ledger_part branch, uint64_t version)
{
    if (all_hold(j, r, PART_FENCE, version - 1) == ANSWER_NO ||
        all_hold(j, r, PART_IF, version - 1) == (branch == PART_THEN ? ANSWER_NO : ANSWER_YES))
        return false;
    for (uint32_t i = 0; i < r->parts[branch].count; i++) {
        const struct ledger_item *step = item_at(j->l, r, branch, i);
        const struct change *c = change_at(j, step->key, version);
        const struct claim sum = {.at = version - 1, .by = step->by, .key = step->key};
        if ((step->op == ITEM_PUT || step->op == ITEM_ADD) && (!c || c->version != version))
            return false;
        if (step->op == ITEM_ADD && sum_fits(j, &sum, change_at(j, sum.key, sum.at)) == ANSWER_NO)
            return false;
    }
    return true;
}

static enum answer claim_holds(const struct judge *j, const struct claim *claim,
                               const struct change *c)
{
    const struct ledger_item condition = {
        .op = claim->op, .version = claim->version, .value = claim->value};
    return claim->op == ITEM_ADD ? sum_fits(j, claim, c) : condition_holds(&condition, c);
}

static void claim_text(const struct judge *j, const struct claim *claim, const struct change *c,
                       char out[LEDGER_WHY_BYTES])
{
    static const char *const leads[] = {
        [CLAIM_FENCE] = "a write passed a fence that did not hold: it required",
        [CLAIM_CONDITION] = "a transaction took a false condition for true: it required",
        [CLAIM_LOCK] = "a lock had two holders: it was given out as if there were",
        [CLAIM_READ] = "a get returned a wrong item: it found",
        [CLAIM_DELETE] = "a delete overlooked its key: it found",
        [CLAIM_ADD] = "an addition returned a wrong sum: it left",
        [CLAIM_STATE] = "an initial state is wrong: it has",
        [CLAIM_BEFORE] = "an event has a wrong previous item: it names"};
    char what[sizeof(struct words) + 48] = "no key";
    if (claim->op == ITEM_ADD)
        snprintf(what, sizeof(what), "%s after adding %" PRId64 " to key",
                 value_words(j, change_at(j, claim->key, claim->at + 1)->value).text, claim->by);
    else if (claim->op == ITEM_HAS_VALUE)
        snprintf(what, sizeof(what), "the value %s in key", value_words(j, claim->value).text);
    else if (claim->op == ITEM_IS_PRESENT)
        snprintf(what, sizeof(what), "the presence of key");
    else if (claim->version > 0)
        snprintf(what, sizeof(what), "version %" PRIu64 " of key", claim->version);
    snprintf(out, LEDGER_WHY_BYTES,
             "%s %.120s %.100s, but as of version %" PRIu64 " that key %.140s", leads[claim->role],
             what, key_words(j, claim->key).text, claim->at, state_words(j, c).text);
}

static void check_claim(struct judge *j, const struct claim *claim)
{
    const struct change *c = change_at(j, claim->key, claim->at);
    const struct lease_facts *lease = nullptr;
    enum answer holds = claim_holds(j, claim, c);
    char text[LEDGER_WHY_BYTES];
    if (holds == ANSWER_YES)
        return;
    /* The key may have expired where no stream was looking. */
    if (change_may_expire(c) && claim_holds(j, claim, nullptr) == ANSWER_YES &&
        !change_lasts(j, claim->key, c, claim->at, true)) {
        lease = lease_outlasts(j, c, claim->at);
        if (!lease)
            return;
    }
    /* A version that has been overwritten never returns, whatever else was written. */
    bool overwritten = claim->op == ITEM_HAS_VERSION && claim->version > 0;
    bool proven =
        holds == ANSWER_NO && (overwritten || change_lasts(j, claim->key, c, claim->at, false));
    uint32_t seen_again = c && c->until >= claim->at ? c->until_record : HISTORY_NO_ID;
    const uint32_t proof[] = {claim->record, change_record(c), lease ? lease->record : seen_again,
                              lease ? first_seen(j, claim->at).record : HISTORY_NO_ID};
    claim_text(j, claim, c, text);
    if (proven)
        judge_violated(j, proof, 4, "%s%s", text, lease ? ", and its TTL had not passed" : "");
    else
        judge_doubt(j, proof, 4, "unless a write that no record shows explains it, %s", text);
}

/* The else branch may run only if some condition is false. */
static void check_else(struct judge *j, uint32_t record)
{
    const struct ledger_record *r = &j->l->records[record];
    uint64_t at = j->placed[record].version - record_writes(j->l, r);
    uint32_t proof[LEDGER_PROOF_MAX] = {record, HISTORY_NO_ID, HISTORY_NO_ID, HISTORY_NO_ID};
    enum answer all = all_hold(j, r, PART_IF, at);
    bool proven = all == ANSWER_YES;
    if (all == ANSWER_NO)
        return;
    for (uint32_t i = 0; i < r->parts[PART_IF].count; i++) {
        uint32_t key = item_at(j->l, r, PART_IF, i)->key;
        const struct change *c = change_at(j, key, at);
        bool lasts = change_lasts(j, key, c, at, true);
        if (!lasts && change_may_expire(c))
            return;
        proven = proven && lasts;
        proof[1 + i % (LEDGER_PROOF_MAX - 1)] = change_record(c);
    }
    (proven ? judge_violated : judge_doubt)(
        j, proof, LEDGER_PROOF_MAX,
        "%sa transaction took its else branch, although its conditions held as of version %" PRIu64,
        proven ? "" : "unless a write that no record shows explains it, ", at);
}

void claims_check(struct judge *j)
{
    for (uint32_t i = 0; i < j->claim_count && judge_goes_on(j); i++)
        check_claim(j, &j->claims[i]);
    for (uint32_t i = 0; i < j->l->count && judge_goes_on(j); i++)
        if (j->placed[i].version > 0 && j->placed[i].branch == PART_ELSE)
            check_else(j, i);
}
