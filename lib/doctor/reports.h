/* Helpers for reading the reports of nodes, which doctor shares with the other commands of raftkv-ctl. */
#ifndef RAFTKV_DOCTOR_REPORTS_H
#define RAFTKV_DOCTOR_REPORTS_H

#include "lib/client/client.h"
#include "lib/json/api_mirror.h"
#include "lib/json/api_writers.h"

/* Sleeps for one poll interval. Returns false without sleeping if that would reach `deadline_us`. */
bool poll_wait(uint64_t deadline_us);

const struct api_member *status_leader(const struct api_status *s); /* NULL if there is none */
bool leader_is_outside_zone(const struct api_status *s);

/* Decodes a response of the routes under /mirror, unless `code` is an error already. */
int mirror_decode(int code, const struct client_reply *reply, struct api_mirror *m,
                  struct err *err);
/* These format a time and the lag, such as "12 ms" or "at least 3.4 s". */
enum { MIRROR_SPAN_BYTES = 48 };
const char *mirror_span(const char *lead, uint64_t ms, char out[MIRROR_SPAN_BYTES]);
const char *mirror_lag(const struct api_mirror *m, char out[MIRROR_SPAN_BYTES]);

/* Decodes a response to GET /writers, unless `code` is an error already. */
int writers_decode(int code, const struct client_reply *reply, struct api_writers *w,
                   struct err *err);
unsigned writer_percent(const struct api_writers *w, const struct api_writer *row,
                        enum writer_measure m);
/* These format rounded amounts, such as "15 min" and "1.5 MiB". */
enum { AMOUNT_BYTES = 32 };
const char *rounded_time(uint64_t ms, char out[AMOUNT_BYTES]);
const char *rounded_size(uint64_t bytes, char out[AMOUNT_BYTES]);

#endif
