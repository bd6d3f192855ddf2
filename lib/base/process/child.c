#include "lib/base/process/child.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/printable.h"

enum { SHOWN_BYTES = 160 };

bool child_exists(const char *name)
{
    const char *at = getenv("PATH");
    if (strchr(name, '/'))
        return access(name, F_OK) == 0;
    for (at = at ? at : "/bin:/usr/bin"; name[0]; at++) {
        char path[PATH_MAX];
        const char *end = strchrnul(at, ':');
        const int len = (int)(end - at);
        snprintf(path, sizeof(path), "%.*s%s%s", len, at, len > 0 ? "/" : "", name);
        if (access(path, F_OK) == 0)
            return true;
        at = end;
        if (!*at)
            break;
    }
    return false;
}

void child_become(const char *const *argv)
{
    char *const *arguments; /* execvp changes nothing, although its type allows it */
    memcpy((void *)&arguments, (const void *)&argv, sizeof(arguments));
    execvp(arguments[0], arguments);
    int why = errno;
    char shown[SHOWN_BYTES];
    fprintf(stderr, "%s: cannot run %s: %s\n", program_invocation_short_name,
            printable_quote(slice_str(argv[0]), shown, sizeof(shown)), strerror(why));
    _exit(why == ENOENT ? EXIT_NO_SUCH_COMMAND : EXIT_CANNOT_RUN);
}

void child_exec(const char *const *argv, pid_t parent, int death_signal)
{
    prctl(PR_SET_PDEATHSIG, death_signal);
    if (getppid() != parent)
        _exit(EXIT_CANNOT_RUN);
    child_become(argv);
}

int child_exit_status(int wait_status)
{
    return WIFSIGNALED(wait_status) ? EXIT_BY_SIGNAL + WTERMSIG(wait_status)
                                    : WEXITSTATUS(wait_status);
}
