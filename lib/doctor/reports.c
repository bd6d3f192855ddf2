#include "lib/doctor/reports.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/clock.h"

enum { POLL_MS = 50 };

bool poll_wait(uint64_t deadline_us)
{
    struct timespec pause = {.tv_nsec = POLL_MS * 1000000L};
    if (clock_now_us() + POLL_MS * UINT64_C(1000) >= deadline_us)
        return false;
    nanosleep(&pause, nullptr);
    return true;
}

const struct api_member *status_leader(const struct api_status *s)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].state, "leader") == 0)
            return &s->members[i];
    return nullptr;
}

bool leader_is_outside_zone(const struct api_status *s)
{
    const struct api_member *leader = status_leader(s);
    return leader && s->preferred_zone[0] && strcmp(leader->zone, s->preferred_zone) != 0;
}

static int invalid_reply(const struct client_reply *reply, struct err *err)
{
    err_prefix(err, "invalid reply from %s", reply->endpoint);
    return err->code = ERR_INTERNAL;
}

int mirror_decode(int code, const struct client_reply *reply, struct api_mirror *m, struct err *err)
{
    if (code != 0)
        return code;
    if (api_mirror_decode(slice_of(reply->body.data, reply->body.len), m, err) == 0) {
        m->cause = reply->causes[0];
        return 0;
    }
    return invalid_reply(reply, err);
}

const char *mirror_span(const char *lead, uint64_t ms, char out[MIRROR_SPAN_BYTES])
{
    if (ms < 1000)
        snprintf(out, MIRROR_SPAN_BYTES, "%s%" PRIu64 " ms", lead, ms);
    else
        snprintf(out, MIRROR_SPAN_BYTES, "%s%" PRIu64 ".%" PRIu64 " s", lead, ms / 1000,
                 ms % 1000 / 100);
    return out;
}

const char *mirror_lag(const struct api_mirror *m, char out[MIRROR_SPAN_BYTES])
{
    return mirror_span(m->lag_known ? "" : "at least ", m->lag_ms, out);
}

int writers_decode(int code, const struct client_reply *reply, struct api_writers *w,
                   struct err *err)
{
    if (code == 0 && api_writers_decode(slice_of(reply->body.data, reply->body.len), w, err) != 0)
        return invalid_reply(reply, err);
    return code;
}

unsigned writer_percent(const struct api_writers *w, const struct api_writer *row,
                        enum writer_measure m)
{
    return w->totals[m] > 0 ? (unsigned)((row->amounts[m] * 100 + w->totals[m] / 2) / w->totals[m])
                            : 0;
}

const char *rounded_time(uint64_t ms, char out[AMOUNT_BYTES])
{
    const uint64_t s = (ms + 500) / 1000;
    if (s < 120)
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 " s", s);
    else if (s < 7200)
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 " min", s / 60);
    else
        snprintf(out, AMOUNT_BYTES, "%" PRIu64 " h", s / 3600);
    return out;
}

const char *rounded_size(uint64_t bytes, char out[AMOUNT_BYTES])
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
    double amount = (double)bytes;
    size_t unit = 0;
    for (; bytes >= 1024; bytes /= 1024, unit++)
        amount /= 1024;
    snprintf(out, AMOUNT_BYTES, "%.*f %s", unit > 0 && amount < 100, amount, units[unit]);
    return out;
}
