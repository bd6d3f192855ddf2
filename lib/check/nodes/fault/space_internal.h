/* The layout in which disks or the quota fill up, and the operator gets the store back by deleting data. */
#ifndef RAFTKV_NODES_SPACE_INTERNAL_H
#define RAFTKV_NODES_SPACE_INTERNAL_H

#include "lib/check/nodes/client/client_internal.h"

enum { SPACE_HISTORY_S = 40 }; /* the --history-time of raftkv-node */

/* ---- space.c ---- */
void space_register(void);
void space_run(void); /* in place of run_seed */

/* ---- space_calls.c. Each repeats its calls, and ends the run if they keep failing after the last fault. ---- */

void space_pause(uint64_t began, const char *what); /* between the attempts since `began` */
void space_set_up(void); /* the first keys, the users, and the mirror or the shards */
/* Writes about that many bytes of data within that time. Returns false if it has stopped for lack of space, which
 * it does only with `may_be_refused`. */
bool space_write(uint64_t bytes, uint64_t duration, bool may_be_refused);
void space_log_in(void);
void space_read(void);         /* the store must have exactly the data that was acknowledged */
bool space_read_history(void); /* returns false if all writes are too old for that */
void space_back_up(void);
void space_delete_nothing(void);  /* a key that does not exist */
void space_delete_some(void);     /* two of every five keys */
bool space_keys_fill_quota(void); /* the keys that remain, apart from any history */
void space_delete_all(
    bool may_not_fit); /* then one DeleteRange may be refused, but not its parts */
void space_compact(void);
void space_disarm(void);
/* Both check the size of the member's file if the call succeeds. The first tries it only once. */
void space_try_defragment(const struct node *n);
void space_defragment(const struct node *n);
void space_write_probe(void);
bool space_has_probe(const struct node *n); /* it asks only once */

#endif
