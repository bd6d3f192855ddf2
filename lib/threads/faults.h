/*
 * Fault injection in a running node (--enable-faults): the table of active faults, and the
 * places where they act.
 *
 *   drop, delay      outgoing requests to peers; the HTTP client checks each one
 *   isolate, pause   likewise; the node itself handles incoming requests and the core's time
 *   fsync-…, disk-…  rules of the fault VFS (lib/store/fault/fault_vfs.h)
 *   clock-…          lib/base/clock.h
 *   crash            fault_point, on whichever thread reaches that point
 *
 * The event loop changes the table, and any thread may query it. A node started without the
 * option has no table (NULL), so each injection point costs it only one comparison.
 */
#ifndef RAFTKV_THREADS_FAULTS_H
#define RAFTKV_THREADS_FAULTS_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/json/api_faults.h"
#include "lib/kv/entry.h"
#include "lib/net/http/http_client.h"

enum { FAULTS_MAX = 64 };

struct faults;

/* Returns the name of the peer at `url`, a full URL with a path, or NULL if no peer is known
 * there. */
typedef const char *fault_peer_at(void *argument, const char *url);

/* Must be called before the stores are opened and the threads are started, and only once in a
 * process. Free the result with faults_free. */
struct faults *faults_new(fault_peer_at *peer_at, void *argument);
void faults_free(struct faults *f);

/* Adds a fault and assigns its id. Returns ERR_OVERLOADED if FAULTS_MAX faults are active. */
int faults_add(struct faults *f, struct api_fault *fault, struct err *err);
int faults_remove(struct faults *f, uint64_t id); /* ERR_NOT_FOUND for an unknown id */
void faults_clear(struct faults *f);
size_t faults_list(struct faults *f, struct api_fault out[FAULTS_MAX]); /* oldest first */
size_t faults_count(struct faults *f); /* returns 0 if `f` is NULL */
bool faults_have(struct faults *f, enum api_fault_kind kind);

/* An http_fate_of callback, for the event loop. `faults` is a struct faults. */
struct http_fate faults_fate(void *faults, const char *url);

/* Returns a bit for each kind of mirror step among the entries, or 0 if `f` is NULL or has no crash
 * fault. */
unsigned fault_steps(struct faults *f, struct entry *const *entries, size_t count);

void faults_pass(struct faults *f, enum api_fault_point point, unsigned steps);
/* Reports that the calling thread has reached `point`, with entries for which fault_steps returned
 * `steps`. Does not return if a crash fault fires there. */
static inline void fault_point(struct faults *f, enum api_fault_point point, unsigned steps)
{
    if (f) {
        faults_pass(f, point, steps);
    }
}

#endif
