/* The JSON of a watch's events; see raftkv-watch(7). */
#ifndef RAFTKV_JSON_API_WATCH_H
#define RAFTKV_JSON_API_WATCH_H

#include "lib/api/watch.h"

api_watch_encoder api_watch_event_encode;

#endif
