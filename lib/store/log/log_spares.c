/*
 * A sync that also stores a new size of its file takes half as long again as one that does not. While the log is written
 * only once, some obsolete segments are therefore kept as spares, and each roll takes the WAL of one for the new raft.db.
 * A spare is an obsolete segment like any other, so the next start deletes it.
 */
#include <stdio.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/mark.h"
#include "lib/base/prng.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/sqlite/wal_seal.h"

enum {
    SPARES_MAX = 8, /* a compaction after one full memtable frees up to this many segments */
    SPARES_KEPT_US = 10000000, /* after the last roll that could have used one */
    SPARE_SEGMENTS_MAX = 2,    /* a larger WAL would waste space for as long as it is reused */
};

void log_spares_rolled(struct log_store *s, bool written_once)
{
    s->spares.until_us = written_once ? clock_now_us() + SPARES_KEPT_US : 0;
}

void log_spares_poll(struct log_store *s, uint64_t segment_bytes, bool scarce)
{
    if (scarce || (s->spares.until_us > 0 && clock_now_us() > s->spares.until_us))
        s->spares.until_us = 0;
    s->spares.segment_bytes = segment_bytes;
}

bool log_spares_exceeded(const struct log_store *s)
{
    const struct log_segments *g = &s->segments;
    if (g->obsolete_count > (s->spares.until_us > 0 ? SPARES_MAX : 0))
        return true;
    for (size_t i = 0; i < g->obsolete_count; i++)
        if (g->obsolete[i].bytes > SPARE_SEGMENTS_MAX * s->spares.segment_bytes ||
            g->obsolete[i].id <= s->spares.damaged_id)
            return true;
    return false;
}

/* With new salts, the frames that the file has are those of an earlier generation, as after a checkpoint. */
static int header_replace(struct log_store *s, const char *name, uint32_t page_bytes,
                          struct err *err)
{
    struct plain_file f = {.fd = -1};
    uint8_t header[WAL_HEADER_BYTES];
    wal_header_make(header, page_bytes, random_id());
    int code = plain_open(&f, &s->home.dir, name, true, err);
    if (code == 0)
        code = plain_write(&f, 0, header, sizeof(header), err);
    if (code == 0)
        code = plain_sync(&f, err);
    plain_close(&f);
    return code;
}

static bool has_file(const struct log_store *s, const char *name)
{
    return faccessat(s->home.dir.fd, name, F_OK, 0) == 0;
}

int log_spares_take(struct log_store *s, uint32_t page_bytes, struct err *err)
{
    const struct log_segments *g = &s->segments;
    char spare[LOG_NAME_BYTES], shared[LOG_NAME_BYTES], wal[LOG_NAME_BYTES];
    if (g->obsolete_count == 0 || log_spares_exceeded(s))
        return 0;
    const uint64_t id = g->obsolete[g->obsolete_count - 1].id;
    snprintf(wal, sizeof(wal), "%s-wal", s->home.name);
    /* A file with the suffix -shm shows that another program may have the segment open. */
    if (!has_file(s, wal) && has_file(s, log_segment_name(&s->home, id, "-wal", spare)) &&
        !has_file(s, log_segment_name(&s->home, id, "-shm", shared))) {
        MARK(WAL_REUSED);
        int code = header_replace(s, spare, page_bytes, err);
        if (code == 0)
            code = data_dir_rename(&s->home.dir, spare, wal, err);
        if (code != 0 && code != ERR_DISK_FULL)
            return code;
    }
    return log_segments_delete_one(&s->segments, err);
}
