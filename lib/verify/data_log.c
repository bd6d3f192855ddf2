/*
 * Summarizes the entries of a log: the rows that each may write, and the keys and sessions that it
 * may change. An entry does not determine everything. The sum of an addition, the keys that a range
 * delete or the end of a lease removes, and a row's `created`, `writes` and `lease` depend on the
 * state before it, so only the replay checks those (data_replay.c).
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard_verify.h"
#include "lib/kv/txn/txn.h"
#include "lib/verify/data_internal.h"

/* The longest gap in the log after which entries are still recorded. */
enum { LINES_GAP_MAX = 1 << 20 };

const struct data_line *data_line_at(const struct data_directory *d, raft_index index)
{
    if (index <= d->log.base || index - d->log.base > d->line_count)
        return nullptr;
    const struct data_line *line = &d->lines[index - d->log.base - 1];
    return line->term ? line : nullptr;
}

raft_term data_term_at(const struct data_directory *d, raft_index index)
{
    const struct data_line *line = data_line_at(d, index);
    if (line)
        return line->term;
    return index == d->log.base && (d->log.has & LOG_HAS_BASE) ? d->log.base_term : 0;
}

uint64_t data_key_name(struct slice key)
{
    return hash64(key.data, key.len, 0);
}

uint64_t data_client_name(struct slice client)
{
    return hash64(client.data, client.len, 1);
}

void data_items_add(struct data_items *items, struct data_item item)
{
    if (items->count == items->space) {
        items->space = items->space ? 2 * items->space : 1024;
        items->list = mem_realloc(items->list, sizeof(items->list[0]) * items->space);
    }
    items->list[items->count++] = item;
}

static int by_name(const void *a, const void *b)
{
    uint64_t x = ((const struct data_item *)a)->name, y = ((const struct data_item *)b)->name;
    return x < y ? -1 : x > y;
}

void data_items_sort(struct data_items *items)
{
    if (items->count > 0)
        qsort(items->list, items->count, sizeof(items->list[0]), by_name);
}

/* Returns the hash of what an addition, or a put that keeps the value, determines of its row. */
static uint64_t add_hash(struct slice key, uint64_t timestamp_ms)
{
    return hash64(key.data, key.len, timestamp_ms);
}

/* Returns the hash of what a put determines of its row. */
static uint64_t put_hash(struct slice key, struct slice value, uint64_t timestamp_ms)
{
    return hash64(value.data, value.len, add_hash(key, timestamp_ms));
}

bool data_line_writes(const struct data_directory *d, const struct data_line *line,
                      const struct row *row)
{
    uint64_t put = put_hash(row->key, row->value, row->timestamp_ms);
    uint64_t add = add_hash(row->key, row->timestamp_ms);
    for (size_t i = line->rows_at; i < line->rows_at + line->row_count; i++)
        if (d->rows[i] == put || d->rows[i] == add)
            return true;
    return false;
}

static bool has_name(const struct data_items *items, uint64_t name)
{
    const struct data_item wanted = {.name = name};
    return items->count > 0 && bsearch(&wanted, items->list, items->count, sizeof(wanted), by_name);
}

bool data_log_writes(const struct data_directory *d, struct data_items *puts, const struct row *row)
{
    if (puts->count < d->row_count) {
        for (size_t i = 0; i < d->row_count; i++)
            data_items_add(puts, (struct data_item){.name = d->rows[i]});
        data_items_sort(puts);
    }
    return has_name(puts, put_hash(row->key, row->value, row->timestamp_ms)) ||
           has_name(puts, add_hash(row->key, row->timestamp_ms));
}

/* The version cannot serve as the seed, because short keys that are alike collide under seeds that are alike. */
static struct data_item import_of(const struct row *row)
{
    const uint64_t name[] = {data_key_name(row->key), row->version};
    return (struct data_item){.name = hash64(name, sizeof(name), 0),
                              .content = put_hash(row->key, row->value, row->timestamp_ms)};
}

raft_index data_import_contradicts(const struct data_directory *d, const struct row *row)
{
    if (d->imports.count == 0)
        return 0;
    const struct data_item own = import_of(row);
    const struct data_item *sent =
        bsearch(&own, d->imports.list, d->imports.count, sizeof(own), by_name);
    return sent && sent->content != own.content ? sent->written : 0;
}

static void row_note(struct data_directory *d, struct data_line *line, uint64_t hash)
{
    if (d->row_count == d->row_space) {
        d->row_space = d->row_space ? 2 * d->row_space : 1024;
        d->rows = mem_realloc(d->rows, sizeof(d->rows[0]) * d->row_space);
    }
    d->rows[d->row_count++] = hash;
    line->row_count++;
}

static void name_note(struct data_directory *d, struct data_line *line, uint64_t name)
{
    if (d->name_count == d->name_space) {
        d->name_space = d->name_space ? 2 * d->name_space : 1024;
        d->names = mem_realloc(d->names, sizeof(d->names[0]) * d->name_space);
    }
    d->names[d->name_count++] = name;
    line->name_count++;
}

static void write_note(struct data_directory *d, struct data_line *line,
                       const struct command_write *w, uint64_t wall_ms)
{
    name_note(d, line, data_key_name(w->key));
    if (w->op == COMMAND_PUT)
        row_note(d, line, put_hash(w->key, w->value, wall_ms));
}

/* Records what one step of a transaction may have changed. The steps of both branches are recorded,
 * because either may have run. */
static void step_note(struct data_directory *d, struct data_line *line, const struct txn_step *step,
                      uint64_t wall_ms)
{
    switch (step->kind) {
    case TXN_PUT:
    case TXN_ADD:
        row_note(d, line,
                 step->kind == TXN_ADD || (step->flags & TXN_KEEP_VALUE)
                     ? add_hash(step->key, wall_ms)
                     : put_hash(step->key, step->value, wall_ms));
        break;
    case TXN_DELETE:
    case TXN_CLEAR:
        if (step->end.len > 0)
            line->deletes = DATA_DELETES_ANY;
        break;
    case TXN_DELETE_RANGE: line->deletes = DATA_DELETES_ANY; return;
    case TXN_REVOKE: line->deletes = DATA_DELETES_LEASED; return;
    case TXN_VERSION:
    case TXN_PRESENT:
    case TXN_VALUE:
    case TXN_COMPARE:
    case TXN_RANGE:
    case TXN_NESTED:
    case TXN_ALARM:
    case TXN_COMPACT:
    case TXN_ADVANCE:
    case TXN_AUTH:
    case TXN_INDEX:
    case TXN_NOTHING:
    case TXN_GET:
    case TXN_GRANT:
    case TXN_RENEW:
    case TXN_KEEP_PLACES:
    case TXN_KINDS: return;
    }
    name_note(d, line, data_key_name(step->key));
}

static raft_index index_of(const struct data_directory *d, const struct data_line *line)
{
    return d->log.base + 1 + (raft_index)(line - d->lines);
}

struct import {
    struct data_directory *d;
    struct data_line *line;
};

static void imported_key_note(void *import, const struct row *row, bool deleted)
{
    const struct import *x = import;
    struct data_item item = import_of(row);
    item.written = index_of(x->d, x->line);
    name_note(x->d, x->line, data_key_name(row->key));
    if (!deleted)
        data_items_add(&x->d->imports, item);
    if (row->timestamp_ms > x->d->written_ms)
        x->d->written_ms = row->timestamp_ms;
}

static void imported_session_note(void *import, const char *client)
{
    const struct import *x = import;
    name_note(x->d, x->line, data_client_name(slice_str(client)));
    x->line->imported_sessions++;
}

static void mirror_note(struct data_directory *d, struct data_line *line, struct slice step)
{
    struct import x = {d, line};
    const struct mirror_changes visit = {imported_key_note, imported_session_note, &x};
    line->drops_sessions = mirror_step_changes(step, &visit);
}

static void shard_note(struct data_directory *d, struct data_line *line, struct slice step)
{
    struct import x = {d, line};
    const struct mirror_changes visit = {imported_key_note, imported_session_note, &x};
    const struct shard_effects effects = shard_step_changes(step, &visit);
    if (effects.purges)
        line->deletes = DATA_DELETES_ANY;
    if (effects.shifts)
        line->shifted = d->shifted = index_of(d, line);
}

static void command_note(struct data_directory *d, struct data_line *line, const struct command *c)
{
    struct command_write w = {.op = c->op, .key = c->key, .value = c->value};
    struct txn_step step;
    char session[COMMAND_CLIENT_BYTES + 1];
    switch (c->op) {
    case COMMAND_PUT:
    case COMMAND_DELETE: write_note(d, line, &w, c->wall_ms); break;
    case COMMAND_BATCH:
        for (struct slice rest = c->writes; command_write_next(&rest, &w);)
            write_note(d, line, &w, c->wall_ms);
        break;
    case COMMAND_TXN:
        for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &step);)
            step_note(d, line, &step, c->wall_ms);
        break;
    case COMMAND_EXPIRE_SESSIONS:
        for (uint32_t i = 0; i < c->expire_count; i++)
            name_note(d, line, data_client_name(c->expire[i]));
        return;
    case COMMAND_MIRROR: mirror_note(d, line, c->mirror); return;
    case COMMAND_TICK: line->deletes = DATA_DELETES_LEASED; return;
    case COMMAND_SHARD: shard_note(d, line, c->shard); return;
    case COMMAND_STAGE: line->shifted = d->shifted = index_of(d, line); return;
    case COMMAND_PREFER:
    case COMMAND_INDEX_STEP:
    case COMMAND_UPGRADE: return;
    }
    if (c->client.len > 0)
        name_note(d, line, data_client_name(command_session(c, session)));
    if (c->wall_ms > d->written_ms)
        d->written_ms = c->wall_ms;
}

void data_line_add(struct data_directory *d, const struct entry *e)
{
    struct command c;
    size_t at = (size_t)(e->index - d->log.base - 1);
    if (at < d->line_count || at - d->line_count > LINES_GAP_MAX)
        return;
    if (at >= d->line_space) {
        d->line_space = at + 1 < 2 * d->line_space ? 2 * d->line_space : at + 1024;
        d->lines = mem_realloc(d->lines, sizeof(d->lines[0]) * d->line_space);
    }
    memset(&d->lines[d->line_count], 0, sizeof(d->lines[0]) * (at - d->line_count));
    d->line_count = at + 1;
    d->lines[at] = (struct data_line){
        .term = e->term,
        .hash = hash64(e->data, e->size, e->kind),
        .rows_at = d->row_count,
        .names_at = d->name_count,
        .shifted = d->shifted,
        .is_command =
            e->kind == RAFT_NORMAL && command_decode(slice_of(e->data, e->size), &c, nullptr) == 0,
    };
    if (d->lines[at].is_command)
        command_note(d, &d->lines[at], &c);
}
