/*
 * A member marks each loopback address at which it expects another member, by binding the UDP port of the same number. Only
 * processes of this machine can call such an address, so an empty node there knows at once whether anybody may miss it.
 * Any number of members can hold a mark, and it ends with the last of them. Nothing is sent to these sockets or read from them.
 */
#ifndef RAFTKV_MEMBER_PORT_MARKS_H
#define RAFTKV_MEMBER_PORT_MARKS_H

#include "lib/member/member.h"

struct port_marks {
    struct port_mark {
        unsigned port; /* 0 if it is unused */
        int fd;
    } items[RAFT_MEMBERS_MAX];
};

/* Holds the marks of these members, except `self`, and no others. With a count of 0, it releases all. */
void port_marks_hold(struct port_marks *marks, const struct member_address *members, uint32_t count,
                     raft_id self);
/* Returns true if the URL is on loopback, and certainly has no mark. */
bool port_marks_absent(const char *url);

#endif
