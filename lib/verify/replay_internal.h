/* Rebuilding a state from the log (replay.c), and comparing two states (replay_compare.c). */
#ifndef RAFTKV_VERIFY_REPLAY_INTERNAL_H
#define RAFTKV_VERIFY_REPLAY_INTERNAL_H

#include "lib/verify/replay_side.h"
#include "lib/verify/verify.h"

struct replay_inputs {
    const char *path, *from; /* as for verify_replay */
    /* A directory and a state file in it, to be checked instead of the state in `path`; or NULL. */
    const char *found_path, *found_file;
};
int replay_run(const struct replay_inputs *inputs, const char *scratch,
               const struct finding_sink *sink, struct err *err);

/* Reports how the state in `found` differs from the rebuilt one. Both must be at the same index.
 * Only the first few differing rows are listed, and the rest are counted. Read errors are
 * reported as findings too. This reorders the sessions of both sides. */
void replay_compare(const struct inspection *in, const char *file, struct replay_side *found,
                    struct replay_side *built);

#endif
