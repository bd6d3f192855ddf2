/* Starting CMD; see child.h. */
#include "cmd/raftkv-ctl/child.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/path.h"
#include "lib/client/auth_options.h"
#include "lib/client/tls_options.h"

int child_own_operands(int argc, const char *const *argv)
{
    int own = 0;
    while (own < argc && !operand_is_literal(argv[own]))
        own++;
    return own;
}

bool child_exists(const char *name)
{
    const char *at = getenv("PATH");
    if (strchr(name, '/'))
        return access(name, F_OK) == 0;
    for (at = at ? at : "/bin:/usr/bin"; name[0]; at++) {
        char path[PATH_MAX];
        const int len = (int)strcspn(at, ":");
        snprintf(path, sizeof(path), "%.*s%s%s", len, at, len > 0 ? "/" : "", name);
        if (access(path, F_OK) == 0)
            return true;
        at += len;
        if (!*at)
            break;
    }
    return false;
}

int child_check(const struct ctl *c, const char *name)
{
    char shown[SHOWN_KEY_BYTES];
    const bool exists = child_exists(name);
    if (exists && (!strchr(name, '/') || access(name, X_OK) == 0))
        return EXIT_DONE;
    ctl_note("%s: cannot run %s: %s", c->command->name, shown_key(name, shown),
             strerror(exists ? EACCES : ENOENT));
    return exists ? EXIT_CANNOT_RUN : EXIT_NO_SUCH_COMMAND;
}

static void export_file(const char *name, const char *path)
{
    char lasting[PATH_MAX];
    if (path)
        setenv(name, path_lasting(path, lasting) ? lasting : path, 1);
    else
        unsetenv(name);
}

void child_export(const struct ctl *c)
{
    unsetenv("RAFTKV_CONTEXT"); /* all that it has supplied is exported */
    setenv("RAFTKV_ENDPOINTS", c->endpoints, 1);
    export_file("RAFTKV_TLS_CA", tls_options_files.ca);
    export_file("RAFTKV_TLS_CERT", tls_options_files.cert);
    export_file("RAFTKV_TLS_KEY", tls_options_files.key);
    auth_options_export();
    if (c->fences.len > 0)
        setenv("RAFTKV_IF", (const char *)c->fences.data, 1);
    if (c->fences.len > 0 && c->reply.cluster[0])
        setenv("RAFTKV_IF_CLUSTER", c->reply.cluster, 1);
}

void child_export_number(const char *name, uint64_t value)
{
    char text[DECIMAL_BYTES];
    decimal(value, text);
    setenv(name, text, 1);
}

void child_become(const char *const *argv)
{
    char *const *arguments; /* execvp changes nothing, although its type allows it */
    memcpy((void *)&arguments, (const void *)&argv, sizeof(arguments));
    execvp(arguments[0], arguments);
    int why = errno;
    char shown[SHOWN_KEY_BYTES];
    ctl_note("cannot run %s: %s", shown_key(argv[0], shown), strerror(why));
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
