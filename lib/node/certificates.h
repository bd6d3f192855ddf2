/*
 * A node's TLS files: they are read at startup, and a thread reads them again every second and on
 * request. Comparing their contents notices every way of replacing a file, such as the exchange of
 * symbolic links by Kubernetes, and a file system that hangs delays only that thread.
 */
#ifndef RAFTKV_NODE_CERTIFICATES_H
#define RAFTKV_NODE_CERTIFICATES_H

#include "lib/node/node.h"

struct worker;

/* All fields are NULL on a node without TLS. */
struct certificates {
    struct tls *tls; /* of raftkv-node */
    /* NODE_TLS_SETS pointers, each of which may be NULL. The thread may outlive this struct. */
    struct tls **sets;
    struct worker *reloader;
};

/* Reads the files, and makes the process's outgoing connections use them. */
int certificates_start(struct certificates *c, const struct node_options *options, struct err *err);
/* Logs the settings that admit more than an operator may expect, with or without TLS. */
void certificates_warn(const struct certificates *c, const struct node_options *options);
void certificates_reload(struct certificates *c);
/* Called when no connection is left. */
void certificates_stop(struct certificates *c);

#endif
