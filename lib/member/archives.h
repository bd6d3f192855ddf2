/* A member's copy of the table of archives, and the log that it holds for them. */
#ifndef RAFTKV_MEMBER_ARCHIVES_H
#define RAFTKV_MEMBER_ARCHIVES_H

#include "lib/member/member.h"
#include "lib/policy/archive_table.h"

struct archives;

/* ---- for the server ---- */

struct archives_view {
    struct archive_table table; /* the archives that are judged here */
    struct archive_expectation expectation;
    uint64_t held_bytes; /* the approximate size of the log from the first held entry on */
};
struct archives_view archives_view(const struct member *me);
void member_archive_withdraw(struct member *me, struct api_call *call); /* on the leader */

/* ---- for the member ---- */

struct archives *archives_new(struct member *me);
void archives_start(struct archives *a); /* called before a new replica can compact its log */
void archives_poll(struct archives *a, uint64_t now_us);
void archives_close(struct archives *a); /* the member's done queue must be run afterwards */
void archives_free(struct archives *a);

/* Returns whether the cluster is one that an archiver follows: neither a standby nor a detached shard. */
bool archives_concern(const struct state_header *h);
/* Records a request that the confirmed leader serves with the entries after `after`. */
void archives_report(struct archives *a, const struct log_query *q, raft_index after);
void archives_told(struct archives *a,
                   const char *text); /* the leader's PEER_ARCHIVES_HEADER, or "" */
/* Writes the table for the reply to a heartbeat. Returns false instead if the leader lacks nothing of it. */
bool archives_reply(const struct archives *a, char out[ARCHIVE_TABLE_BYTES]);
void archives_replied(void *member, const char *text); /* the same text, on the leader */
void archives_set_space(struct archives *a,
                        uint64_t bytes); /* the disk space that the hold may take */

#endif
