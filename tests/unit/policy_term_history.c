/* The term history: what it keeps, which histories conflict, and its text. */
#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/prng.h"
#include "lib/policy/term_history.h"
#include "tests/unit/tap.h"

enum { ENTRIES = 7 };

/* Returns the history of the entries `first` to `last` of a log, whose terms begin at index 1. */
static struct term_history history_of(const raft_term *terms, raft_index first, raft_index last)
{
    struct term_history h = {};
    for (raft_index i = first; i <= last; i++)
        term_history_end_at(&h, i, terms[i]);
    return h;
}

static void what_is_kept(void)
{
    struct term_history h = history_of((const raft_term[]){0, 1, 2, 2, 5}, 1, 4);
    term_history_end_at(&h, 90, 5);
    ok(h.count == 3 && h.last == 90, "a later entry of the last term continues the history");
    term_history_end_at(&h, 3, 2);
    ok(h.count == 2 && h.last == 3, "an earlier entry shortens it");
    term_history_end_at(&h, 9, 6);
    ok(h.count == 1 && h.runs[0].first == 9, "after a gap with unknown terms it begins again");
    term_history_end_at(&h, 10, 3);
    ok(h.count == 1 && h.runs[0].term == 3, "and so it does after an entry that contradicts it");
    for (uint64_t i = 1; i <= TERM_HISTORY_RUNS; i++)
        term_history_end_at(&h, 10 + i, 3 + i);
    ok(h.count == TERM_HISTORY_RUNS && h.runs[0].first == 11,
       "a further term displaces the oldest");
}

static void draw_log(struct prng *p, raft_term terms[ENTRIES + 1])
{
    terms[0] = 1;
    for (size_t i = 1; i <= ENTRIES; i++)
        terms[i] = terms[i - 1] + (prng_below(p, 3) == 0);
}

/* One log can contain both parts exactly if they agree where they overlap, and their terms together never fall. */
static bool fit_one_log(const raft_term *logs[2], const raft_index first[2],
                        const raft_index last[2])
{
    raft_term before = 0;
    for (raft_index i = 1; i <= ENTRIES; i++) {
        raft_term here = 0;
        for (int k = 0; k < 2; k++) {
            if (i < first[k] || i > last[k])
                continue;
            if (logs[k][i] < before || (here && here != logs[k][i]))
                return false;
            here = before = logs[k][i];
        }
    }
    return true;
}

static void conflicts(void)
{
    struct prng p;
    unsigned wrong = 0, found = 0;
    prng_seed(&p, 1);
    for (int round = 0; round < 20000; round++) {
        raft_term terms[2][ENTRIES + 1];
        raft_index first[2], last[2];
        struct term_history h[2];
        for (int k = 0; k < 2; k++) {
            draw_log(&p, terms[k]);
            first[k] = 1 + prng_below(&p, ENTRIES);
            last[k] = first[k] - 1 + prng_below(&p, ENTRIES + 2 - first[k]);
            h[k] = history_of(terms[k], first[k], last[k]);
        }
        const bool conflict = term_history_conflicts(&h[0], &h[1]);
        wrong += conflict == fit_one_log((const raft_term *[]){terms[0], terms[1]}, first, last);
        found += conflict;
    }
    is_u64(wrong, 0, "histories conflict exactly if no log can contain both");
    ok(found > 2000 && found < 18000, "both verdicts are common");
}

static void nonces(void)
{
    const struct term_history unknown = history_of((const raft_term[]){0, 1, 2, 2, 3, 3}, 1, 5);
    struct term_history first = unknown, second = unknown, follower = unknown;
    first.runs[1].nonce = 11;
    second.runs[1].nonce = 13;
    ok(term_history_conflicts(&first, &second), "two leaders of one term conflict");
    ok(!term_history_conflicts(&first, &unknown) && !term_history_conflicts(&unknown, &first),
       "a nonce that is not known proves nothing");
    term_history_abridge(&first, 2);
    ok(first.count == 2 && first.last == 4,
       "the last runs are kept, up to the last one's beginning");
    term_history_adopt_nonces(&follower, &first);
    ok(!term_history_conflicts(&follower, &first) && term_history_conflicts(&follower, &second),
       "a follower copies the nonce");
    term_history_adopt_nonces(&follower, &unknown);
    ok(term_history_conflicts(&follower, &second), "and keeps it when another history lacks it");
}

static void text(void)
{
    struct term_history h = history_of((const raft_term[]){0, 1, 2, 2, 26}, 1, 4), read;
    char out[TERM_HISTORY_BYTES];
    unsigned accepted = 0;
    h.runs[2].nonce = 0xbeef;
    term_history_encode(&h, 7, out);
    is_str(out, "1:1:0:2:2:0:4:1a:beef:4:da9e7a7949321906", "the stored text");
    term_history_decode(out, 7, &read);
    ok(read.count == 3 && read.last == 4 && read.runs[2].term == 26, "it is read again");
    term_history_decode(out, 8, &read);
    is_u64(read.count, 0, "but not as that of another member");
    for (size_t bit = 0; bit < 8 * (strlen(out) - 16); bit++) {
        out[bit / 8] = (char)(out[bit / 8] ^ 1 << bit % 8);
        term_history_decode(out, 7, &read);
        accepted += read.count;
        out[bit / 8] = (char)(out[bit / 8] ^ 1 << bit % 8);
    }
    is_u64(accepted, 0, "nor with any bit flipped");
    h.runs[1].term = 1;
    term_history_encode(&h, 7, out);
    term_history_decode(out, 7, &read);
    is_u64(read.count, 0, "nor if its terms do not rise");
    for (uint64_t i = 1; i <= TERM_HISTORY_RUNS; i++)
        term_history_end_at(&h, UINT64_MAX / 2 + i, UINT64_MAX / 2 + i);
    term_history_encode(&h, 7, out);
    term_history_decode(out, 7, &read);
    is_u64(read.count, TERM_HISTORY_RUNS, "the longest history fits");
    size_t len = 0;
    for (unsigned i = 1; i <= TERM_HISTORY_RUNS + 1; i++)
        len += (size_t)snprintf(out + len, sizeof(out) - len, "%x:%x:0:", i, i);
    len += (size_t)snprintf(out + len, sizeof(out) - len, "ffff:");
    hex64(hash64(out, len, 7), out + len);
    struct term_history room[2]; /* an overflow would otherwise depend on the compiler */
    term_history_decode(out, 7, room);
    is_u64(room[0].count, 0, "a longer one is refused");
}

int main(void)
{
    what_is_kept();
    conflicts();
    nonces();
    text();
    return done();
}
