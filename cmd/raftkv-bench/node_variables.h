/* Lists the environment variables that configure the nodes of --local, so that a result can record
 * them. */
#ifndef RAFTKV_CMD_BENCH_NODE_VARIABLES_H
#define RAFTKV_CMD_BENCH_NODE_VARIABLES_H

/* Returns the variables that set an option of the node program, as sorted words NAME=VALUE. The
 * caller frees the text with mem_free. */
char *node_variables(const char *program);

#endif
