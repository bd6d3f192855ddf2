/* The JSON of the routes under /mirror, in both directions; see raftkv-http(7). */
#ifndef RAFTKV_JSON_API_MIRROR_H
#define RAFTKV_JSON_API_MIRROR_H

#include "lib/json/api.h"

/* The response to GET /mirror and to every change. The decoder sets the fields of `side` that the JSON
 * has, which are partner, role, epoch, version and parted. It refuses a role that it does not know. */
int api_mirror_encode(const struct api_mirror *m, struct buf *out);
int api_mirror_decode(struct slice body, struct api_mirror *m, struct err *err);

/* The body of POST /mirror/follow and /mirror/offer, which has the step's partner, urls and fixed. */
int api_mirror_partner_encode(const struct mirror_step *step, struct buf *out);
/* step->urls then points to `urls`. The code that connects to a URL checks its form. */
int api_mirror_partner_decode(struct slice body, struct mirror_step *step,
                              char urls[MIRROR_URLS_BYTES], struct err *err);

/* The body of POST /mirror/promote, which may be empty. `above` is 0 if it is not given. */
int api_mirror_promotion_encode(kv_version above, struct buf *out);
int api_mirror_promotion_decode(struct slice body, kv_version *above, struct err *err);

/* To encode the response to GET /mirror/lost, call api_lost_begin, api_lost_event for each event, and
 * api_lost_end. */
struct event;
int api_lost_begin(struct buf *out);
int api_lost_event(struct buf *out, const struct event *event, bool first);
int api_lost_end(const struct api_lost *page, struct buf *out);

/* Copies the field "primary" of an error, separated by commas. Returns false if it has none. */
bool api_error_primary_decode(struct slice body, char urls[MIRROR_URLS_BYTES]);

#endif
