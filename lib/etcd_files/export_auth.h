/* The users and roles of an export; see export.h. */
#ifndef RAFTKV_ETCD_FILES_EXPORT_AUTH_H
#define RAFTKV_ETCD_FILES_EXPORT_AUTH_H

#include "lib/etcd_files/bolt_write.h"
#include "lib/kv/auth/auth.h"

/* Writes the buckets auth, authRoles and authUsers. */
void export_auth_write(const struct auth *a, struct bolt_writer *w);
/* Calls `tell` with a sentence for each kind of thing that those buckets lack. */
void export_auth_losses(const struct auth *a, void (*tell)(void *self, const char *text),
                        void *self);

#endif
