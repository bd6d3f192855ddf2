/* Starting CMD; see child.h. */
#include "cmd/raftkv-ctl/child.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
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
