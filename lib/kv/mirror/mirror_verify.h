/* What the checks of stopped nodes need to know about mirrors. */
#ifndef RAFTKV_KV_MIRROR_VERIFY_H
#define RAFTKV_KV_MIRROR_VERIFY_H

#include "lib/kv/state.h"

/* `key` is that of a system row, or empty if the fault is in the header. */
typedef void mirror_fault_visitor(void *argument, struct slice key, const char *what);

/* Checks the mirror's record, the journal and the stored parts of a version against each other and
 * against the header. Faults go to `visit`; the result is 0 or an error from the base. */
int mirror_verify(const struct state_base *base, const struct state_header *header,
                  mirror_fault_visitor *visit, void *argument, struct err *err);

/* Returns the version after which the cluster's own entries wrote all rows, each at the log index
 * version - shift. An older row may have been imported, or written under another shift. */
kv_version mirror_own_after(const struct state_header *h);

struct mirror_changes {
    void (*key)(void *self, const struct row *row, bool deleted);
    void (*session)(void *self, const char *client);
    void *self;
};
/* Reports the keys and sessions in these two parts of a page. */
void mirror_page_changes(struct slice items, struct slice sessions,
                         const struct mirror_changes *visit);
/* Reports the keys and sessions that the payload of a COMMAND_MIRROR carries. Returns whether the
 * step may also remove all other sessions. */
bool mirror_step_changes(struct slice step, const struct mirror_changes *visit);
/* Reports the keys in a system row that is a part of a version, and nothing for any other row. */
void mirror_part_changes(const struct row *row, const struct mirror_changes *visit);

#endif
