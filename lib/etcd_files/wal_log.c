/* Finds the entries, snapshots and ids in etcd's WAL. */
#include "lib/etcd_files/wal_log.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>

#include "lib/base/mem.h"

enum { LIST_BYTES_MAX = 16 << 20 };
#define NUMBER_MAX (UINT64_C(1) << 62)

/* The elements of a buffer that holds an array. */
#define BEGIN(type, b) ((type *)(void *)(b).data)
#define COUNT(type, b) ((b).len / sizeof(type))

static struct wal_run *last_run(const struct wal_log *l)
{
    size_t count = COUNT(struct wal_run, l->runs);
    return count > 0 ? BEGIN(struct wal_run, l->runs) + count - 1 : nullptr;
}

static void truncate_from(struct wal_log *l, uint64_t index)
{
    struct wal_run *run;
    while ((run = last_run(l)) != nullptr && run->first >= index)
        l->runs.len -= sizeof(*run);
    if (run && run->last >= index)
        run->last = index - 1;
    for (size_t count; (count = COUNT(struct wal_change, l->changes)) > 0;) {
        struct wal_change *change = BEGIN(struct wal_change, l->changes) + count - 1;
        if (change->index < index)
            break;
        l->change_bytes -= change->len;
        mem_free(change->data);
        l->changes.len -= sizeof(*change);
    }
}

/* ---- the pass ---- */

struct pass {
    struct wal_log *log;
    struct wal_record record;
    bool continues; /* the last run ends with the last entry that was read */
};

static int bad_record(const struct pass *p, const char *why, struct err *err)
{
    return dir_file_damaged(&p->log->segments[p->record.begins.segment], err,
                            "the record at offset %" PRIu64 " %s", p->record.begins.offset, why);
}

static int too_many(const struct wal_log *l, const char *what, struct err *err)
{
    return err_set(err, ERR_TOO_LARGE, "%s has too many %s", l->directory, what);
}

/* The keys of the v2 API lie below /1, and etcd's own records below /0. */
static void note_v2_write(struct wal_log *l, uint64_t index, const struct disk_request *request)
{
    struct disk_v2_request v2 = {};
    if (request->field == DISK_V2 && disk_decode(request->body, &disk_v2_request_message, &v2) &&
        (disk_is(v2.method, "PUT") || disk_is(v2.method, "POST")) && v2.path.len >= 2 &&
        memcmp(v2.path.data, "/1", 2) == 0) {
        l->v2_index = index;
        l->v2_key = dir_file_quote(slice_of(v2.path.data + 2, v2.path.len - 2));
    }
}

static int note_change(struct wal_log *l, const struct disk_entry *e, struct err *err)
{
    if (e->data.len > LIST_BYTES_MAX - l->change_bytes ||
        buf_reserve(&l->changes, sizeof(struct wal_change)) != 0)
        return too_many(l, "changes of members", err);
    const struct wal_change change = {e->index, mem_dup(e->data.data, e->data.len), e->data.len};
    l->change_bytes += change.len;
    return buf_append(&l->changes, &change, sizeof(change));
}

static int take_entry(struct pass *p, struct err *err)
{
    struct wal_log *l = p->log;
    struct disk_entry e = {};
    if (!disk_decode(p->record.data, &disk_entry_message, &e) || e.index == 0 ||
        e.index > NUMBER_MAX || e.term > NUMBER_MAX || e.type > DISK_ENTRY_CHANGE ||
        (e.type == DISK_ENTRY_CHANGE && e.data.len == 0))
        return bad_record(p, "is not a valid entry", err);
    struct wal_run *run = last_run(l);
    if (run && p->continues && e.index == run->last + 1 && e.term == run->term) {
        run->last++;
    } else {
        const struct wal_run next = {e.index, e.index, e.term, p->record.begins};
        truncate_from(l, e.index);
        if (buf_append(&l->runs, &next, sizeof(next)) != 0)
            return too_many(l, "terms", err);
    }
    p->continues = true;
    if (e.type == DISK_ENTRY_CHANGE)
        return note_change(l, &e, err);
    struct disk_request request;
    if (disk_request_decode(e.data, &request)) {
        note_v2_write(l, e.index, &request);
        dir_attributes_note_request(&l->attributes, e.index, &request);
    }
    return 0;
}

/* A snapshot from the leader overrules a log that has another term at its index (Raft §5.1). etcd leaves those
 * entries in the WAL. */
static int take_marker(struct pass *p, struct err *err)
{
    struct wal_log *l = p->log;
    struct disk_marker m = {};
    if (!disk_decode(p->record.data, &disk_marker_message, &m) || m.index > NUMBER_MAX ||
        m.term > NUMBER_MAX)
        return bad_record(p, "is not a valid marker of a snapshot", err);
    for (size_t i = COUNT(struct wal_run, l->runs); i-- > 0;) {
        const struct wal_run *run = BEGIN(struct wal_run, l->runs) + i;
        if (run->first > m.index)
            continue;
        if (m.index <= run->last && run->term != m.term) {
            truncate_from(l, m.index);
            p->continues = false;
        }
        break;
    }
    return buf_append(&l->markers, &m, sizeof(m)) == 0 ? 0 : too_many(l, "snapshots", err);
}

static int take_record(struct pass *p, struct err *err)
{
    struct wal_log *l = p->log;
    struct disk_ids ids = {};
    switch (p->record.type) {
    case DISK_ENTRY: return take_entry(p, err);
    case DISK_MARKER: return take_marker(p, err);
    case DISK_HARD_STATE:
        l->hard_state = (struct disk_hard_state){};
        if (!disk_decode(p->record.data, &disk_hard_state_message, &l->hard_state))
            return bad_record(p, "is not a valid hard state", err);
        break;
    case DISK_IDS:
        if (!disk_decode(p->record.data, &disk_ids_message, &ids) || ids.member == 0)
            return bad_record(p, "has no valid ids", err);
        if (l->ids.member != 0 && (ids.member != l->ids.member || ids.cluster != l->ids.cluster))
            return bad_record(p, "belongs to another member", err);
        l->ids = ids;
        break;
    case DISK_CRC: break;
    }
    return 0;
}

static int read_all(struct wal_log *l, struct err *err)
{
    struct pass p = {.log = l};
    struct wal_reader reader;
    int code;
    wal_read_init(&reader, l->segments, l->segment_count);
    while ((code = wal_read_next(&reader, &p.record, err)) == 0 &&
           (code = take_record(&p, err)) == 0)
        continue;
    wal_read_release(&reader);
    if (code != ERR_NOT_FOUND)
        return code;
    return l->ids.member != 0 ? 0 : dir_file_damaged(l->segments, err, "it names no member");
}

/* ---- opening ---- */

/* etcd takes a write lock of this kind. A read lock excludes that, and needs no right to write. */
static int lock_segment(const struct dir_file *f, struct err *err)
{
    struct flock lock = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
    if (fcntl(f->fd, F_OFD_SETLK, &lock) == 0)
        return 0;
    if (errno == EAGAIN || errno == EACCES)
        return err_set(err, ERR_LOCKED, "%s is locked; stop etcd first", f->path);
    return err_errno(err, ERR_IO, errno, "%s: cannot lock", f->path);
}

int wal_log_open(struct wal_log *l, const char *directory, bool lock, struct err *err)
{
    struct dir_name *names;
    size_t count;
    *l = (struct wal_log){.directory = directory};
    buf_init(&l->runs, LIST_BYTES_MAX);
    buf_init(&l->markers, LIST_BYTES_MAX);
    buf_init(&l->changes, LIST_BYTES_MAX);
    dir_attributes_init(&l->attributes);
    int code = dir_file_list(directory, ".wal", &names, &count, err);
    if (code == 0 && count == 0)
        code = err_set(err, ERR_NOT_FOUND, "%s has no WAL of etcd", directory);
    l->segments = mem_calloc(count + 1, sizeof(*l->segments));
    for (size_t i = 0; i < count && code == 0; i++) {
        struct dir_file *f = &l->segments[l->segment_count++];
        if (i > 0 && names[i].first != names[i - 1].first + 1)
            code = err_set(err, ERR_CORRUPT, "%s is damaged: the segment after %s is missing",
                           directory, names[i - 1].text);
        code = code ? code : dir_file_open(f, directory, names[i].text, err);
        code = code || !lock ? code : lock_segment(f, err);
    }
    mem_free(names);
    return code ? code : read_all(l, err);
}

void wal_log_release(struct wal_log *l)
{
    truncate_from(l, 0);
    for (uint32_t i = 0; i < l->segment_count; i++)
        dir_file_close(&l->segments[i]);
    mem_free(l->segments);
    buf_release(&l->runs);
    buf_release(&l->markers);
    buf_release(&l->changes);
    dir_attributes_release(&l->attributes);
}

/* ---- reading ---- */

bool wal_log_confirms(const struct wal_log *l, struct disk_marker snapshot)
{
    const struct disk_marker *markers = BEGIN(struct disk_marker, l->markers);
    for (size_t i = 0; i < COUNT(struct disk_marker, l->markers); i++)
        if (markers[i].index == snapshot.index && markers[i].term == snapshot.term)
            return snapshot.index <= l->hard_state.commit;
    return false;
}

struct disk_marker wal_log_last_snapshot(const struct wal_log *l)
{
    const struct disk_marker *markers = BEGIN(struct disk_marker, l->markers);
    struct disk_marker last = {};
    for (size_t i = 0; i < COUNT(struct disk_marker, l->markers); i++)
        if (markers[i].index > last.index && markers[i].index <= l->hard_state.commit)
            last = markers[i];
    return last;
}

int wal_log_end(const struct wal_log *l, struct disk_marker snapshot, struct disk_marker *end,
                struct err *err)
{
    *end = snapshot;
    for (size_t i = 0; i < COUNT(struct wal_run, l->runs); i++) {
        const struct wal_run *run = BEGIN(struct wal_run, l->runs) + i;
        if (run->last <= snapshot.index)
            continue;
        if (run->first > end->index + 1)
            return err_set(err, ERR_CORRUPT,
                           "%s is damaged: no segment or snapshot has the entries %" PRIu64
                           " to %" PRIu64,
                           l->directory, end->index + 1, run->first - 1);
        if (run->term < end->term)
            return dir_file_damaged(&l->segments[run->begins.segment], err,
                                    "the term falls at entry %" PRIu64, end->index + 1);
        *end = (struct disk_marker){.index = run->last, .term = run->term};
    }
    return 0;
}

/* Returns the next entry, which must have this index. */
static int reread(struct wal_reader *reader, uint64_t index, struct wal_entry *out, struct err *err)
{
    struct wal_record record = {};
    struct disk_entry e = {};
    int code;
    while ((code = wal_read_next(reader, &record, err)) == 0 && record.type != DISK_ENTRY)
        continue;
    if (code != 0 && code != ERR_NOT_FOUND)
        return code;
    if (code != 0 || !disk_decode(record.data, &disk_entry_message, &e) || e.index != index)
        return dir_file_damaged(&reader->segments[reader->at.segment], err,
                                "entry %" PRIu64 " has changed since it was first read", index);
    *out = (struct wal_entry){index, e.type == DISK_ENTRY_NORMAL, e.data, record.begins.segment,
                              record.data_offset};
    if (e.data.len > 0)
        out->offset += (uint64_t)(e.data.data - record.data.data);
    return 0;
}

int wal_log_visit(const struct wal_log *l, uint64_t after, uint64_t last, wal_visitor *visit,
                  void *argument, struct err *err)
{
    struct wal_reader reader;
    int code = 0;
    wal_read_init(&reader, l->segments, l->segment_count);
    for (size_t i = 0; i < COUNT(struct wal_run, l->runs) && after < last; i++) {
        const struct wal_run *run = BEGIN(struct wal_run, l->runs) + i;
        if (run->last <= after)
            continue;
        reader.at = run->begins;
        for (uint64_t index = run->first; index <= run->last && index <= last && code == 0;
             index++) {
            struct wal_entry e;
            code = reread(&reader, index, &e, err);
            if (code == 0 && index > after)
                code = visit(argument, &e, err);
        }
    }
    wal_read_release(&reader);
    return code;
}
