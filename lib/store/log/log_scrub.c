/*
 * A step of the scrub of the log, and the isolation of damage in it.
 *
 * SQLite reads the headers and the obsolete frames of a WAL only when it opens the file, so damage in them would
 * show at the next start. A pass therefore begins with a roll, which replaces raft.db with a new file, and opens each
 * segment again.
 */
#include <fcntl.h>
#include <sys/param.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/log/log_store_internal.h"

static void evict(struct log_segments *g, uint64_t id)
{
    static const char *const suffixes[] = {"", "-wal"};
    char name[LOG_NAME_BYTES];
    log_segments_close(g, id);
    for (size_t i = 0; i < sizeof(suffixes) / sizeof(suffixes[0]); i++) {
        int fd = openat(g->home->dir.fd, log_segment_name(g->home, id, suffixes[i], name),
                        O_RDONLY | O_CLOEXEC);
        if (fd >= 0) {
            (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
            close(fd);
        }
    }
}

/* Returns the position of the file that supplies the entry. */
static size_t file_of(const struct log_segments *g, raft_index index)
{
    size_t i = 0;
    while (i < g->count && index >= g->list[i + 1].first)
        i++;
    return i;
}

static raft_index file_end(const struct log_store *s, size_t i)
{
    return i < s->segments.count ? s->segments.list[i + 1].first - 1 : s->last;
}

struct log_damage log_store_isolate(struct log_store *s)
{
    const size_t i = file_of(&s->segments, s->unreadable);
    if (i == s->segments.count)
        s->file_damaged = true;
    s->spares.damaged_id = MAX(s->spares.damaged_id, s->segments.list[i].id);
    return (struct log_damage){s->unreadable, file_end(s, i)};
}

int log_store_scrub(struct log_store *s, struct scrub_step *step, struct err *err)
{
    struct entry **entries = nullptr;
    size_t count = 0;
    step->bytes = 0;
    if (step->end == 0) {
        *step = (struct scrub_step){.first = s->base, .next = s->base + 1, .end = s->last + 1};
        s->roll_wanted = true;
        return 0;
    }
    step->next = step->next > s->base ? step->next : s->base + 1;
    step->end = step->end <= s->last ? step->end : s->last + 1;
    if (step->next >= step->end)
        return 0;
    struct log_segments *g = &s->segments;
    const size_t file = file_of(g, step->next);
    const raft_index last = file_end(s, file);
    if (file < g->count && (step->next == g->list[file].first || step->next == s->base + 1))
        evict(g, g->list[file].id);
    int code =
        log_store_read(s, log_range(step->next, last, SCRUB_STEP_BYTES), &entries, &count, err);
    for (size_t i = 0; i < count; i++)
        step->bytes += entries[i]->size;
    log_row_release(&(struct log_row){entries, count});
    step->next = code == ERR_CORRUPT ? last + 1 : step->next + count;
    return code == 0 || code == ERR_CORRUPT || code == ERR_AGAIN ? code : ERR_IO;
}
