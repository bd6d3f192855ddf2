#include "lib/json/api_writers.h"

#include <string.h>

#include "lib/base/json_writer.h"
#include "lib/json/api.h"
#include "lib/json/client_internal.h"
#include "lib/json/json_internal.h"

static const char *const rankings[WRITER_MEASURES] = {"by_bytes", "by_writes"};

static void put_amounts(struct json_writer *w, const uint64_t amounts[WRITER_MEASURES])
{
    json_fields(w, "bytes", amounts[WRITER_BYTES], "writes", amounts[WRITER_WRITES]);
}

static void put_ranking(struct json_writer *w, const char *name, const struct api_ranking *ranking)
{
    json_fields(w, name, JSON_OPEN_ARRAY);
    for (size_t i = 0; i < ranking->count; i++) {
        const struct api_writer *row = &ranking->rows[i];
        json_begin(w, "kind", writer_kind_names[row->kind], "name", json_bytes(writer_name(row)));
        put_amounts(w, row->amounts);
        json_end(w);
    }
    json_end(w);
}

int api_writers_encode(const struct api_writers *writers, struct buf *out)
{
    const struct api_history *h = &writers->history;
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "cluster", writers->cluster, "leader", writers->leader, "period_ms",
               writers->period_ms);
    put_amounts(w, writers->totals);
    json_fields(w, "restricted", writers->restricted);
    for (enum writer_measure m = 0; m < WRITER_MEASURES; m++)
        put_ranking(w, rankings[m], &writers->by[m]);
    json_fields(w, "history",
                JSON_OBJECT_OF("age_ms", h->age_ms, "age_limit_ms", h->age_limit_ms, "bytes",
                               h->bytes, "bytes_limit", h->bytes_limit, "short", h->is_short));
    return json_end(w);
}

static void read_amounts(struct json_reader *r, uint64_t amounts[WRITER_MEASURES])
{
    json_read_u64(r, "bytes", true, &amounts[WRITER_BYTES]);
    json_read_u64(r, "writes", true, &amounts[WRITER_WRITES]);
}

static bool read_row(struct json_reader *r, struct api_writer *row)
{
    struct slice kind;
    struct buf name;
    json_read_string(r, "kind", true, &kind);
    read_amounts(r, row->amounts);
    const bool named = json_read_bytes(r, "name", "name_base64", true, WRITER_NAME_BYTES, &name);
    row->name_len = named ? (uint32_t)name.len : 0;
    if (row->name_len > 0)
        memcpy(row->name, name.data, name.len);
    buf_release(&name);
    for (row->kind = 0; row->kind < WRITER_KINDS; row->kind++)
        if (json_text_is(kind, writer_kind_names[row->kind]))
            return true;
    return false;
}

static void read_ranking(struct json_reader *r, const char *name, struct api_ranking *ranking)
{
    const size_t most = sizeof(ranking->rows) / sizeof(ranking->rows[0]);
    const json_t *list = json_read_array(r, name, true);
    struct json_reader inner;
    for (size_t i = 0; i < json_array_size(list) && ranking->count < most &&
                       json_read_element(r, name, list, i, &inner);
         i++) {
        ranking->count += read_row(&inner, &ranking->rows[ranking->count]);
        json_read_close(r, &inner, MEMBERS_MORE);
    }
}

static void read_writers(struct json_reader *r, void *out)
{
    struct api_writers *w = out;
    struct json_reader inner;
    struct digest cluster;
    json_read_hex128(r, "cluster", true, &cluster);
    hex128(cluster, w->cluster);
    json_read_name(r, "leader", true, w->leader);
    json_read_u64(r, "period_ms", true, &w->period_ms);
    read_amounts(r, w->totals);
    json_read_bool(r, "restricted", true, &w->restricted);
    for (enum writer_measure m = 0; m < WRITER_MEASURES; m++)
        read_ranking(r, rankings[m], &w->by[m]);
    if (!json_read_object(r, "history", true, &inner))
        return;
    json_read_u64(&inner, "age_ms", true, &w->history.age_ms);
    json_read_u64(&inner, "age_limit_ms", true, &w->history.age_limit_ms);
    json_read_u64(&inner, "bytes", true, &w->history.bytes);
    json_read_u64(&inner, "bytes_limit", true, &w->history.bytes_limit);
    json_read_bool(&inner, "short", true, &w->history.is_short);
    json_read_close(r, &inner, MEMBERS_MORE);
}

int api_writers_decode(struct slice body, struct api_writers *w, struct err *err)
{
    memset(w, 0, sizeof(*w));
    return reply_decode(body, read_writers, w, err);
}
