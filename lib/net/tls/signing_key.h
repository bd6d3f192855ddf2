/* The key with which etcd signs JWTs. RaftKV signs nothing, but binds logins to a digest of that key. */
#ifndef RAFTKV_NET_SIGNING_KEY_H
#define RAFTKV_NET_SIGNING_KEY_H

#include <limits.h>

#include "lib/base/err.h"
#include "lib/base/secret.h"

/* The options of --auth-token=jwt. One that is not given is empty. */
struct signing_key {
    char method[PATH_MAX], private_path[PATH_MAX], public_path[PATH_MAX];
};

/* Reads and checks the files. The digest depends on the method and on the key, but not on the encoding of a key
 * pair. Returns 0 or ERR_USAGE. */
int signing_key_digest(const struct signing_key *k, uint8_t out[SECRET_KEY_BYTES], struct err *err);

#endif
