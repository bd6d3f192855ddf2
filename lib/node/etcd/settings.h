/* Turns etcd's flags into the options of a node. */
#ifndef RAFTKV_NODE_ETCD_SETTINGS_H
#define RAFTKV_NODE_ETCD_SETTINGS_H

#include <limits.h>

#include "lib/base/log.h"
#include "lib/net/tls/signing_key.h"
#include "lib/net/url_groups.h"
#include "lib/node/etcd/flags.h"
#include "lib/node/node.h"

enum { SETTINGS_URLS_MAX = PORTS_MAX, SETTINGS_CIPHERS_BYTES = 256 };

/* `node` points into the other fields and into the flags, so neither may move. */
struct etcd_settings {
    struct node_options node; /* complete except for the sizes that follow from the memory limit */
    struct log_options log;   /* without its outputs */

    struct node_etcd etcd;
    struct member_etcd member;
    char name[LIMIT_NAME_BYTES + 1], advertise[LIMIT_URL_BYTES + 1];
    char client_urls[SETTINGS_URLS_MAX * (LIMIT_URL_BYTES + 1)];
    struct url_groups peer_urls;
    char data_dir[PATH_MAX], own_dir[PATH_MAX + sizeof(MEMBER_ETCD_FOLDER)];
    char ciphers[SETTINGS_CIPHERS_BYTES];
    struct err cluster_flaw;
    struct signing_key signing_key;
    uint8_t login_key[SECRET_KEY_BYTES];
    bool set_member_local_addr; /* the feature gate SetMemberLocalAddr */
};

/* Checks the flags against each other, and adds warnings to their notes. It reads no file. Returns 0 or
 * ERR_USAGE. */
int etcd_settings_convert(struct flags *f, struct etcd_settings *out, struct err *err);

/* Reads the key of --auth-token=jwt, if there is one, and binds logins to it. Returns 0 or ERR_USAGE. */
int etcd_settings_read_key(struct etcd_settings *s, struct err *err);

/* Turns any name into a valid one of a member. A name that has to change gets a hash of the original
 * as its suffix, so that different names remain different. */
void etcd_settings_name(struct slice name, char out[LIMIT_NAME_BYTES + 1]);

#endif
