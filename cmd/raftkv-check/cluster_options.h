/* The options of the commands that start real nodes and inject faults. Each command adds its own fields to a row. */
#ifndef RAFTKV_CMD_CHECK_CLUSTER_OPTIONS_H
#define RAFTKV_CMD_CHECK_CLUSTER_OPTIONS_H

#define NODES_OPTION(...)                                                                          \
    {.name = "nodes",                                                                              \
     .type = OPT_UINT,                                                                             \
     .argument = "N",                                                                              \
     .help = "number of nodes to start",                                                           \
     .min = 1,                                                                                     \
     __VA_ARGS__}
#define FAULTS_OPTION(...) {.name = "faults", .type = OPT_STRING, .argument = "NAME,…", __VA_ARGS__}
#define SEED_OPTION(...)   {.name = "seed", .type = OPT_STRING, .argument = "N", __VA_ARGS__}

#endif
