/* Counts the data size of a state file in steps, and keeps it up to date; see data_size.h. */
#include "lib/store/state/data_size.h"

#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/tuning.h"
#include "lib/store/state/kv_writer_internal.h"

enum { RETRY_US = 60000000 };

/* One step. Its reader is closed afterwards, so that the count never holds up a checkpoint. */
struct step {
    struct kv_writer *writer;
    struct data_size *size;
    struct kv_reader *reader;
    struct state_base base;
    uint64_t budget;
    struct err err;
};

static struct slice passed_key(const struct data_size *d)
{
    return slice_of(d->passed.key, d->passed.key_len);
}

static void show(struct data_size *d)
{
    atomic_store(&d->shown, d->stage == DATA_SIZE_KNOWN ? d->sum + 1 : 0);
    atomic_store(&d->counting, d->stage == DATA_SIZE_ROWS || d->stage == DATA_SIZE_EVENTS);
}

void data_size_forget(struct data_size *d)
{
    d->stage = DATA_SIZE_OFF;
    show(d);
}

static uint64_t former_bytes(const struct event *e)
{
    return e->former.version > 0 ? row_data_bytes(e->row.key.len, e->former.value.len) : 0;
}

/* The new row of a put is counted as a row, or with the event that has replaced it. */
static uint64_t event_bytes(const struct event *e)
{
    return former_bytes(e) + (e->deleted ? row_data_bytes(e->row.key.len, 0) : 0);
}

/* ---- counting ---- */

static int step_begin(struct step *s)
{
    sqlite3 *db = nullptr;
    int code = sq_open(sqlite3_db_filename(s->writer->db, "main"), SQ_READ | SQ_SHARED | SQ_SUMS,
                       &db, &s->err);
    if (code) {
        sq_close(db);
        return code;
    }
    code = kv_reader_adopt(s->writer->dir, db, &s->reader, &s->err);
    if (code)
        return code;
    kv_reader_measure(s->reader, true);
    kv_reader_base(s->reader, &s->base);
    s->writer->rested_ns = clock_now_ns();
    return 0;
}

static void step_end(struct step *s, int code)
{
    kv_reader_close(s->reader);
    if (code != 0 && code != ERR_NOT_FOUND) {
        s->size->stage = DATA_SIZE_OFF;
        s->size->retry_us = clock_now_us() + RETRY_US;
        if (code != ERR_AGAIN) /* the node is stopping */
            log_warn(
                "data not counted",
                "what=\"%s; this member cannot enforce the quota, and tries again in a minute\"",
                s->err.text);
    }
    show(s->size);
}

static int pass(struct step *s, const struct row *row, uint64_t bytes)
{
    struct event_position *passed = &s->size->passed;
    if (row->key.len == 0 || row->key.len > sizeof(passed->key))
        return kv_damaged(s->writer->db, "kv", "the length of a key is out of range", &s->err);
    memcpy(passed->key, row->key.data, row->key.len);
    passed->key_len = (uint32_t)row->key.len;
    passed->version = row->version;
    s->size->sum += bytes;
    s->budget--;
    return kv_tables_pace(&s->writer->tables, 0, &s->err);
}

static int count_rows(struct step *s)
{
    struct data_size *d = s->size;
    struct row row;
    d->last = state_version_at(&s->writer->head.header, s->writer->head.applied);
    int code = s->base.seek(s->base.self, passed_key(d), false, true, &s->err);
    while (code == 0 && s->budget > 0 && (code = s->base.next(s->base.self, &row, &s->err)) == 0)
        if (slice_compare(row.key, passed_key(d)) > 0)
            code = pass(s, &row, row_data_bytes(row.key.len, row.value.len));
    if (code != ERR_NOT_FOUND)
        return code;
    d->stage = DATA_SIZE_EVENTS;
    d->passed.version = d->passed.key_len = 0;
    return 0;
}

static bool is_counted(const struct data_size *d, const struct row *event)
{
    return event->version > d->last ||
           kv_event_order(event->version, event->key, d->passed.version, passed_key(d)) <= 0;
}

static int count_events(struct step *s)
{
    const struct history_base *h = s->base.history;
    struct data_size *d = s->size;
    struct event e;
    int code = h->seek(h->self, d->passed.version, passed_key(d), &s->err);
    while (code == 0 && s->budget > 0 && (code = h->next(h->self, &e, &s->err)) == 0) {
        if (e.row.version > d->last)
            code = ERR_NOT_FOUND;
        else if (!is_counted(d, &e.row) &&
                 (code = h->values(h->self, EVENT_FORMER, &e, &s->err)) == 0)
            code = pass(s, &e.row, event_bytes(&e));
    }
    if (code == ERR_NOT_FOUND)
        d->stage = DATA_SIZE_KNOWN;
    return code;
}

static bool is_due(const struct data_size *d)
{
    return d->stage == DATA_SIZE_OFF ? atomic_load(&d->asked) && clock_now_us() >= d->retry_us
                                     : d->stage != DATA_SIZE_KNOWN;
}

void data_size_count(struct kv_writer *w)
{
    struct data_size *d = &w->tables.data_size;
    struct step s = {.writer = w,
                     .size = d,
                     .budget = d->step_rows ? d->step_rows : tuning_default.count_step_rows};
    bool due = is_due(d);
    atomic_store(&d->asked, false);
    if (!due)
        return;
    if (d->stage == DATA_SIZE_OFF) {
        d->stage = DATA_SIZE_ROWS;
        d->sum = d->passed.key_len = 0;
    }
    int code = step_begin(&s);
    if (code == 0 && d->stage == DATA_SIZE_ROWS)
        code = count_rows(&s);
    if (code == 0 && d->stage == DATA_SIZE_EVENTS)
        code = count_events(&s);
    step_end(&s, code);
}

/* ---- following the file ---- */

/* The events of the flush show how the rows that were counted have changed. */
static void correct_rows(struct kv_writer *w)
{
    struct data_size *d = &w->tables.data_size;
    struct step s = {.writer = w, .size = d};
    struct event e;
    int code = step_begin(&s);
    const struct history_base *h = s.base.history;
    if (code == 0)
        code = h->seek(h->self, d->last + 1, slice_of(nullptr, 0), &s.err);
    while (code == 0 && (code = h->next(h->self, &e, &s.err)) == 0) {
        if (slice_compare(e.row.key, passed_key(d)) > 0)
            continue;
        code = h->values(h->self, EVENT_VALUE | EVENT_FORMER, &e, &s.err);
        d->sum += e.deleted ? 0 : row_data_bytes(e.row.key.len, e.row.value.len);
        d->sum -= former_bytes(&e);
    }
    d->last = state_version_at(&w->head.header, w->head.applied);
    step_end(&s, code);
}

void data_size_flushed(struct kv_writer *w, const struct memtable *m)
{
    struct data_size *d = &w->tables.data_size;
    if (!memtable_has_only_events(m)) /* the sizes of the rows that it has replaced are lost */
        data_size_forget(d);
    if (d->stage == DATA_SIZE_ROWS)
        correct_rows(w);
    else
        d->sum += memtable_data_bytes(m);
    show(d);
}

void data_size_remove(struct data_size *d, const struct kv_event *e, size_t former_len)
{
    struct event plain = kv_event_plain(e);
    plain.former.value.len = former_len;
    if (d->stage == DATA_SIZE_KNOWN || (d->stage == DATA_SIZE_EVENTS && is_counted(d, &plain.row)))
        d->removed += event_bytes(&plain);
}

void data_size_end_transaction(struct data_size *d, bool committed)
{
    d->sum -= committed ? d->removed : 0;
    d->removed = 0;
    show(d);
}

/* ---- for other threads ---- */

void kv_writer_count_data(struct kv_writer *w)
{
    atomic_store(&w->tables.data_size.asked, true);
}

struct kv_data_size kv_writer_data_size(const struct kv_writer *w)
{
    kv_version trimmed = atomic_load(&w->tables.data_size.trimmed); /* it is stored last */
    uint64_t shown = atomic_load(&w->tables.data_size.shown);
    return (struct kv_data_size){shown > 0, shown > 0 ? shown - 1 : 0, trimmed};
}
