/*
 * The inspection of a store that has settled after the faults. Its requests have answers that the manual gives exactly,
 * so they need no model. They use only keys, leases and indexes that the model does not have.
 */
#ifndef RAFTKV_NODES_INSPECTION_INTERNAL_H
#define RAFTKV_NODES_INSPECTION_INTERNAL_H

#include "lib/check/nodes/client/client_internal.h"

/*
 * One request over HTTP and its response. All texts have this notation:
 *
 *   '         a double quote
 *   <TEXT>    TEXT in base64
 *   ~N~TEXT~  TEXT, N times
 *   $N $U $C  the name and the URL of the node, and the id of its cluster
 *   $I $P     its member id, and its peer URL without the last digit
 *   $S        a number that is new for each attempt at a dialogue
 *   $K        the field that an earlier exchange has kept
 */
struct exchange {
    /* The method, the path and perhaps a body. A path that begins with /v3 or with "etcd:" is on etcd's port. NULL
     * stands for the request that an earlier exchange has left open. */
    const char *request;
    int status; /* 0: the request is left open, and must have no complete response yet */
    /* The texts that the body must have, in their order and separated by |. One after ! must be
     * absent. */
    const char *parts;
    const char *header;  /* NAME: VALUE */
    const char *keeps;   /* the name of a field of the response */
    const char *counter; /* a sample of the metrics that the request must raise by one */
    bool waits;          /* the response may take its time */
    bool crowded;        /* many other connections send the same request at the same time */
    enum { AS_USUAL, WITHOUT_TLS, WITHOUT_CERTIFICATE } connects;
};

/* A list of exchanges ends with an empty row. */
struct dialogue {
    const char *name;
    const struct exchange *exchanges;
    bool (*applies)(void);
    bool independent; /* each exchange stands alone, so a run may send some of them */
};

/* ---- exchanges.c ---- */

/* Returns NULL if the response is the expected one, and otherwise says how it differs. */
const char *exchange_try(const struct node *n, const struct exchange *e);
json_t *exchange_body(void); /* of the last response; NULL if it is not JSON */
/* Ends the run unless the node gives these responses promptly. After a refusal that may pass, it begins again. */
void exchanges_require(const struct node *n, const struct exchange *first, size_t count);
void exchanges_close(void);

/* ---- dialogues.c ---- */
extern const struct dialogue dialogues[]; /* the last has no name */

/* ---- newcomers.c ---- */
void newcomer_passes(struct prng *p, const struct node *n); /* through the cluster of that member */

/* ---- audit.c ---- */
void audit_rotate(const struct node *n); /* as logrotate does; the node must run */

/* ---- inspection.c ---- */
void inspection_register(void);
void inspection_run(void); /* after the last call; it may leave nodes stopped */
bool inspection_explains(const struct commit *x);

#endif
