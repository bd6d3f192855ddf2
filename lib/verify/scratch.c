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

int verify_scratch_erase(const char *scratch, struct err *err)
{
    int code = 0;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]) && code == 0; i++) {
        char *path = scratch_path(scratch, (enum scratch_part)i);
        code = data_dir_erase(path, err);
        mem_free(path);
    }
    return code ? code : data_dir_erase(scratch, err);
}
