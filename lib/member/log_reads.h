/* Serves pages of the committed log; see log_reads.c. */
#ifndef RAFTKV_MEMBER_LOG_READS_H
#define RAFTKV_MEMBER_LOG_READS_H

#include "lib/member/member.h"

void member_log_read(struct member *me, struct api_call *call);

/* Returns true if the request is one of this file's. `refusal` is NULL if the replica allows the read. */
bool log_reads_answered(struct member *me, const struct replica_request *request,
                        const struct replica_answer *refusal);
void log_reads_iterate(struct member *me, uint64_t now_us); /* after replica_iterate() */
void log_reads_stop(struct member *me);                     /* after replica_free() */

#endif
