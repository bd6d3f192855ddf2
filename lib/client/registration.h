/*
 * Keeps a key alive, for raftkv-ctl put -- CMD and libraftkv. Unlike a lock, a registration is never lost for
 * good: it writes its key again whenever that is absent.
 *
 * The key is ours while it has our lease. The lease is granted before the key is written, so that this can be
 * told even after a write with an unknown outcome, and so that revoking it cannot delete the key of another
 * writer. Such a key is replaced only if it has our value and our TTL, as that of the program's previous run has, because
 * any other key would be lost when the registration ends. Only the first write does that, so that two registrations
 * of one key do not alternate. An empty value replaces nothing, because the locks of etcd have that value.
 */
#ifndef RAFTKV_CLIENT_REGISTRATION_H
#define RAFTKV_CLIENT_REGISTRATION_H

#include "lib/client/lock_holder.h"

struct registration {
    /* The key, its lease, and the means to end the renewals. `trouble` is the result of the last round, and
     * `changed` is called after each. */
    struct lock_holder hold;
    struct slice value;
    bool written;  /* the key has been ours at some time */
    bool restored; /* the last round has created the key */
};

/* The key and the value must outlive the registration. */
void registration_init(struct registration *r, struct slice key, struct slice value,
                       uint64_t ttl_ms, void (*changed)(void *argument), void *argument);
/* One round: renews or grants the lease, reads the key, and writes it if necessary. Fails with
 * ERR_PRECONDITION_FAILED if another writer has the key, or if a fence of the client does
 * not hold. The client's reads become linearizable. */
[[nodiscard]] int registration_refresh(struct registration *r, struct client *c,
                                       struct client_reply *reply, struct err *err);
/* Returns whether a failure of registration_refresh is due to an outage. */
bool registration_is_outage(int code, const struct client_reply *reply);
/* Makes further rounds until lock_holder_end. It replaces the client's `stop`, and may shorten its timeout. */
void registration_keep(struct registration *r, struct client *c, struct client_reply *reply);
/* Deletes the key if it is ours, whatever the client's fences say. Call it after the rounds have ended. */
[[nodiscard]] int registration_withdraw(struct registration *r, struct client *c,
                                        struct client_reply *reply, struct err *err);

#endif
