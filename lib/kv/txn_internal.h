/* What the files about transactions share with each other and with the encoding of commands. */
#ifndef RAFTKV_KV_TXN_INTERNAL_H
#define RAFTKV_KV_TXN_INTERNAL_H

#include "lib/kv/txn.h"

enum { TXN_RANGE_ROWS = 10000, TXN_NUMBER_BYTES = 24 /* an int64_t as text */ };

bool txn_step_writes_key(const struct txn_step *step);
uint32_t txn_rows(struct slice steps); /* for command_weight; the steps need not be checked */
bool txn_is_lock(struct slice steps);  /* they have the form that enum command_queue requires */
bool txn_holds(const struct txn_step *condition, const struct row *row);
struct slice txn_number_text(uint64_t number, char out[TXN_NUMBER_BYTES]);

/*
 * The numbers that a transaction leaves in apply_result.batch_existed, and so in its session. The
 * first byte is 1 if they did not all fit, and the rest are base-128 varints:
 *
 *   refusal by a step     its position
 *   failed condition      for each fence and condition: the version found * 2 + whether it held
 *   put with a TTL, grant the lease
 *   delete                whether the key existed
 *   add                   the sum, created, writes, lease
 *   range delete, revoke  the number of keys, whether there are more
 *   renew                 the TTL
 */
struct txn_numbers {
    uint8_t *bytes;
    size_t len;
};
struct txn_numbers txn_numbers_begin(struct apply_result *result);
void txn_numbers_add(struct txn_numbers *n, uint64_t number);

/* Appends results, reading the state before the transaction as of version `before`. */
int txn_results_at(struct state *s, struct slice steps, const struct apply_result *result,
                   kv_version before, struct buf *out, struct err *err);

#endif
