/* A short list of members and their hosts, and its text in headers and files: "ID@HOST,ID@HOST". */
#ifndef RAFTKV_MEMBER_HOST_LIST_H
#define RAFTKV_MEMBER_HOST_LIST_H

#include "lib/base/hash.h"
#include "lib/base/limits.h"
#include "lib/raft/raft.h"

enum {
    HOST_LIST_MAX = 2 * RAFT_MEMBERS_MAX,
    HOST_LIST_BYTES = HOST_LIST_MAX * (HEX64_BYTES + LIMIT_URL_BYTES + 1),
};

struct host_item {
    raft_id id;
    char host[LIMIT_URL_BYTES + 1];
};

struct host_list {
    uint32_t count;
    struct host_item items[HOST_LIST_MAX]; /* the oldest is first */
};

/* These two append an item, and drop the oldest item of a full list. A URL without a host is
 * ignored. */
void host_list_add(struct host_list *l, const struct host_item *item);
void host_list_add_url(struct host_list *l, raft_id id, const char *url);
void host_list_remove(struct host_list *l, uint32_t position);
bool host_list_has_id(const struct host_list *l, raft_id id);
bool host_list_has_host(const struct host_list *l, const char *host);

const char *host_list_encode(const struct host_list *l, char out[HOST_LIST_BYTES]);
/* Decodes the items up to the first invalid one. `text` may be NULL. */
void host_list_decode(const char *text, struct host_list *out);

#endif
