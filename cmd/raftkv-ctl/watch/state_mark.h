/*
 * Records how far CMD has got through the present state, so that an interrupted watch need not repeat it. The next watch reads
 * a later state, and skips the keys up to the mark that have not changed since.
 *
 * The mark is a file beside the cursor file, with the line "SCOPE VERSION KEY", whose key is in hexadecimal. A mark that is
 * damaged or has another scope is ignored, which only repeats events.
 */
#ifndef RAFTKV_CMD_CTL_STATE_MARK_H
#define RAFTKV_CMD_CTL_STATE_MARK_H

#include "cmd/raftkv-ctl/watch/cursor.h"

struct state_mark {
    uint64_t scope; /* a hash of what is watched, and of the origin; 0 if there is no mark */
    uint64_t version;
    uint8_t key[LIMIT_KEY_BYTES];
    size_t key_len;
};

uint64_t state_mark_scope(const struct cursor_file *f, const struct client_origin *origin);
bool state_mark_covers(const struct state_mark *m, uint64_t scope, const struct reply_item *item);
/* Moves the mark to a key that was handled in the state at `version`, unless it is further already. */
void state_mark_advance(struct state_mark *m, uint64_t scope, uint64_t version, struct slice key);

void state_mark_read(const struct cursor_file *f, struct state_mark *m);
/* Deletes the file if there is no mark. */
int state_mark_write(const struct cursor_file *f, const struct state_mark *m, struct err *err);

#endif
