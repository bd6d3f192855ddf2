/* raftkv-node restore: a subcommand with options of its own. */
#ifndef RAFTKV_CMD_NODE_RESTORE_H
#define RAFTKV_CMD_NODE_RESTORE_H

#include "lib/base/program.h"

#define RESTORE_COMMAND "restore"
#define RESTORE_SUMMARY "create the first member of a new cluster from a backup"

struct program_command restore_command(void); /* describes the command for shell completion */
/* Runs the command, whose name is argv[0], and returns the exit status. */
int restore_main(int argc, char **argv);

#endif
