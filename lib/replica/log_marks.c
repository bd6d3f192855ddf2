#include "lib/replica/log_marks.h"

#include <string.h>

#include "lib/base/mem.h"

static void append(struct log_marks *m, raft_index index)
{
    if (m->count == m->space) {
        m->space = m->space ? 2 * m->space : 64;
        m->marks = mem_realloc(m->marks, m->space * sizeof(*m->marks));
    }
    m->marks[m->count++] = (struct entry_mark){.index = index, .bytes = m->bytes};
}

void log_marks_init(struct log_marks *m, const struct entry_mark *marks, size_t count,
                    uint64_t step)
{
    *m = (struct log_marks){.step = step};
    for (size_t i = 0; i < count; i++) {
        m->bytes = marks[i].bytes;
        append(m, marks[i].index);
    }
}

void log_marks_release(struct log_marks *m)
{
    mem_free(m->marks);
    m->marks = nullptr;
}

void log_marks_add(struct log_marks *m, raft_index index, uint64_t bytes)
{
    m->bytes += bytes;
    if (m->count == 0 || m->bytes - m->marks[m->count - 1].bytes >= m->step)
        append(m, index);
}

void log_marks_truncate(struct log_marks *m, raft_index from)
{
    while (m->count > 0 && m->marks[m->count - 1].index >= from)
        m->count--;
}

/* The last mark at or before `index` is kept, because sizes are measured from it. */
void log_marks_cut(struct log_marks *m, raft_index index)
{
    size_t gone = 0;
    while (gone + 1 < m->count && m->marks[gone + 1].index <= index)
        gone++;
    if (gone > 0) {
        m->count -= gone;
        memmove(m->marks, m->marks + gone, m->count * sizeof(*m->marks));
    }
}

/* Returns the number of marks at or before `index`. */
static size_t marks_until(const struct log_marks *m, raft_index index)
{
    size_t last = m->count;
    while (last > 0 && m->marks[last - 1].index > index)
        last--;
    return last;
}

uint64_t log_marks_behind(const struct log_marks *m, raft_index index)
{
    size_t last = marks_until(m, index);
    return m->count > 0 ? m->bytes - m->marks[last > 0 ? last - 1 : 0].bytes : 0;
}

uint64_t log_marks_until(const struct log_marks *m, raft_index index, raft_index last)
{
    size_t n = marks_until(m, index);
    struct entry_mark after =
        n < m->count ? m->marks[n] : (struct entry_mark){.index = last, .bytes = m->bytes};
    if (n == 0 || index >= after.index)
        return after.bytes;
    struct entry_mark before = m->marks[n - 1];
    return before.bytes +
           (after.bytes - before.bytes) * (index - before.index) / (after.index - before.index);
}

raft_index log_marks_find(const struct log_marks *m, raft_index index, uint64_t bytes)
{
    size_t last = marks_until(m, index);
    for (size_t i = last; i > 0; i--)
        if (m->marks[last - 1].bytes - m->marks[i - 1].bytes > bytes)
            return m->marks[i].index;
    return 0;
}
