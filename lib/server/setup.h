/* What a node says of how it is operated, from which doctor judges the checklist for production. */
#ifndef RAFTKV_SERVER_SETUP_H
#define RAFTKV_SERVER_SETUP_H

#include "lib/server/server.h"

/* Records that a monitoring system, and not one of RaftKV's own clients, has read the metrics. */
void setup_note_scrape(struct server *s);
struct api_setup setup_describe(const struct server *s);

#endif
