/*
 * Records clients' requests and responses as JSON lines, in the format described under FORMATS
 * in raftkv-check-history(1). Each line gets its timestamp and its position in the file under one
 * lock, so the file is in time order.
 *
 * An operation ends in one of three ways:
 *
 *     ok     It succeeded. For a read, this includes "no such key".
 *     fail   It was certainly not applied: every attempt was refused, or its condition did not
 *            hold, in which case the line has the key's actual version. A read without a
 *            response also fails, because it tells nothing about the state.
 *     info   It may have been applied, or may still be. The process performs no further
 *            operations; its client continues with a new process number and a new session.
 */
#ifndef RAFTKV_RUN_RECORD_H
#define RAFTKV_RUN_RECORD_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>

#include "lib/base/buf.h"
#include "lib/check/run/stats.h"
#include "lib/client/client.h"

enum record_op {
    RECORD_GET,
    RECORD_PUT,
    RECORD_DELETE,
    RECORD_CAS,
    RECORD_APPEND,
    RECORD_SCAN,
    RECORD_BATCH
};

struct record_call {
    enum record_op op;
    struct slice key;    /* for a scan, the prefix; for a batch, its operations as JSON */
    struct slice value;  /* for put, append and cas */
    struct slice expect; /* for cas; NULL data means that the key must be absent */
};

enum record_end { RECORD_OK, RECORD_FAIL, RECORD_INFO };

struct record_result {
    bool has_version, has_index, has_deleted, deleted;
    bool unmet; /* it failed because its condition did not hold */
    uint64_t version, index;
    struct slice value;          /* result of a get; NULL data means no such key */
    const struct api_page *page; /* result of a scan */
};

struct recorder {
    FILE *file; /* buffers the writes to `fd` */
    int fd;
    uint64_t began_us;
    pthread_mutex_t lock;
    struct stats stats;
    uint32_t processes; /* process numbers assigned so far */
    uint64_t lines;
    bool sharded;     /* scans and batches say so; set it before the first line */
    atomic_int error; /* errno of the first failed write; nothing is written after it */
    /* Optional, and set before the first line. Any thread may call it while a write to a pipe is
     * blocked; if it returns true, the write fails. */
    bool (*give_up)(void *argument);
    void *argument;
};

int recorder_open(struct recorder *r, const char *path, struct err *err);
/* Restarts the clock of the history at zero. Must be called before the first line is written. */
void recorder_begin(struct recorder *r);
int recorder_close(struct recorder *r, struct err *err);
uint32_t recorder_process(struct recorder *r); /* assigns a new process number */
uint64_t recorder_now_us(const struct recorder *r);
void recorder_invoke(struct recorder *r, uint32_t process, const struct record_call *call);
void recorder_return(struct recorder *r, uint32_t process, const struct record_call *call,
                     enum record_end end, const struct record_result *result);

/* One line of a history of versioned records; see lib/check/history/README.md. */
struct record_versioned {
    const char *kind;
    const char *watcher; /* NULL for a call, which has an outcome and counts in the statistics */
    const char *request; /* the members of a JSON object, or NULL */
    struct slice reply;  /* a JSON object, or empty */
    uint64_t sent_us;    /* 0 if it does not apply */
    enum record_end end;
    bool unmet, writes;
};
/* Begins such a history, and declares that it will have every write. */
void recorder_about(struct recorder *r, unsigned drift_percent);
void recorder_versioned(struct recorder *r, const struct record_versioned *record);

/* Classifies the result of a call to the client library by the rules above. */
enum record_end record_end_of(bool write, int code, const struct client_reply *reply);
bool record_op_writes(enum record_op op);

#endif
