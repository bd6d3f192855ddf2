/* The digests of kv_store.h, for rows and events whose large values are known only by hash. */
#ifndef RAFTKV_STORE_KV_DIGEST_H
#define RAFTKV_STORE_KV_DIGEST_H

#include "lib/store/state/kv_block.h"

struct digest kv_value_hash(struct slice value);
struct digest kv_stored_digest(const struct kv_stored *s);
struct digest kv_stored_event_digest(const struct kv_event *e);
/* The same, if the digests of both rows are known. `former` is zero if there is no such row. */
struct digest kv_event_digest_of(const struct kv_event *e, struct digest now, struct digest former);
/* Each value in table large has one owner: a row, or the former row of an event. The sums of this
 * digest over the table and over the owners are therefore equal. */
struct digest kv_large_digest(uint64_t value_id, struct digest hash);

#endif
