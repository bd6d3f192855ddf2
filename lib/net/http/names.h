/*
 * Resolves the host names in URLs for libcurl, and caches their addresses.
 *
 * A known address is used until the name resolves to another one, so an unresponsive or failing
 * resolver does not delay calls to a host that was resolved once. A name is looked up when it is
 * first used, and again in the background after a call to it has failed. Each lookup runs on its
 * own thread, and a name has at most one lookup at a time.
 *
 * Use it only on the loop's thread.
 */
#ifndef RAFTKV_NET_NAMES_H
#define RAFTKV_NET_NAMES_H

#include <stdint.h>

#include "lib/net/loop.h"

struct names;
struct name;

/* Prepares the whole process for fault injection: from now on, localhost is looked up like any
 * other name. */
void names_faults_enable(void);
/* While `silent` is set, no lookup finishes. Any thread may call this. */
void names_silence(bool silent);

/* `ended` is called whenever a lookup has finished, successfully or not. */
struct names *names_new(struct loop *l, void (*ended)(void *), void *argument);
void names_free(struct names *n); /* does not wait for running lookups */

/* Returns the cache entry for the URL's host name, or NULL if the host needs no lookup. The
 * entry is valid until the next call. */
struct name *names_find(struct names *n, const char *url);
/* Starts a lookup, unless one is running or was started very recently. */
void name_look_up(struct name *name);
bool name_looked_up(const struct name *name); /* returns whether a lookup is running */
/* Returns "HOST:PORT:ADDRESS,ADDRESS", as CURLOPT_RESOLVE expects, or NULL if no address is
 * known. */
const char *name_addresses(const struct name *name);
/* Returns a number that identifies this result of a lookup among those of all names. */
uint64_t name_version(const struct name *name);

#endif
