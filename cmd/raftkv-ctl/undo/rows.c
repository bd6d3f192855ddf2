#include "cmd/raftkv-ctl/undo/rows.h"

#include <string.h>
#include <sys/stat.h>

#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/range.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/store/backup/backup.h"
#include "lib/store/backup/view.h"

enum { PAGE_ITEMS = 1000, PAGE_BYTES_WANTED = 1 << 20 };

int selection_from(const struct ctl *c, const char *key, const char *prefix, struct selection *out)
{
    if (!key == !prefix)
        return command_usage(c->command, "give either KEY or --prefix");
    *out = (struct selection){slice_str(key ? key : prefix), key != NULL};
    if (key && !*key)
        return command_usage(c->command, "KEY must not be empty");
    if (out->name.len > LIMIT_KEY_BYTES)
        return command_usage(c->command, "a key may have at most %d bytes", LIMIT_KEY_BYTES);
    return EXIT_DONE;
}

static struct slice end_of(struct rows *r)
{
    return r->keys.is_key ? client_key_end(r->keys.name, r->end) : slice_of(NULL, 0);
}

/* ---- from the cluster ---- */

static int fetch_page(struct rows *r, struct err *err)
{
    const struct client_scan scan = {.prefix = r->keys.name,
                                     .end = end_of(r),
                                     .at = r->at,
                                     .cursor = r->cursor,
                                     .limit = PAGE_ITEMS};
    struct api_page page;
    int code = client_scan(r->c->client, &scan, &r->c->reply, &page, err);
    if (code != 0)
        return code;
    buf_clear(&r->page);
    for (const struct api_item *i = page.items; code == 0 && i < page.items + page.count; i++)
        code =
            row_append(&r->page, &(struct row){slice_of(i->key.data, i->key.len),
                                               slice_of(i->value.data, i->value.len), i->version,
                                               i->timestamp_ms, i->created, i->writes, i->lease});
    r->version = page.index;
    mem_free(r->cursor);
    r->cursor = page.next ? mem_strdup(page.next) : NULL;
    r->more = page.next != NULL;
    api_page_release(&page);
    return code ? err_set(err, code, "a page from %s is too large", r->c->reply.endpoint) : 0;
}

/* ---- from a backup ---- */

static int check_ranges(struct rows *r, struct err *err)
{
    uint8_t space[LIMIT_KEY_BYTES];
    const struct slice end = end_of(r);
    struct shard_reach reach = {.map = r->map = state_shards(r->view->state, err)};
    if (!r->map)
        return err->code;
    shard_reach_range(
        &reach, (struct key_range){r->keys.name, end.data ? end : prefix_end(r->keys.name, space)});
    if (!reach.own)
        return err_set(err, ERR_USAGE, "this is the backup of a shard that had none of these keys");
    if (reach.foreign)
        ctl_note("%s: this is the backup of one shard, so the keys of other shards are left alone",
                 r->c->command->name);
    return 0;
}

int rows_open_backup(struct rows *r, const char *path, struct err *err)
{
    struct backup_facts facts = {0};
    struct stat st;
    if (stat(path, &st) == 0 && S_ISDIR(st.st_mode))
        return err_set(err, ERR_USAGE,
                       "%s is a directory; name one backup in it, or each shard's file in turn",
                       path);
    int code = backup_view(path, ctl_temp_dir(), &facts, &r->view, err);
    r->cluster = facts.cluster_id;
    if (code == ERR_NOT_FOUND) /* its exit status would mean that a key is missing */
        return err->code = ERR_USAGE;
    return code == 0 && state_header(r->view->state)->shard_revision > 0 ? check_ranges(r, err)
                                                                         : code;
}

/* A store keeps the id of its first cluster, which may have been backed up before it became a shard. */
static int compare_stores(const struct rows *r, bool *foreign, struct err *err)
{
    struct survey *v = survey_new(r->c);
    struct shard *s;
    struct err why;
    int code = survey_add_first(v, r->c->client, &s, &why);
    *foreign = code != 0 || s->map->revision == 0 ||
               !digest_equal(s->map->store, r->map ? r->map->store : r->cluster);
    survey_free(v);
    if (code == 0 || code == ERR_UPGRADE_PENDING) /* an earlier release has no shards */
        return 0;
    return err_set(err, code, "cannot tell whether the backup is of this store: %s", why.text);
}

int rows_judge_backup(const struct rows *r, bool *foreign, struct err *err)
{
    char id[HEX128_BYTES];
    if (r->row.version == 0)
        return err_set(err, ERR_USAGE,
                       "nothing was changed, because the backup has none of these keys; to remove "
                       "them, use delete");
    hex128(r->cluster, id);
    *foreign =
        strcmp(id, client_cluster(r->c->client)) != 0 && strcmp(id, r->c->reply.partner) != 0;
    int code = *foreign ? compare_stores(r, foreign, err) : 0;
    if (code == 0 && *foreign)
        ctl_note("%s: the backup is of cluster %s, and the endpoints lead to %s",
                 r->c->command->name, id, client_cluster(r->c->client));
    return code;
}

static int keep_row(void *rows, const struct row *row)
{
    return row_append(&((struct rows *)rows)->page, row);
}

static int read_page(struct rows *r, struct err *err)
{
    buf_clear(&r->after);
    buf_append(&r->after, r->row.key.data, r->row.key.len);
    buf_clear(&r->page);
    const struct state_scan scan = {.prefix = r->keys.name,
                                    .end = end_of(r),
                                    .after = slice_of(r->after.data, r->after.len),
                                    .limit = PAGE_ITEMS,
                                    .bytes_max = PAGE_BYTES_WANTED};
    return state_scan(r->view->state, &scan, keep_row, r, &r->more, err);
}

/* ---- both ---- */

int rows_next(struct rows *r, const struct row **row, struct err *err)
{
    if (!r->begun) {
        buf_init(&r->page, LIMIT_CLIENT_REPLY_BYTES);
        buf_init(&r->after, LIMIT_KEY_BYTES);
    }
    while (r->rest.len == 0 && (r->more || !r->begun)) {
        int code = r->view ? read_page(r, err) : fetch_page(r, err);
        if (code != 0)
            return code;
        r->begun = true;
        r->rest = slice_of(r->page.data, r->page.len);
    }
    *row = r->rest.len > 0 ? &r->row : NULL;
    ASSERT(!*row || row_next(&r->rest, &r->row));
    return 0;
}

void rows_release(struct rows *r)
{
    kv_view_close(r->view);
    mem_free(r->cursor);
    buf_release(&r->page);
    buf_release(&r->after);
}

int rows_merge(struct rows *from, struct rows *to, rows_visitor *visit, void *argument,
               struct err *err)
{
    const struct row *a = NULL, *b = NULL;
    int code = rows_next(from, &a, err);
    code = code ? code : rows_next(to, &b, err);
    while (code == 0 && (a || b)) {
        int order = !a ? 1 : !b ? -1 : slice_compare(a->key, b->key);
        if (!from->map || shard_owns(from->map, order <= 0 ? a->key : b->key))
            code = visit(argument, order <= 0 ? a : NULL, order >= 0 ? b : NULL, err);
        if (code == 0 && order <= 0)
            code = rows_next(from, &a, err);
        if (code == 0 && order >= 0)
            code = rows_next(to, &b, err);
    }
    return code;
}
