/*
 * Adapts the stored addresses of other clusters to a move to TLS. A cluster learns new addresses
 * only over a working link, so after a restart with TLS it may have only http URLs of its partners.
 */
#ifndef RAFTKV_SERVER_PARTNER_URL_H
#define RAFTKV_SERVER_PARTNER_URL_H

#include "lib/base/buf.h"
#include "lib/base/limits.h"

struct member;

/* Changes the URL's scheme to https if this node requires TLS of other clusters. */
void partner_url_require_tls(const struct member *me, char url[LIMIT_URL_BYTES + 1]);
/* Copies URLs, separated by commas, to the empty buffer `out`, each with the scheme https. */
int partner_url_list_with_tls(const char *urls, struct buf *out);

#endif
