#include "lib/doctor/reports.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/clock.h"
#include "lib/base/last_release.h"

enum { POLL_MS = 50 };

bool poll_wait(uint64_t deadline_us)
{
    struct timespec pause = {.tv_nsec = POLL_MS * 1000000L};
    if (clock_now_us() + POLL_MS * UINT64_C(1000) >= deadline_us)
        return false;
    nanosleep(&pause, NULL);
    return true;
}

const struct api_member *status_leader(const struct api_status *s)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].state, "leader") == 0)
            return &s->members[i];
    return NULL;
}

bool leader_is_outside_zone(const struct api_status *s)
{
    const struct api_member *leader = status_leader(s);
    return leader && s->preferred_zone[0] && strcmp(leader->zone, s->preferred_zone) != 0;
}

int mirror_decode(int code, const struct client_reply *reply, struct api_mirror *m, struct err *err)
{
    if (code == ERR_NOT_FOUND)
        return err_set(err, ERR_UPGRADE_PENDING,
                       "%s runs an earlier release, which has no mirrors; install this release on "
                       "every member, and then run raftkv-ctl upgrade",
                       reply->endpoint);
    if (code != 0)
        return code;
    if (api_mirror_decode(slice_of(reply->body.data, reply->body.len), m, err) == 0) {
        m->cause = last_release_cause(reply->causes[0], TEXT_OF_MIRROR, m->problem, NULL);
        return 0;
    }
    err_prefix(err, "invalid reply from %s", reply->endpoint);
    return err->code = ERR_INTERNAL;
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
