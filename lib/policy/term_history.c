#include "lib/policy/term_history.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"

void term_history_end_at(struct term_history *h, raft_index index, raft_term term)
{
    ASSERT(index > 0 && term > 0);
    while (h->count > 0 && h->runs[h->count - 1].first > index)
        h->last = h->runs[--h->count].first - 1;
    const raft_term latest = h->count > 0 ? h->runs[h->count - 1].term : 0;
    if (term != latest) {
        if (term < latest || index != h->last + 1)
            h->count = 0;
        if (h->count == TERM_HISTORY_RUNS)
            memmove(h->runs, h->runs + 1, --h->count * sizeof(h->runs[0]));
        h->runs[h->count++] = (struct term_run){.first = index, .term = term};
    }
    h->last = index;
}

/* Returns the last index up to `high` whose entry has the term of the entry `low`. */
static raft_index run_end(const struct raft *raft, raft_index low, raft_index high)
{
    const raft_term term = raft_term_at(raft, low);
    if (raft_term_at(raft, high) == term)
        return high;
    while (high - low > 1) {
        const raft_index middle = low + (high - low) / 2;
        if (raft_term_at(raft, middle) == term)
            low = middle;
        else
            high = middle;
    }
    return low;
}

void term_history_follow(struct term_history *h, const struct raft *raft)
{
    const raft_index commit = raft_commit_index(raft), base = raft_snapshot_index(raft);
    while (h->last < commit) {
        const raft_index first = h->last < base ? base : h->last + 1;
        const raft_term term = raft_term_at(raft, first);
        term_history_end_at(h, first, term);
        term_history_end_at(h, run_end(raft, first, commit), term);
    }
}

/* Terms never fall within a log, so this shows two different logs even if the histories do not overlap. */
static bool has_later_term_first(const struct term_history *a, const struct term_history *b)
{
    for (uint32_t i = 0; i < a->count; i++) {
        for (uint32_t k = 0; k < b->count; k++) {
            const raft_index last = k + 1 < b->count ? b->runs[k + 1].first - 1 : b->last;
            if (a->runs[i].term > b->runs[k].term && a->runs[i].first <= last)
                return true;
        }
    }
    return false;
}

static uint64_t nonce_of(const struct term_history *h, raft_term term)
{
    for (uint32_t i = 0; i < h->count; i++)
        if (h->runs[i].term == term)
            return h->runs[i].nonce;
    return 0;
}

bool term_history_conflicts(const struct term_history *a, const struct term_history *b)
{
    for (const struct term_run *run = a->runs; run < a->runs + a->count; run++) {
        const uint64_t other = nonce_of(b, run->term);
        if (run->nonce != 0 && other != 0 && run->nonce != other)
            return true;
    }
    return has_later_term_first(a, b) || has_later_term_first(b, a);
}

bool term_history_adopt_nonces(struct term_history *h, const struct term_history *from)
{
    bool adopted = false;
    for (struct term_run *run = h->runs; run < h->runs + h->count; run++) {
        if (run->nonce != 0)
            continue;
        run->nonce = nonce_of(from, run->term);
        adopted |= run->nonce != 0;
    }
    return adopted;
}

void term_history_abridge(struct term_history *h, uint32_t count)
{
    ASSERT(count > 0);
    if (h->count > count) {
        memmove(h->runs, h->runs + h->count - count, count * sizeof(h->runs[0]));
        h->count = count;
    }
    h->last = h->count > 0 ? h->runs[h->count - 1].first : 0;
}

void term_history_encode(const struct term_history *h, raft_id member, char out[TERM_HISTORY_BYTES])
{
    size_t len = 0;
    for (uint32_t i = 0; i < h->count; i++)
        len += (size_t)snprintf(out + len, TERM_HISTORY_BYTES - len,
                                "%" PRIx64 ":%" PRIx64 ":%" PRIx64 ":", h->runs[i].first,
                                h->runs[i].term, h->runs[i].nonce);
    len += (size_t)snprintf(out + len, TERM_HISTORY_BYTES - len, "%" PRIx64 ":", h->last);
    ASSERT(len + HEX64_BYTES <= TERM_HISTORY_BYTES);
    hex64(hash64(out, len, member), out + len);
}

/* Reads a number of at least `least`, and the colon after it. */
static bool read_number(const char **text, uint64_t least, uint64_t *out)
{
    static const char digits[] = "0123456789abcdef";
    const size_t len = strspn(*text, digits);
    if (len == 0 || len > 16 || (*text)[len] != ':')
        return false;
    *out = 0;
    for (size_t i = 0; i < len; i++)
        *out = *out << 4 | (uint64_t)(strchr(digits, (*text)[i]) - digits);
    *text += len + 1;
    return *out >= least && *out < UINT64_MAX;
}

static bool read_history(const char *text, raft_id member, struct term_history *out)
{
    const char *colon = strrchr(text, ':');
    struct term_run run = {};
    uint64_t sum;
    if (!colon || hex64_parse(colon + 1, strlen(colon + 1), &sum) != 0 ||
        sum != hash64(text, (size_t)(colon + 1 - text), member))
        return false;
    while (strchr(text, ':') != colon) {
        if (out->count == TERM_HISTORY_RUNS || !read_number(&text, run.first + 1, &run.first) ||
            !read_number(&text, run.term + 1, &run.term) || !read_number(&text, 0, &run.nonce))
            return false;
        out->runs[out->count++] = run;
    }
    return out->count > 0 && read_number(&text, run.first, &out->last);
}

void term_history_decode(const char *text, raft_id member, struct term_history *out)
{
    *out = (struct term_history){};
    if (text && !read_history(text, member, out))
        *out = (struct term_history){};
}
