/* The commands of raftkv-check. Each has its own file and a row in the table in main.c. */
#ifndef RAFTKV_CMD_CHECK_H
#define RAFTKV_CMD_CHECK_H

#include "lib/base/program.h"

extern const struct program_command sim_command;
extern struct program_command nodes_command; /* after nodes_command_init */
extern const struct program_command scenario_command;
extern const struct program_command explore_command;
extern const struct program_command mirror_command;
extern const struct program_command shards_command;
extern const struct program_command history_command;
extern const struct program_command run_command;
extern const struct program_command with_command;
extern const struct program_command replicas_command;
extern const struct program_command data_command;
extern const struct program_command replay_command;
extern const struct program_command recover_command;
extern const struct program_command backup_command;

void nodes_command_init(void);
/* Replaces this process with raftkv-sim, whose options end with NULL. Returns only an exit status of failure. */
int nodes_execute(const struct program_command *command, char *const *options);

/* Parses the value of --seed, or draws a seed if `text` is NULL. Returns 0, or the status of a usage error. */
int seeds_choose(const struct program_command *command, const char *text, uint64_t *seed);
/* Parses the value of --seeds, such as "1..100". */
bool seeds_parse(const char *text, uint64_t *first, uint64_t *last);

#endif
