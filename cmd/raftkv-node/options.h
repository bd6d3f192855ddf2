/* The options of raftkv-node, and their sources. */
#ifndef RAFTKV_CMD_NODE_OPTIONS_H
#define RAFTKV_CMD_NODE_OPTIONS_H

#include "cmd/raftkv-node/settings.h"
#include "lib/base/opt.h"

extern const struct opt_set options_of_node;

/* Reads the command line, the environment, the configuration file and the defaults of a container
 * image, in that order of precedence. If the command line asks for help or for the
 * version, it reads no other source. The settings are static. Returns 0 or a negative code. */
int options_read(int argc, char **argv, struct settings **settings, bool *help, struct err *err);

#endif
