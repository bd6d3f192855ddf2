/* The calls that export this member's state, and that shrink its files. */
#ifndef RAFTKV_MEMBER_MAINTENANCE_H
#define RAFTKV_MEMBER_MAINTENANCE_H

#include "lib/member/member.h"

/* Both concern at least the entries that this member has applied, and have no timeout. */
void member_export(struct member *me, struct api_call *call);
void member_defragment(struct member *me, struct api_call *call);

#endif
