/* What other layers ask about a member of raftkv-etcd that has no cluster yet. */
#ifndef RAFTKV_MEMBER_ETCD_BOOTSTRAP_H
#define RAFTKV_MEMBER_ETCD_BOOTSTRAP_H

struct member;

/* Returns whether the member waits for the other founders of an empty cluster, which has no users. */
bool bootstrap_awaits_founders(const struct member *me);

#endif
