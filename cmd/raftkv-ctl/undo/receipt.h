/* Records the writes of one command, and prints the command that undoes them all. */
#ifndef RAFTKV_CMD_CTL_RECEIPT_H
#define RAFTKV_CMD_CTL_RECEIPT_H

#include "cmd/raftkv-ctl/ctl.h"

struct receipt {
    uint64_t first, last, writes; /* the lowest and the highest version, and the number of writes */
    uint64_t began_ms;
    bool has_leases; /* the undo needs --with-leases */
    bool has_keys;
    char prefix[LIMIT_KEY_BYTES + 1]; /* that all keys share, up to a zero byte */
};

void receipt_init(struct receipt *r);                      /* call it before the first write */
void receipt_add_key(struct receipt *r, struct slice key); /* or a prefix of several */
void receipt_add_write(struct receipt *r, uint64_t version);
/* Prints nothing if there was no write. It may overwrite c->reply. */
void receipt_print(struct ctl *c, const struct receipt *r);
/* Prints the command that returns a prefix to its present state, if its changes may end without a receipt: they are
 * too large for one write, or the prefix spans shards. */
void receipt_print_return(struct ctl *c, struct slice prefix, bool is_large);

#endif
