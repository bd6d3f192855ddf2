/*
 * Finds the writer of each version in a ledger. A version that an acknowledged write has must have
 * exactly the changes of that write. In a complete ledger, any other version is the end of a lease,
 * or a write with an unknown outcome, and each of those is applied at most once.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/check/history/ledger/ledger_internal.h"

struct owner {
    uint64_t version;
    uint32_t record;
};

struct writers {
    struct owner *owners; /* the writes that have been placed, by version */
    uint32_t *unknown;    /* the writes with an unknown outcome */
    uint32_t owner_count, unknown_count;
    bool ambiguous;
};

/* The changes of one version: the indexes from `from` up to, but not including, `to`. */
struct group {
    uint32_t from, to;
    uint64_t version;
};

static int owner_order(const void *a, const void *b)
{
    const struct owner *x = a, *y = b;
    return (x->version > y->version) - (x->version < y->version);
}

static void list_writers(struct judge *j, struct writers *w)
{
    for (uint32_t i = 0; i < j->l->count; i++) {
        const struct ledger_record *r = &j->l->records[i];
        bool writes = record_writes(j->l, r);
        if (r->kind == LEDGER_REVOKE && r->outcome == HISTORY_OK)
            w->owners[w->owner_count++] = (struct owner){r->version, i};
        if (writes && j->placed[i].version > 0)
            w->owners[w->owner_count++] = (struct owner){j->placed[i].version, i};
        else if (writes && r->outcome == HISTORY_UNKNOWN)
            w->unknown[w->unknown_count++] = i;
    }
    qsort(w->owners, w->owner_count, sizeof(*w->owners), owner_order);
    for (uint32_t i = 1; i < w->owner_count; i++)
        if (w->owners[i].version == w->owners[i - 1].version)
            judge_violated(j, PROOF(w->owners[i - 1].record, w->owners[i].record),
                           "two writes got the same version, %" PRIu64, w->owners[i].version);
}

static void check_owned(struct judge *j, struct group g, uint32_t owner)
{
    const struct ledger_record *r = &j->l->records[owner];
    for (uint32_t i = g.from; i < g.to; i++) {
        const struct change *c = &j->changes[i], *before = change_at(j, c->key, g.version - 1);
        bool revoked = r->kind == LEDGER_REVOKE && c->deleted &&
                       !(before && before->lease_known && before->lease != r->lease &&
                         change_lasts(j, c->key, before, g.version - 1, false));
        if (!c->owned && !revoked)
            judge_violated(j, PROOF(owner, c->record),
                           "a change was invented: the write that has version %" PRIu64
                           " did not change key %s, but a record shows %s",
                           g.version, key_words(j, c->key).text, change_words(j, c).text);
    }
}

/* ---- versions that no acknowledged write has ---- */

/* Returns whether the ends of leases account for the version. */
static enum answer leases_explain(const struct judge *j, struct group g)
{
    enum answer all = ANSWER_YES;
    for (uint32_t i = g.from; i < g.to; i++) {
        const struct change *c = &j->changes[i], *before = change_at(j, c->key, g.version - 1);
        const struct lease_facts *f = before ? lease_facts(j, before->lease) : nullptr;
        if (c->expired || (c->deleted && f && f->revoked))
            continue;
        if (!c->deleted || !j->any_revoked ||
            (before && (before->deleted || before->lease_known) &&
             change_lasts(j, c->key, before, g.version - 1, false)))
            return ANSWER_NO;
        all = ANSWER_UNKNOWN;
    }
    return all;
}

static bool step_makes(const struct ledger_item *step, const struct change *c)
{
    if (step->key != c->key || c->expired)
        return false;
    if (c->deleted)
        return step->op == ITEM_DELETE;
    return step->op == ITEM_ADD || (step->op == ITEM_PUT && (!c->value || c->value == step->value));
}

/* Returns true if the branch makes every known change of the version, and was sent in time. */
static bool branch_fits(const struct judge *j, uint32_t record, enum ledger_part branch,
                        struct group g)
{
    const struct ledger_record *r = &j->l->records[record];
    for (uint32_t i = g.from; i < g.to; i++) {
        uint32_t n = 0;
        while (n < r->parts[branch].count &&
               !step_makes(item_at(j->l, r, branch, n), &j->changes[i]))
            n++;
        if (n == r->parts[branch].count)
            return false;
    }
    return seen_before(j, r->sent).version < g.version;
}

static void report_invented(struct judge *j, struct group g)
{
    const struct change *c = &j->changes[g.from];
    for (uint32_t i = 0; i < j->l->count; i++) {
        const struct ledger_record *r = &j->l->records[i];
        if (!record_is_txn(r) || (r->outcome == HISTORY_UNKNOWN && !j->placed[i].version) ||
            !(branch_fits(j, i, PART_THEN, g) || branch_fits(j, i, PART_ELSE, g)) || !c->value)
            continue;
        judge_violated(j, PROOF(i, c->record),
                       "%s: no other write accounts for version %" PRIu64 " of key %s, %s",
                       r->outcome == HISTORY_FAIL
                           ? "a write that was reported to have failed was applied"
                           : "a write was applied twice",
                       g.version, key_words(j, c->key).text, change_words(j, c).text);
    }
    judge_violated(j, PROOF(c->record, j->changes[g.to - 1].record),
                   "a change was invented: no write accounts for version %" PRIu64 " of key %s, %s",
                   g.version, key_words(j, c->key).text, change_words(j, c).text);
}

/* Places the only write that can have made the version, or else the most plausible one. */
static void find_writer(struct judge *j, struct writers *w, struct group g)
{
    enum answer leases = leases_explain(j, g);
    uint32_t fitting = 0, chosen = HISTORY_NO_ID;
    struct placement place = {g.version, PART_THEN};
    bool plausible = false;
    if (leases == ANSWER_YES)
        return;
    for (uint32_t i = 0; i < w->unknown_count && judge_goes_on(j); i++)
        for (enum ledger_part branch = PART_THEN; branch <= PART_ELSE; branch++) {
            uint32_t record = w->unknown[i];
            if (j->placed[record].version > 0 || !branch_fits(j, record, branch, g))
                continue;
            bool runs = branch_is_plausible(j, &j->l->records[record], branch, g.version);
            if (fitting++ == 0 || (runs && !plausible)) {
                chosen = record;
                place.branch = (uint8_t)branch;
                plausible = runs;
            }
        }
    if (fitting == 0 && leases == ANSWER_NO)
        report_invented(j, g);
    else if (fitting == 0)
        judge_doubt(j, PROOF(j->changes[g.from].record),
                    "no record shows whether a revoked lease accounts for version %" PRIu64,
                    g.version);
    else if (j->guessing || (fitting == 1 && leases == ANSWER_NO))
        j->placed[chosen] = place;
    else
        w->ambiguous = true;
}

bool writers_find(struct judge *j)
{
    struct writers w = {.owners = mem_calloc(j->l->count + 1, sizeof(*w.owners)),
                        .unknown = mem_calloc(j->l->count + 1, sizeof(*w.unknown))};
    list_writers(j, &w);
    for (struct group g = {}; g.to < j->change_count && judge_goes_on(j);) {
        g = (struct group){g.to, g.to, j->changes[g.to].version};
        while (g.to < j->change_count && j->changes[g.to].version == g.version)
            g.to++;
        const struct owner wanted = {.version = g.version};
        const struct owner *owner =
            bsearch(&wanted, w.owners, w.owner_count, sizeof(wanted), owner_order);
        if (owner)
            check_owned(j, g, owner->record);
        else if (j->l->complete)
            find_writer(j, &w, g);
    }
    for (uint32_t i = 0; i < w.unknown_count; i++)
        if (j->placed[w.unknown[i]].version > 0)
            claims_collect(j, w.unknown[i]);
    mem_free(w.owners);
    mem_free(w.unknown);
    return w.ambiguous;
}

void writers_bound(struct judge *j)
{
    for (uint32_t key = 1; j->l->complete && key < j->h->keys.count; key++)
        j->shown_until[key] = LEDGER_NEVER;
    for (uint32_t i = 0; i < j->l->count; i++) {
        const struct ledger_record *r = &j->l->records[i];
        if (!record_is_txn(r) || r->outcome != HISTORY_UNKNOWN || j->placed[i].version > 0)
            continue;
        uint64_t before = seen_before(j, r->sent).version;
        for (enum ledger_part part = PART_THEN; part <= PART_ELSE; part++)
            for (uint32_t n = 0; n < r->parts[part].count; n++) {
                const struct ledger_item *step = item_at(j->l, r, part, n);
                if (step->op != ITEM_GET && before < j->shown_until[step->key])
                    j->shown_until[step->key] = before;
            }
    }
}
