/* The layout in which raftkv-etcd converts the directories of an etcd, under faults. */
#ifndef RAFTKV_NODES_CONVERSION_INTERNAL_H
#define RAFTKV_NODES_CONVERSION_INTERNAL_H

#include "lib/check/nodes/client_internal.h"

enum { CONVERSION_MEMBERS_MAX = 5 };

/* A key, its value, the revisions of its creation and its last change, and its number of writes. */
#define CONVERSION_KEY_FORMAT "%s=%" PRIu64 "@%" PRIu64 "-%" PRIu64 "#%" PRIu64 " "

struct etcd_outcome {
    bool allowed;      /* the log has every acknowledged write */
    uint64_t revision; /* its last one */
    const char *keys;  /* in that format, or "compacted" */
};

/* ---- etcd_logs.c ---- */
void etcd_logs_draw(unsigned members);
void etcd_logs_write(unsigned member, const char *data_dir);
/* Returns what a member's whole log gives, as of a revision or, if that is 0, at its end. */
struct etcd_outcome etcd_logs_outcome(unsigned member, uint64_t at);

/* ---- conversion.c ---- */
void conversion_register(void);
void conversion_run(void); /* in place of run_seed */
/* These are told of each entry that a node has applied, and of each line of its log. */
void conversion_applied(struct node *n, const struct state_header *after);
void conversion_logged(struct node *n, const char *line);

#endif
