/*
 * Declarations shared by the files of the import-etcd command.
 *
 *   import.c         the options, the guards, the order of the steps and the report
 *   import_calls.c   calls to the two clusters, pages of keys, transactions and progress
 *   import_leases.c  copying the leases, and keeping them alive
 *   import_keys.c    checking, copying and comparing the keys
 *
 * Every function that returns an int returns 0 or an error code, and describes the error in `err` of
 * struct import.
 */
#ifndef RAFTKV_CMD_IMPORT_H
#define RAFTKV_CMD_IMPORT_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/etcd.h"

/* This key of the target names the source. Every transaction of an import compares and rewrites it, so
 * two imports exclude each other, and a key with a later revision was written by somebody else. */
#define IMPORT_MARK "raftkv-import-etcd"

enum {
    IMPORT_MARK_BYTES = 96, /* of its value */
    /* Of a key and its value. The rest of a request is left for the mark. */
    IMPORT_ITEM_BYTES = API_ETCD_BYTES - 256,
    IMPORT_LEASED_MAX = 4 * 1000 * 1000, /* of leases, and of keys that have one */
};

struct import_side {
    const char *name;
    struct client *client;
    struct tls *tls; /* NULL: no certificate, and the system's authorities */
    uint64_t cluster;
};

struct import_lease {
    int64_t id, ttl_s;
    uint64_t renewed_us; /* on the target; 0: not yet */
};

struct import {
    struct ctl *c; /* its `reply` is that of the last call to either side */
    struct err err;
    struct import_side source, target;
    int64_t revision; /* of the source; all its keys are read there */

    char mark[IMPORT_MARK_BYTES];
    int64_t mark_revision; /* 0: the target has no mark */
    struct buf txn;        /* the operations of the next transaction */
    unsigned txn_ops;

    struct import_lease *leases; /* of the source, sorted by id */
    size_t lease_count;
    uint64_t renew_us; /* when the next one is due; 0: never */

    uint64_t keys, leased_keys, written, deleted;
    uint64_t orphans; /* keys whose lease has ended on the source since `revision` */

    bool terminal;
    uint64_t shown_us; /* 0: no progress line is on the screen */
};

/* ---- import_calls.c ---- */

/* A request and the struct for its response, which must be zeroed and then points into the reply. */
struct import_call {
    enum etcd_rpc method;
    const struct protobuf_message *asks, *tells;
    const void *request;
    void *response;
};
int import_call(struct import *im, struct import_side *side, const struct import_call *call);
int import_range(struct import *im, struct import_side *side, const struct etcd_range_request *q,
                 struct etcd_range_response *response);
/* Reads the first key of a range. Its key is empty if there is none. */
int import_first(struct import *im, struct import_side *side, struct etcd_range_request q,
                 struct etcd_key_value *kv);
struct etcd_range_request import_all_keys(void);

/* Visits all keys but the mark. Set `side` and `revision`, and call import_next for the first key. */
struct import_cursor {
    struct import_side *side;
    int64_t revision;         /* 0: each page shows the present */
    struct etcd_key_value kv; /* the current key; empty at the end */
    struct slice encoded;     /* the same, as a message */
    struct buf page;
    struct slice rest;
    int64_t limit;
    bool last_page;
};
int import_next(struct import *im, struct import_cursor *cursor);

/* These add an operation to the next transaction, and first send that one if it is full. */
int import_put(struct import *im, const struct etcd_key_value *kv);
int import_delete(struct import *im, struct slice key);
int import_flush(struct import *im);      /* sends the operations, if there are any */
int import_write_mark(struct import *im); /* sends a transaction in any case */

void import_progress(struct import *im, const char *doing, uint64_t done, uint64_t total);
void import_progress_end(struct import *im);

/* ---- import_leases.c ---- */

/* Lists the ids, in order. The caller frees the list, also after an error. */
int import_leases_list(struct import *im, struct import_side *side, struct import_lease **list,
                       size_t *count);
int import_leases_read(struct import *im); /* sets `leases`, and refuses those that do not fit */
bool import_lease_known(const struct import *im, int64_t id);
int import_leases_copy(struct import *im);
/* Renews the leases that have used a third of their TTL. Every long loop calls it. */
int import_leases_keep(struct import *im);
/* Renews all leases, and sets `*changed` if the source now has others. */
int import_leases_finish(struct import *im, bool *changed);

/* ---- import_keys.c ---- */

int import_keys_check(struct import *im); /* counts them, and names those that do not fit */
int import_keys_copy(struct import *im);
int import_keys_verify(struct import *im);

#endif
