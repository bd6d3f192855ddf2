/* raftkv-node restore: a command beside the node, with options of its own. */
#ifndef RAFTKV_CMD_NODE_RESTORE_H
#define RAFTKV_CMD_NODE_RESTORE_H

#include "lib/base/program.h"

#define RESTORE_COMMAND "restore"
#define RESTORE_SUMMARY "make the first member of a new cluster from a backup"

struct program_command restore_command(void); /* for completion */
/* argv[0] is the command; the exit status. */
int restore_main(int argc, char **argv);

#endif
