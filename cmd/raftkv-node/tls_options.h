/* Checks that the TLS options of a node agree with each other and with its addresses. */
#ifndef RAFTKV_NODE_TLS_OPTIONS_H
#define RAFTKV_NODE_TLS_OPTIONS_H

#include "lib/node/node.h"

/* Returns 0 or ERR_USAGE. No file is read. */
int tls_options_check(const struct node_options *o, struct err *err);

#endif
