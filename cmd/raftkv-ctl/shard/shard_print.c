/* Shows the shards of a store with their size and load. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/json/api_write.h"

enum { SAMPLE_US = 500000, JSON_BYTES = 4 << 20 };

static bool begins_run(const struct shard_map *map, const struct shard_row *row)
{
    return row == map->rows || !digest_equal(row[-1].owner, row->owner);
}

void put_ranges(struct json_writer *w, const struct shard_map *map, struct digest owner)
{
    json_fields(w, "ranges", JSON_OPEN_ARRAY);
    for (const struct shard_row *row = map->rows; row < map->rows + map->row_count; row++) {
        if (!digest_equal(row->owner, owner) || !begins_run(map, row))
            continue;
        json_write(w, JSON_OPEN_OBJECT);
        api_range_fields(w, shard_run_of(map, row));
        json_end(w);
    }
    json_end(w);
}

void shard_print_json(const struct shard *s)
{
    struct buf out;
    buf_init(&out, JSON_BYTES);
    if (api_shards_encode(&s->report, &out) == 0)
        puts((const char *)out.data);
    buf_release(&out);
}

/* ---- size and load ---- */

struct figures {
    bool known;
    uint64_t at_us;
    double keys, bytes, writes, reads; /* the last two are totals, or rates after take_rates */
};

double shard_metric(const struct buf *text, const char *name)
{
    char line[64];
    int len = snprintf(line, sizeof(line), "\nraftkv_%s ", name);
    const char *at = text->len > 0 ? strstr((const char *)text->data, line) : nullptr;
    return at ? strtod(at + len, nullptr) : 0;
}

static struct figures measure(struct shard *s)
{
    const struct buf *text = &s->reply.body;
    struct err ignored;
    if (!s->answers || client_text_from(s->client, s->at, "/metrics", &s->reply, &ignored) != 0 ||
        s->reply.status != 200)
        return (struct figures){};
    return (struct figures){
        .known = true,
        .at_us = clock_now_us(),
        .keys = shard_metric(text, "keys"),
        .bytes = shard_metric(text, "kv_file_bytes") + shard_metric(text, "kv_wal_bytes"),
        .writes = shard_metric(text, "proposals_total"),
        .reads = shard_metric(text, "reads_index_total") + shard_metric(text, "reads_lease_total") +
                 shard_metric(text, "reads_stale_total")};
}

static void take_rates(const struct survey *v, struct figures *all)
{
    const uint64_t deadline_us = clock_now_us() + SAMPLE_US;
    while (poll_wait(deadline_us))
        continue;
    for (size_t i = 0; i < v->count; i++) {
        const struct figures before = all[i];
        struct figures *f = &all[i];
        if (!before.known)
            continue;
        *f = measure(v->list[i]);
        double seconds = (double)(f->at_us - before.at_us) / 1e6;
        f->writes = f->writes > before.writes ? (f->writes - before.writes) / seconds : 0;
        f->reads = f->reads > before.reads ? (f->reads - before.reads) / seconds : 0;
    }
}

/* ---- the table ---- */

static void border_cell(struct table *t, struct slice border)
{
    char key[SHOWN_KEY_BYTES];
    table_cell(t, "%s", border.len > 0 ? shown_bytes(border, key) : "-");
}

/* The members that a shard has recorded, which need not be those at which it was found. */
static const char *urls_of(const struct shard *s)
{
    const struct shard_cluster *own = shard_cluster_of(s->map, s->id);
    return own ? own->urls : (const char *)s->endpoints.data;
}

/* The figures are those of the whole shard, so only its first range shows them. */
static void shard_cells(struct table *t, const struct shard *s, struct figures *f, bool load)
{
    const double numbers[] = {f->keys, f->bytes / (1 << 20), f->writes, f->reads};
    table_cell(t, "%s", urls_of(s));
    for (size_t i = 0; i < (load ? 4U : 2U); i++) {
        if (!f->known)
            table_cell(t, "-");
        else if (i == 1)
            table_cell(t, "%.1f MiB", numbers[i]);
        else
            table_cell(t, "%.0f", numbers[i]);
    }
    f->known = false;
}

static void print_table(const struct survey *v, struct figures *all, bool load)
{
    static const char *const heads[] = {"START", "END",      "NODES",  "KEYS",
                                        "SIZE",  "WRITES/S", "READS/S"};
    const size_t columns = load ? 7 : 5;
    const struct shard_map *view = v->view;
    struct table *t = table_new(columns);
    for (size_t i = 0; i < columns; i++)
        table_cell(t, "%s", heads[i]);
    for (const struct shard_row *row = view->rows; row < view->rows + view->row_count; row++) {
        for (size_t i = 0; begins_run(view, row) && i < v->count; i++) {
            if (!digest_equal(v->list[i]->id, row->owner))
                continue;
            border_cell(t, shard_run_of(view, row).low);
            border_cell(t, shard_run_of(view, row).high);
            shard_cells(t, v->list[i], &all[i], load);
        }
    }
    for (size_t i = 0; i < v->count; i++) {
        if (shard_is_owner(view, v->list[i]->id))
            continue;
        table_cell(t, "none");
        table_cell(t, "none");
        shard_cells(t, v->list[i], &all[i], load);
    }
    table_print(t);
}

static void print_notes(const struct survey *v)
{
    struct err text;
    for (size_t i = 0; i < v->count; i++) {
        const struct shard *s = v->list[i];
        if (shard_describe_adoption(s, &text))
            printf("note: %s\n", text.text);
        if (!shard_describe(v, s, &text))
            continue;
        printf("note: %s", text.text);
        if (s->answers && shard_is_moving(s) && !s->map->move.gives)
            printf("; keys copied: %" PRIu64, s->report.copied);
        if (s->answers && shard_is_moving(s) && s->report.crossings > 0)
            printf("; writes that span the new border: %" PRIu64, s->report.crossings);
        printf("%s%s\n", s->report.trouble[0] ? "; " : "", s->report.trouble);
    }
}

static void put_shard(struct json_writer *w, const struct survey *v, const struct shard *s,
                      const struct figures *f)
{
    struct err text;
    json_begin(w, "cluster", s->name, "urls", json_split(slice_str(urls_of(s))));
    put_ranges(w, v->view, s->id);
    json_fields(w, "state",
                !s->answers        ? "unreachable"
                : s->map->detached ? "detached"
                                   : move_state_names[s->map->move.state]);
    if (f->known)
        json_fields(w, "keys", json_fixed(f->keys, 0), "bytes", json_fixed(f->bytes, 0),
                    "writes_per_second", json_fixed(f->writes, 0), "reads_per_second",
                    json_fixed(f->reads, 0));
    const bool adopting = shard_describe_adoption(s, &text);
    if (adopting || shard_describe(v, s, &text))
        json_fields(w, "adopting", JSON_IF_TRUE(adopting), "note", text.text);
    json_end(w);
}

static void print_json(const struct survey *v, const struct figures *all)
{
    struct json_writer *w = JSON_TO(stdout);
    json_begin(w, "store", v->list[0]->map->store, "shards", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < v->count; i++)
        put_shard(w, v, v->list[i], &all[i]);
    json_finish_line(w);
}

static void print_survey(const struct survey *v, bool load)
{
    struct figures *all = mem_calloc(v->count, sizeof(*all));
    for (size_t i = 0; i < v->count; i++)
        all[i] = measure(v->list[i]);
    if (load)
        take_rates(v, all);
    if (survey_ctl(v)->output == OUTPUT_JSON) {
        print_json(v, all);
    } else {
        print_table(v, all, load);
        print_notes(v);
    }
    mem_free(all);
}

int shard_list(struct survey *v, struct err *err)
{
    struct shard *first;
    int code = survey_add_first(v, survey_ctl(v)->client, &first, err);
    if (code != 0)
        return code;
    survey_complete(v);
    print_survey(v, true);
    for (size_t i = 0; i < v->count; i++)
        if (v->list[i]->asked && !v->list[i]->answers)
            return shard_silent(v->list[i], err);
    return 0;
}

int print_shards(struct ctl *c)
{
    struct err err = {};
    struct survey *v = survey_if_sharded(c, c->client, nullptr, &err);
    if (!v)
        return err.code == 0 ? EXIT_DONE : ctl_failed(c, err.code, &err, nullptr);
    putchar('\n');
    print_survey(v, false);
    survey_free(v);
    return EXIT_DONE;
}
