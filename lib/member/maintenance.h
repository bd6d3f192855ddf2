/* The calls that export this member's state, and that shrink its files. */
#ifndef RAFTKV_MEMBER_MAINTENANCE_H
#define RAFTKV_MEMBER_MAINTENANCE_H

#include "lib/member/member.h"

/* Notes the commit index and the term of the leader that has answered a forwarded write. */
void member_note_commit(struct member *me, raft_index index, raft_term term);
/* Includes all entries that this member has and knows to be committed. It refuses the call if those do not reach both
 * the version `needed` and the log index `needed_index`. It has no timeout.
 * Nothing is sent unless `authorize` returns 0 once the state has been chosen. */
typedef int export_authorizer(const struct api_call *call, struct err *err);
void member_export(struct member *me, struct api_call *call, kv_version needed,
                   raft_index needed_index, export_authorizer *authorize);
/* Concerns at least the entries that this member knows to be committed, and has no timeout. */
void member_defragment(struct member *me, struct api_call *call);
/* Ends the call when the events that a compaction at request.version discards have left kv.db. A
 * timeout of 0 means none. */
void member_await_compaction(struct member *me, struct api_call *call);

#endif
