/* raftkv-check: the table of commands. Each command has its own file. */
#include <string.h>

#include "cmd/raftkv-check/check.h"
#include "lib/base/complete.h"
#include "lib/check/run/temporary.h"

/* Options for jemalloc. A process that simulates one cluster after another is faster if it keeps
 * its pages and clears them itself than if it returns them to the kernel. */
extern const char *malloc_conf;
const char *malloc_conf = "dirty_decay_ms:-1,muzzy_decay_ms:-1,thp:always";

/* clang-format off */
static const struct program_command *const commands[] = {
    PROGRAM_HEADING("Commands for your data"),
    &backup_command,
    &replicas_command,
    &data_command,
    &replay_command,
    &recover_command,

    PROGRAM_HEADING("Commands for testing your programs and machines"),
    &with_command,
    &run_command,
    &history_command,

    PROGRAM_HEADING("Commands for RaftKV's developers"),
    &sim_command,
    &nodes_command,
    &scenario_command,
    &explore_command,
    &mirror_command,
    &shards_command,
    nullptr,
};
/* clang-format on */

static const char footer[] =
    "Exit codes: 0 done, 2 usage, 3 a recovery is incomplete, 9 a check found a violation,\n"
    "10 a check was inconclusive, 70 internal error.\n";

static void complete(struct completion *c, const char *)
{
    if ((c->command != &run_command && c->command != &with_command) || !c->option ||
        strcmp(c->option->name, "faults") != 0)
        return;
    complete_behind(c, ",+");
    for (unsigned i = 0; fault_at(i); i++)
        if (c->command == &run_command || !temporary_refuses(fault_at(i)))
            complete_offer(c, slice_str(fault_at(i)->name), fault_at(i)->summary);
}

int main(int argc, char **argv)
{
    static const struct program program = {
        .name = "raftkv-check",
        .summary = "Tests RaftKV's guarantees, and verifies its data directories and backups.",
        .commands = commands,
        .footer = footer,
        .complete = complete,
    };
    nodes_command_init();
    return program_main(&program, argc, argv);
}
