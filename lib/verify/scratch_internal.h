/* The subdirectories of a scratch directory. */
#ifndef RAFTKV_VERIFY_SCRATCH_INTERNAL_H
#define RAFTKV_VERIFY_SCRATCH_INTERNAL_H

#include "lib/verify/verify.h"

char *path_join(const char *directory, const char *name); /* free the result with mem_free */

enum scratch_part { SCRATCH_COPY, SCRATCH_BUILT };
char *scratch_path(const char *scratch, enum scratch_part part); /* free with mem_free */

#endif
