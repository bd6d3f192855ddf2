/*
 * Questions to the system's resolver. They may block for many seconds, so only the threads of names.c ask them.
 *
 * An answer is a list of numeric addresses or of host names, separated by commas.
 */
#ifndef RAFTKV_NET_RESOLVER_H
#define RAFTKV_NET_RESOLVER_H

#include "lib/base/buf.h"

enum resolver_question {
    /* The subject of these is a host name. */
    RESOLVER_ADDRESSES, /* its addresses of both families, in the order of preference */
    RESOLVER_IPV4,
    RESOLVER_IPV6,
    /* The subject of these is a numeric address. */
    RESOLVER_NAMES,    /* its name and aliases, of which the C library takes only one from DNS */
    RESOLVER_POINTERS, /* all of its PTR records, of which a pod has one for each service */
};

/* Fills the empty `answer`, and returns whether it is definite, which an empty one may be too. `last` is the previous
 * answer, or "". After a failure, `answer` is empty, or has the items of `last` in place of those that are in doubt. */
bool resolver_ask(enum resolver_question question, const char *subject, const char *last,
                  struct buf *answer);

/* Adds the names in the PTR records of a DNS message to `answer`. */
void resolver_read_pointers(struct slice message, struct buf *answer);

/* Returns the first item of `*list`, which must not be empty, and advances `*list` to the next. */
struct slice resolver_next_item(const char **list);

/* Prepares the whole process for fault injection, before any question is asked. */
void resolver_faults_enable(void);
bool resolver_has_faults(void);
/* While `silent` is set, no question is answered. Any thread may call this. */
void resolver_silence(bool silent);

#endif
