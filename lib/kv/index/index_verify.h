/* Checks the indexes of a stored state against its keys. The memory that this takes does not depend on
 * the size of the state. */
#ifndef RAFTKV_KV_INDEX_VERIFY_H
#define RAFTKV_KV_INDEX_VERIFY_H

#include "lib/kv/state.h"

struct index_fault {
    /* The name of the index. It is empty if the fault belongs to none, and `key` is then the key of a
     * system row. */
    struct slice index;
    struct slice key; /* empty if the fault does not concern one key */
    const char *what;
};
typedef void index_fault_visitor(void *argument, const struct index_fault *fault);

/* Calls `visit`, which must not use the base, for each fault. `header` is that of the base, which must
 * be in format 3. Returns 0 or an error from the base. */
int index_verify(const struct state_base *base, const struct state_header *header,
                 index_fault_visitor *visit, void *argument, struct err *err);

#endif
