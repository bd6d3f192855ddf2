/*
 * The reply to a forwarded request has the sender's term and commit index, as "TERM:INDEX". With them, a follower that
 * loses its majority can still tell which of its entries are the writes that it has acknowledged.
 */
#ifndef RAFTKV_SERVER_COMMIT_HEADER_H
#define RAFTKV_SERVER_COMMIT_HEADER_H

#include "lib/server/server.h"

#define COMMIT_HEADER "RaftKV-Commit"

enum { COMMIT_HEADER_BYTES = 2 * DECIMAL_BYTES };

const char *commit_header_write(const struct server *s, char out[COMMIT_HEADER_BYTES]);
bool commit_header_parse(const char *value, uint64_t *term, uint64_t *index);
/* `value` is NULL if the leader runs an earlier release. A malformed one is ignored. */
void commit_header_note(struct server *s, const char *value);

#endif
