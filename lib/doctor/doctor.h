/*
 * Doctor queries every endpoint and member, and reports each problem with advice on how to fix it. It
 * serves both raftkv-ctl doctor and GET /debug/doctor.
 */
#ifndef RAFTKV_DOCTOR_DOCTOR_H
#define RAFTKV_DOCTOR_DOCTOR_H

#include "lib/client/client.h"

enum { DOCTOR_REPORT_BYTES = 2 << 20 };

/* What a node knows when it runs doctor itself. Its own URL must be the first endpoint. */
struct doctor_inside {
    struct member_address addresses[RAFT_MEMBERS_MAX]; /* at which it reaches the members */
    size_t address_count;
    bool auth_enabled;
};

struct doctor_options {
    struct client *endpoints;
    struct client_options how; /* for the clients of the members and of other shards */
    bool json;
    bool waits;      /* the caller needs `member_may_stop` */
    bool production; /* each missing step of the checklist for production counts as a finding */
    bool has_credentials;
    uint64_t trust; /* what each member should report as in struct tls_status, or 0 if unknown */
    /* NULL for a client. A node makes no trial write, and leaves out the notes on indexes, which depend on the
     * rights of the user. */
    const struct doctor_inside *inside;
};

struct doctor_verdict {
    unsigned findings;
    /* All voters are ready, and writes commit. With three voters or more, writes would also go on if any one were stopped. */
    bool member_may_stop;
};

/* Writes the report into an empty buffer, as lines of text or as a JSON object. If the endpoints lead to several clusters,
 * it is that of the first which does not pass. The function blocks for several of the clients' timeouts if
 * nodes hang. Fails if no endpoint answers and one of them has denied access. */
int doctor_run(const struct doctor_options *options, struct buf *report,
               struct doctor_verdict *verdict, struct err *err);
/* Returns whether the command succeeds with this verdict. */
bool doctor_passes(const struct doctor_options *options, const struct doctor_verdict *verdict);

#endif
