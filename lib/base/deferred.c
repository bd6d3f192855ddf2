#include "lib/base/deferred.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum { EXIT_NOT_LOADED = 127 };

deferred_function deferred_find(const char *library, const char *name, const char *version,
                                _Atomic deferred_function *found)
{
    const int error = errno;
    void *handle = dlopen(library, RTLD_NOW);
    void *address = !handle      ? nullptr
                    : version[0] ? dlvsym(handle, name, version)
                                 : dlsym(handle, name);
    if (!address) {
        fprintf(stderr, "%s: cannot load a shared library: %s\n", program_invocation_short_name,
                dlerror());
        _exit(EXIT_NOT_LOADED);
    }
    errno = error;
    return *found = (deferred_function)address;
}
