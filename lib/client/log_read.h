/* Reads a cluster's committed log, and withdraws the archives that follow it. */
#ifndef RAFTKV_CLIENT_LOG_READ_H
#define RAFTKV_CLIENT_LOG_READ_H

#include "lib/api/log_page.h"
#include "lib/client/client.h"

/* The page borrows from the reply. Like client_read, this never changes to another cluster. Fails with ERR_COMPACTED if
 * the log no longer has the entries, and with ERR_FUTURE_VERSION if the committed log ends before query->after. */
int client_log_read(struct client *c, const struct log_query *query, struct client_reply *reply,
                    struct log_page *page, struct err *err);

/* Makes the members stop holding the log for an archive and reporting on it. It may be repeated. Fails with ERR_NOT_FOUND
 * if the leader does not know the archive. */
int client_archive_withdraw(struct client *c, uint64_t id, struct client_reply *reply,
                            struct err *err);

#endif
