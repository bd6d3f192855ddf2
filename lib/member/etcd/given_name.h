/*
 * The name that a member of raftkv-etcd was given, as items of a list of URLs (net/url_list.h). It may be too long
 * for one item and may have any character, so it is written in base64, in two halves: "ID=<HALF,ID=>HALF".
 */
#ifndef RAFTKV_MEMBER_ETCD_GIVEN_NAME_H
#define RAFTKV_MEMBER_ETCD_GIVEN_NAME_H

#include "lib/base/buf.h"

enum { GIVEN_NAME_BYTES = 255 };

bool given_name_valid(const char *name); /* it has 1 to GIVEN_NAME_BYTES bytes of UTF-8 */
void given_name_append(struct buf *list, uint64_t id, const char *name); /* unless it is invalid */
/* Takes the next valid name, and advances `*rest`. The text may be untrusted. Returns false at the end. */
bool given_name_next(const char **rest, uint64_t *id, char name[GIVEN_NAME_BYTES + 1]);

#endif
