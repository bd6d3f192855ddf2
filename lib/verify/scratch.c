/* The subdirectories of a scratch directory. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/verify/scratch_internal.h"

static const char *const names[] = {[SCRATCH_COPY] = "copy", [SCRATCH_BUILT] = "built"};

char *path_join(const char *directory, const char *name)
{
    size_t space = strlen(directory) + strlen(name) + 2;
    char *path = mem_alloc(space);
    snprintf(path, space, "%s/%s", directory, name);
    return path;
}

char *scratch_path(const char *scratch, enum scratch_part part)
{
    return path_join(scratch, names[part]);
}
