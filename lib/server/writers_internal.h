/* The report on who writes most. Only the leader counts, because only it sees every write together with its result. */
#ifndef RAFTKV_SERVER_WRITERS_INTERNAL_H
#define RAFTKV_SERVER_WRITERS_INTERNAL_H

#include "lib/api/writers.h"
#include "lib/server/server_internal.h"

struct writers *writers_new(void);
void writers_free(struct writers *w);
void writers_iterate(struct server *s, uint64_t now_us);
void writers_state_replaced(struct writers *w);
/* Counts a request whose entry has been committed. */
void writers_count(struct server *s, const struct api_request *q);
struct api_history writers_history(const struct server *s); /* needs a replica */
void writers_serve(struct server *s, struct api_call *call);

#endif
