/* Starting CMD; see child.h. */
#include "cmd/raftkv-ctl/child.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/base/path.h"
#include "lib/client/auth_options.h"
#include "lib/client/tls_options.h"

enum { EXIT_CANNOT_RUN = 126, EXIT_NO_SUCH_COMMAND = 127, EXIT_BY_SIGNAL = 128 };

int child_own_operands(int argc, const char *const *argv)
{
    int own = 0;
    while (own < argc && !operand_is_literal(argv[own]))
        own++;
    return own;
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
}

void child_export_number(const char *name, uint64_t value)
{
    char text[DECIMAL_BYTES];
    decimal(value, text);
    setenv(name, text, 1);
}

void child_exec(const char *const *argv, pid_t parent, int death_signal)
{
    size_t count = 0;
    while (argv[count])
        count++;
    char **arguments = mem_dup(argv, (count + 1) * sizeof(*argv));
    prctl(PR_SET_PDEATHSIG, death_signal);
    if (getppid() != parent)
        _exit(EXIT_CANNOT_RUN);
    execvp(arguments[0], arguments);
    int why = errno;
    char shown[SHOWN_KEY_BYTES];
    ctl_note("cannot run %s: %s", shown_key(argv[0], shown), strerror(why));
    _exit(why == ENOENT ? EXIT_NO_SUCH_COMMAND : EXIT_CANNOT_RUN);
}

int child_exit_status(int wait_status)
{
    return WIFSIGNALED(wait_status) ? EXIT_BY_SIGNAL + WTERMSIG(wait_status)
                                    : WEXITSTATUS(wait_status);
}
