/*
 * The term history: the terms of a member's committed entries, including those that its log no longer has. Two members
 * of a sound cluster never disagree about them (§3.6.3), so a disagreement proves that committed entries were lost.
 *
 * Members whose disks were put back can elect another leader in a term that has had one. Each leader therefore draws a
 * random number for its term, the nonce, which the other members copy.
 */
#ifndef RAFTKV_POLICY_TERM_HISTORY_H
#define RAFTKV_POLICY_TERM_HISTORY_H

#include "lib/raft/raft.h"

enum {
    TERM_HISTORY_RUNS = 128, /* a further term displaces the oldest */
    TERM_HISTORY_BYTES = (3 * TERM_HISTORY_RUNS + 2) * 17 + 1,
};

struct term_run {
    raft_index first;
    raft_term term;
    uint64_t nonce; /* 0 if it is not known */
};

/* It knows the entries from runs[0].first to `last`. All zeros is the empty history. */
struct term_history {
    struct term_run runs[TERM_HISTORY_RUNS];
    uint32_t count;
    raft_index last;
};

/* Makes the committed entry `index` the last one that is known. The earlier ones are forgotten unless the history shows
 * the terms of all entries up to there, and agrees with `term`. */
void term_history_end_at(struct term_history *h, raft_index index, raft_term term);
/* Adds the committed entries that the core knows. */
void term_history_follow(struct term_history *h, const struct raft *raft);
/* Returns whether no single log can contain both histories. Without that proof the result is false. */
bool term_history_conflicts(const struct term_history *a, const struct term_history *b);
/* Copies the nonces that `h` lacks, and returns whether there were any. The histories must not conflict. */
bool term_history_adopt_nonces(struct term_history *h, const struct term_history *from);
/* Keeps only the last `count` runs, and of the last one only the first entry. The result changes once in a term. */
void term_history_abridge(struct term_history *h, uint32_t count);

/* The text has the first index, the term and the nonce of each run, the last index, and a checksum that is seeded with `member`.
 * All are hexadecimal, and colons separate them. */
void term_history_encode(const struct term_history *h, raft_id member,
                         char out[TERM_HISTORY_BYTES]);
/* The result is empty if `text` is NULL or malformed, or is that of another member. */
void term_history_decode(const char *text, raft_id member, struct term_history *out);

#endif
