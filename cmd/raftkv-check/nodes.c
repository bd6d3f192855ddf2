/* raftkv-check nodes: starts raftkv-sim, which cannot be part of this program because it has no real network. */
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/nodes_options.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/nodes.h"

struct program_command nodes_command;

int nodes_execute(const struct program_command *command, char *const *options)
{
    char path[PATH_MAX] = "raftkv-sim";
    struct err err;
    size_t count = 0;
    while (options[count])
        count++;
    char **arguments = mem_calloc(count + 2, sizeof(*arguments));
    arguments[0] = path;
    memcpy(arguments + 1, options, count * sizeof(*arguments));
    if (program_beside("raftkv-sim", path, sizeof(path)))
        execv(path, arguments);
    err_errno(&err, ERR_IO, errno,
              "cannot start %s, which must be in the same directory as this program", path);
    mem_free(arguments);
    return command_failed(command, &err);
}

static int run_nodes(int, const char *const *)
{
    char *const *arguments = program_arguments();
    uint64_t first, last;
    bool skipped[NODES_ITEMS];
    /* Here an error names the program that the user has started. */
    int status = nodes_options_read(&nodes_command, &first, &last, skipped);
    if (status != EXIT_DONE)
        return status;
    while (strcmp(*++arguments, nodes_command.name) != 0)
        continue;
    return nodes_execute(&nodes_command, arguments + 1);
}

void nodes_command_init(void)
{
    nodes_command = nodes_command_with(run_nodes);
}
