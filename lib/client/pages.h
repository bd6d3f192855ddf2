/* Reads all pages of a scan or a lookup. They show one moment, unless the scan has `no_snapshot`. */
#ifndef RAFTKV_CLIENT_PAGES_H
#define RAFTKV_CLIENT_PAGES_H

#include "lib/client/client.h"

/* The position in a scan or a lookup. Set `scan`, and leave the other fields 0. The bounds of the
 * scan are needed only for the first page, and its limit may change between pages. */
struct client_pages {
    struct client_scan scan;
    bool done; /* the last page has been read */
    /* The last call has failed because the store cannot show the moment of the first page. */
    bool lost;
    char *cursor;
    uint64_t version; /* of the last page */
};

/* Fetches the next page as client_scan does. After a failure, another call asks for the same page. If `lost` is set, the
 * message names the cause, and the caller adds how to go on. */
[[nodiscard]] int client_pages_next(struct client *c, struct client_pages *p,
                                    struct client_reply *reply, struct api_page *page,
                                    struct err *err);
void client_pages_release(struct client_pages *p);

#endif
