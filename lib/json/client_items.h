/* The decoder of items, for a text that has items among other things. api.h and client_replies.h declare its other uses. */
#ifndef RAFTKV_JSON_CLIENT_ITEMS_H
#define RAFTKV_JSON_CLIENT_ITEMS_H

#include "lib/json/api.h"
#include "lib/json/client_replies.h"
#include "lib/json/field_stream.h"

/* Returns the same item, which shares the buffers, so only one of the two may be released. */
struct reply_item reply_item_of(const struct api_item *item);
/* Turns the items of a page into initial events. The page keeps only its cursor. */
void reply_events_take_page(struct reply_events *events, struct api_page *page);
/* Reads a struct reply_item that must have a key and a value, but need not have a version. */
field_reader dump_line_read;

#endif
