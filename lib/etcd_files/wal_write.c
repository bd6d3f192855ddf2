/* Writes the WAL, the .snap file and an empty database of etcd. Each file is composed in memory. */
#include "lib/etcd_files/wal_write.h"

#include <bsd/sys/endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/durable_file.h"
#include "lib/base/json_writer.h"
#include "lib/etcd_files/bolt_read.h"

enum { FILE_BYTES_MAX = 1 << 30, PAGE_BYTES = 4096, HEAD_BYTES = 16, ELEMENT_BYTES = 16 };

struct writer {
    const struct wal_write_dir *what;
    struct buf file, message, inner;
    uint32_t crc;
    int code;
    struct err *err;
};

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static struct slice encoded(struct buf *b, const struct protobuf_message *m, const void *in)
{
    buf_clear(b);
    int code = protobuf_encode(m, in, b);
    ASSERT(code == 0);
    return contents(b);
}

static void make_directory(struct writer *w, char path[PATH_MAX], const char *above,
                           const char *name)
{
    if (w->code == 0 && snprintf(path, PATH_MAX, "%s%s", above, name) >= PATH_MAX)
        w->code = err_errno(w->err, ERR_IO, ENAMETOOLONG, "%s", above);
    if (w->code == 0 && mkdir(path, 0700) != 0 && errno != EEXIST)
        w->code = err_errno(w->err, ERR_IO, errno, "%s: cannot create", path);
}

static void save(struct writer *w, const char *directory, const char *name)
{
    if (w->code != 0)
        return;
    char path[PATH_MAX + NAME_MAX];
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0 || !durable_write(fd, contents(&w->file)) || !durable_sync_file(fd) ||
        !durable_sync_name(path))
        w->code = err_errno(w->err, ERR_IO, errno, "%s: cannot write", path);
    if (fd >= 0)
        close(fd);
    buf_clear(&w->file);
}

/* ---- the WAL ---- */

static void add_record(struct writer *w, enum disk_record_type type,
                       const struct protobuf_message *m, const void *in)
{
    static const uint8_t zeros[8];
    struct disk_record record = {.type = type};
    uint8_t frame[8];
    if (m) {
        record.data = encoded(&w->inner, m, in);
        w->crc = record.data.len > 0 ? crc32c(w->crc, record.data.data, record.data.len) : w->crc;
    }
    record.crc = w->crc;
    uint64_t len = encoded(&w->message, &disk_record_message, &record).len;
    uint64_t padding = (8 - len % 8) % 8;
    le64enc(frame, len | (padding > 0 ? (0x80 + padding) << 56 : 0));
    int code = buf_append(&w->file, frame, sizeof(frame));
    code = code ? code : buf_append(&w->file, w->message.data, len);
    code = code ? code : buf_append(&w->file, zeros, padding);
    ASSERT(code == 0);
}

static void write_wal(struct writer *w, const char *directory)
{
    const struct wal_write_dir *d = w->what;
    struct disk_hard_state state = d->hard_state;
    state.term = state.term > d->snapshot.term ? state.term : d->snapshot.term;
    state.commit = state.commit > d->snapshot.index ? state.commit : d->snapshot.index;
    for (size_t segment = 0, next = 0; segment == 0 || next < d->entry_count; segment++) {
        char name[48];
        snprintf(name, sizeof(name), "%016zx-%016" PRIx64 ".wal", segment,
                 next > 0 ? d->entries[next - 1].index + 1 : 0);
        add_record(w, DISK_CRC, nullptr, nullptr);
        add_record(w, DISK_IDS, &disk_ids_message, &(struct disk_ids){d->member_id, d->cluster_id});
        if (segment == 0)
            add_record(w, DISK_MARKER, &disk_marker_message, &d->snapshot);
        add_record(
            w, DISK_HARD_STATE, &disk_hard_state_message,
            &(struct disk_hard_state){.term = d->snapshot.term, .commit = d->snapshot.index});
        for (size_t n = 0; next < d->entry_count && (n == 0 || n != d->segment_entries); n++) {
            const struct wal_write_entry *e = &d->entries[next++];
            add_record(w, DISK_ENTRY, &disk_entry_message,
                       &(struct disk_entry){e->changes_members, e->term, e->index, e->data});
        }
        if (next == d->entry_count)
            add_record(w, DISK_HARD_STATE, &disk_hard_state_message, &state);
        save(w, directory, name);
    }
}

/* ---- the snapshot ---- */

/* Writes a member's node of etcd's v2 store, whose values are JSON inside strings. */
static void put_store_member(struct json_writer *w, const struct etcd_dir_member *m)
{
    const char *raft = JSON_SHORT("peerURLs", JSON_ARRAY_OF(m->url), "isLearner", m->learner);
    json_fields(w, JSON_FORMAT("%" PRIx64, m->id), JSON_OPEN_OBJECT, "Path",
                JSON_FORMAT("/0/members/%" PRIx64, m->id), "Children", JSON_OPEN_OBJECT,
                "raftAttributes",
                JSON_OBJECT_OF("Path", JSON_FORMAT("/0/members/%" PRIx64 "/raftAttributes", m->id),
                               "Value", raft));
    if (m->client_urls[0])
        json_fields(w, "attributes",
                    JSON_OBJECT_OF("Value", JSON_SHORT("name", m->name, "clientURLs",
                                                       JSON_ARRAY_OF(m->client_urls))));
    json_end(w);
    json_end(w);
}

static void write_snap(struct writer *w, const char *directory)
{
    const struct wal_write_dir *d = w->what;
    struct buf store, voters;
    char name[48];
    buf_init(&store, FILE_BYTES_MAX);
    buf_init(&voters, FILE_BYTES_MAX);
    struct json_writer *json = JSON_TO(&store);
    json_begin(json, "Root", JSON_OPEN_OBJECT, "Path", "/", "Children", JSON_OPEN_OBJECT);
    json_fields(json, "0", JSON_OPEN_OBJECT, "Path", "/0", "Children", JSON_OPEN_OBJECT);
    json_fields(json, "members", JSON_OPEN_OBJECT, "Path", "/0/members", "Children",
                JSON_OPEN_OBJECT);
    for (const struct etcd_dir_member *m = d->members; m < d->members + d->member_count; m++) {
        put_store_member(json, m);
        protobuf_put_number(m->learner ? DISK_CONFIGURATION_LEARNERS : DISK_CONFIGURATION_VOTERS,
                            m->id, &voters);
    }
    json_finish(json);
    const struct disk_snapshot_head head = {contents(&voters), d->snapshot.index, d->snapshot.term};
    const struct disk_snapshot snapshot = {contents(&store),
                                           encoded(&w->inner, &disk_snapshot_head_message, &head)};
    const struct slice data = encoded(&w->message, &disk_snapshot_message, &snapshot);
    encoded(&w->file, &disk_snap_file_message,
            &(struct disk_snap_file){crc32c(0, data.data, data.len), data});
    snprintf(name, sizeof(name), "%016" PRIx64 "-%016" PRIx64 ".snap", d->snapshot.term,
             d->snapshot.index);
    save(w, directory, name);
    buf_release(&store);
    buf_release(&voters);
}

/* ---- the database: two meta pages, the freelist, and the root with two inline buckets ---- */

static void put_head(uint8_t *page, uint64_t id, uint16_t type, uint16_t count)
{
    le64enc(page, id);
    le16enc(page + 8, type);
    le16enc(page + 10, count);
}

/* Writes a key at `at`, and returns the place of its value. */
static uint8_t *put_element(uint8_t *element, uint8_t *at, bool bucket, struct slice key,
                            size_t value_len)
{
    le32enc(element, bucket);
    le32enc(element + 4, (uint32_t)(at - element));
    le32enc(element + 8, (uint32_t)key.len);
    le32enc(element + 12, (uint32_t)value_len);
    return mempcpy(at, key.data, key.len);
}

static void write_db(struct writer *w, const char *directory)
{
    enum { LEAF = 2, META = 4, FREELIST = 16, PAGES = 4, EMPTY_BYTES = 16 + HEAD_BYTES };
    const struct slice index = slice_str("consistent_index");
    uint8_t pages[PAGES][PAGE_BYTES] = {{}};
    for (uint64_t id = 0; id < 2; id++) {
        uint8_t *meta = pages[id] + HEAD_BYTES;
        put_head(pages[id], id, META, 0);
        le32enc(meta, 0xED0CDAED);
        le32enc(meta + 4, 2);
        le32enc(meta + 8, PAGE_BYTES);
        le64enc(meta + 16, 3);
        le64enc(meta + 32, 2);
        le64enc(meta + 40, PAGES);
        le64enc(meta + 48, id);
        le64enc(meta + 56, bolt_read_checksum(meta));
    }
    put_head(pages[2], 2, FREELIST, 0);
    put_head(pages[3], 3, LEAF, 2);
    uint8_t *first = pages[3] + HEAD_BYTES, *second = first + ELEMENT_BYTES;
    uint8_t *keys = put_element(first, second + ELEMENT_BYTES, true, slice_str("key"), EMPTY_BYTES);
    uint8_t *meta = put_element(second, keys + EMPTY_BYTES, true, slice_str("meta"),
                                EMPTY_BYTES + ELEMENT_BYTES + index.len + sizeof(uint64_t));
    put_head(keys + EMPTY_BYTES - HEAD_BYTES, 0, LEAF, 0);
    put_head(meta + EMPTY_BYTES - HEAD_BYTES, 0, LEAF, 1);
    be64enc(put_element(meta + EMPTY_BYTES, meta + EMPTY_BYTES + ELEMENT_BYTES, false, index,
                        sizeof(uint64_t)),
            w->what->snapshot.index);
    buf_append(&w->file, pages, sizeof(pages));
    save(w, directory, "db");
}

int wal_write(const char *data_dir, const char *wal_dir, const struct wal_write_dir *what,
              struct err *err)
{
    struct writer w = {.what = what, .err = err};
    char path[PATH_MAX];
    ASSERT(what->snapshot.index > 0 && what->snapshot.term > 0);
    buf_init(&w.file, FILE_BYTES_MAX);
    buf_init(&w.message, FILE_BYTES_MAX);
    buf_init(&w.inner, FILE_BYTES_MAX);
    make_directory(&w, path, data_dir, "");
    make_directory(&w, path, data_dir, "/member");
    make_directory(&w, path, data_dir, "/member/snap");
    write_db(&w, path);
    write_snap(&w, path);
    make_directory(&w, path, wal_dir ? wal_dir : data_dir, wal_dir ? "" : "/member/wal");
    write_wal(&w, path);
    buf_release(&w.file);
    buf_release(&w.message);
    buf_release(&w.inner);
    return w.code;
}

int wal_write_request(struct buf *out, const struct disk_header *header,
                      enum disk_request_field field, const struct protobuf_message *m,
                      const void *request)
{
    int code = protobuf_put(field, m, request, out);
    return code ? code
                : protobuf_put(DISK_HEADER, &disk_header_message,
                               header ? header : &(struct disk_header){.id = 1}, out);
}
