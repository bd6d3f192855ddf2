/* The text of a row of the timings; see peer_timings.h. */
#include "lib/json/peer_timings.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define PROCESSOR_MARK ";processor"

void peer_timings_write(struct digest cluster, const struct timing_row *row,
                        char out[PEER_TIMINGS_BYTES])
{
    char name[HEX128_BYTES];
    int len = snprintf(
        out, PEER_TIMINGS_BYTES, "%s %016" PRIx64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %d",
        hex128(cluster, name), row->id, MIN(row->sync_us, PEER_TIMING_MAX),
        MIN(row->pause_us, PEER_TIMING_MAX), MIN(row->lag_us, PEER_TIMING_MAX), row->rests);
    len += snprintf(out + len, (size_t)(PEER_TIMINGS_BYTES - len),
                    " %" PRIu64 " %" PRIu64 " %" PRIu64, MIN(row->send_rate, PEER_TIMING_MAX),
                    MIN(row->append_us, PEER_TIMING_MAX), MIN(row->tested_rate, PEER_TIMING_MAX));
    for (uint32_t i = 0; i < row->link_count; i++) {
        const struct timing_link *link = &row->links[i];
        len +=
            snprintf(out + len, (size_t)(PEER_TIMINGS_BYTES - len), " %016" PRIx64 " %d %" PRIu64,
                     link->to, (int)link->state, MIN(link->round_trip_us, PEER_TIMING_MAX));
    }
    snprintf(out + len, (size_t)(PEER_TIMINGS_BYTES - len),
             PROCESSOR_MARK " %" PRIu64 " %" PRIu64 " %d",
             MIN(row->processor_rate, PEER_TIMING_MAX), MIN(row->longest_pause_us, PEER_TIMING_MAX),
             row->has_spare_processor);
}

/* These two read a space and a field, and advance `text` past them. */
static bool read_id(const char **text, raft_id *out)
{
    if (**text != ' ' || strcspn(*text + 1, " ;") != HEX64_BYTES - 1 ||
        hex64_parse(*text + 1, HEX64_BYTES - 1, out) != 0)
        return false;
    *text += HEX64_BYTES;
    return true;
}

static bool read_number(const char **text, uint64_t most, uint64_t *out)
{
    const size_t digits = **text == ' ' ? strspn(*text + 1, "0123456789") : 0;
    if (digits == 0)
        return false;
    *out = strtoull(*text + 1, nullptr, 10);
    *text += 1 + digits;
    return *out <= most;
}

bool peer_timings_read(const char *text, struct digest cluster, struct timing_row *out)
{
    char name[HEX128_BYTES];
    uint64_t number;
    *out = (struct timing_row){};
    if (strncmp(text, hex128(cluster, name), HEX128_BYTES - 1) != 0)
        return false;
    text += HEX128_BYTES - 1;
    if (!read_id(&text, &out->id) || !read_number(&text, PEER_TIMING_MAX, &out->sync_us) ||
        !read_number(&text, PEER_TIMING_MAX, &out->pause_us) ||
        !read_number(&text, PEER_TIMING_MAX, &out->lag_us) || !read_number(&text, 1, &number) ||
        !read_number(&text, PEER_TIMING_MAX, &out->send_rate) ||
        !read_number(&text, PEER_TIMING_MAX, &out->append_us) ||
        !read_number(&text, PEER_TIMING_MAX, &out->tested_rate))
        return false;
    out->rests = number;
    if (out->lag_us == PEER_TIMING_MAX)
        out->lag_us = TIMING_NEVER;
    while (*text == ' ' && out->link_count < RAFT_MEMBERS_MAX) {
        struct timing_link *link = &out->links[out->link_count++];
        if (!read_id(&text, &link->to) || link->to == out->id ||
            !read_number(&text, LINK_STATES - 1, &number) ||
            !read_number(&text, PEER_TIMING_MAX, &link->round_trip_us))
            return false;
        link->state = (enum link_state)number;
    }
    if (strncmp(text, PROCESSOR_MARK " ", sizeof(PROCESSOR_MARK)) == 0) {
        text += strlen(PROCESSOR_MARK);
        if (!read_number(&text, PEER_TIMING_MAX, &out->processor_rate) ||
            !read_number(&text, PEER_TIMING_MAX, &out->longest_pause_us) ||
            !read_number(&text, 1, &number))
            return false;
        out->has_spare_processor = number;
    }
    return *text == '\0' || *text == ';';
}
