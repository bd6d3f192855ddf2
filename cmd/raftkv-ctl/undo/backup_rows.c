#include "cmd/raftkv-ctl/undo/backup_rows.h"

#include <inttypes.h>
#include <string.h>

#include "cmd/raftkv-ctl/archive/access.h"
#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/archive/extract.h"
#include "lib/archive/log_object.h"
#include "lib/base/mem.h"
#include "lib/client/log_read.h"
#include "lib/etcd_files/snapshot_keys.h"
#include "lib/kv/range.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/store/backup/backup_open.h"

enum { PAGE_ITEMS = 1000, PAGE_BYTES_WANTED = 1 << 20 };

struct backup_rows {
    struct ctl *c;
    struct selection keys;
    struct snapshot_keys *snapshot; /* if it is NULL, the backup has the keys */
    struct backup backup;
    /* For a state from an archive: whether the cluster with its id has another history, or why that is not known. */
    bool forked;
    struct err uncompared;
    const struct shard_map *maps[SHARD_CLUSTERS_MAX]; /* NULL if the store was not sharded */
    bool lacks_shards; /* some of the keys that were asked for so far belong to other shards */
    struct slice start, end; /* of the keys that have not been read */
    uint8_t start_space[LIMIT_KEY_BYTES + 1], end_space[LIMIT_KEY_BYTES];
};

/* ---- opening ---- */

/* Each call adds the files of one backup. */
static int add_backup(struct backup_rows *b, const char *path, struct err *err)
{
    size_t i = b->backup.count;
    int code = backup_open(&b->backup, path, err);
    for (; code == 0 && i < b->backup.count; i++) {
        struct state *state = b->backup.parts[i].view->state;
        if (state_header(state)->shard_revision > 0 && !(b->maps[i] = state_shards(state, err)))
            code = err->code;
    }
    return code;
}

static int check_single(const struct backup_rows *b, struct err *err)
{
    if (b->backup.count > 1 || !b->maps[0])
        return 0;
    struct shard_reach reach = {.map = b->maps[0]};
    shard_reach_range(&reach, (struct key_range){b->start, b->end});
    if (!reach.own)
        return err_set(err, ERR_USAGE, "this is the backup of a shard that had none of these keys");
    if (reach.foreign)
        ctl_note("%s: this is the backup of one shard, so the keys of other shards are left alone",
                 b->c->command->name);
    return 0;
}

static struct backup_rows *rows_new(struct ctl *c, const struct selection *keys)
{
    struct backup_rows *b = mem_zalloc(sizeof(*b));
    b->c = c;
    b->keys = *keys;
    b->backup = (struct backup){.accepts_shards = true,
                                .accepts_etcd = true,
                                .wants_views = true,
                                .temp_dir = ctl_temp_dir()};
    b->start = keys->name;
    b->end = selection_range(keys, b->end_space).end;
    b->end = b->end.data ? b->end : prefix_end(keys->name, b->end_space);
    return b;
}

int backup_rows_open(struct ctl *c, const char *path, const struct selection *keys,
                     struct backup_rows **out, struct err *err)
{
    struct backup_rows *b = *out = rows_new(c, keys);
    char directory[PATH_MAX];
    if (backup_has_log(path, directory) || backup_is_named_as_state(path))
        return err_set(err, ERR_USAGE,
                       "%s is the state file of a member, whose log may have later writes; take a "
                       "backup of that member, and use the backup",
                       path);
    int code = add_backup(b, path, err);
    if (code == 0 && b->backup.kind == BACKUP_ETCD)
        code = snapshot_keys_open(path, keys->name, ctl_temp_dir(), &b->snapshot, err);
    code = code ? code : check_single(b, err);
    /* That exit status would mean that a key is missing. */
    return code == ERR_NOT_FOUND ? (err->code = ERR_USAGE) : code;
}

/* Finds how the cluster's log relates to the position `end`. If the cluster has compacted the
 * entry, its term history may still show the relation. */
static int relate_log(const struct client_options *how, struct log_position end,
                      enum log_relation *relation, struct err *err)
{
    struct client *client;
    struct client_reply reply;
    struct log_page page = {};
    struct err why;
    int code = client_new(how, &client, err);
    if (code != 0)
        return code;
    client_reply_init(&reply);
    code = client_log_read(client, &(struct log_query){.after = end.index}, &reply, &page, err);
    *relation = code == 0 ? log_positions_relate(page.after, end) : LOG_UNPROVED;
    if (code == ERR_FUTURE_VERSION)
        *relation = LOG_DIFFERS;
    else if (code == ERR_COMPACTED &&
             client_log_read(client, &(struct log_query){}, &reply, &page, &why) == 0)
        *relation = log_page_relate(&page, end);
    client_reply_release(&reply);
    client_free(client);
    return *relation == LOG_UNPROVED ? code : 0;
}

/* Like relate_log. Asks the cluster at the endpoints, or else the shard that their map names. The
 * map is read after any failure, because an endpoint that is down hides the refusal of the
 * others. */
static int relate_shard_log(struct ctl *c, struct digest cluster, struct log_position end,
                            enum log_relation *relation, struct err *err)
{
    char id[HEX128_BYTES];
    struct client_options how = {.endpoints = c->endpoints,
                                 .timeout_ms = (uint32_t)c->timeout_ms,
                                 .follows_progress = true,
                                 .cluster = hex128(cluster, id)};
    int code = relate_log(&how, end, relation, err);
    if (code == 0)
        return 0;
    struct survey *v = survey_new(c);
    struct shard *first = nullptr;
    if (survey_add_first(v, c->client, &first, &(struct err){}) == 0)
        survey_add_named(v, cluster);
    const struct shard *s = survey_find(v, cluster);
    if (s && s != first && s->endpoint_count > 0) {
        how.endpoints = (const char *)s->endpoints.data;
        code = relate_log(&how, end, relation, err);
    }
    survey_free(v);
    return code;
}

/* Sets b->forked or b->uncompared by comparing the archive's log with the cluster's. The logs are
 * compared at the end of the archive, because the members keep their log from there. If they are
 * proved equal, a later branch is that of another cluster with this id. */
static void compare_logs(struct backup_rows *b, const struct extraction *x,
                         const struct extracted *s)
{
    const struct line *l = s->line;
    struct log_position end;
    enum log_relation relation = LOG_UNPROVED;
    struct err why;
    while (l + 1 < x->inventory.lines + x->inventory.line_count && lines_share_branch(l + 1, l))
        l++;
    int code = log_read_end(x->archive, l, &end, &why);
    code = code ? code : relate_shard_log(b->c, l->cluster, end, &relation, &why);
    if (relation == LOG_DIFFERS || (relation == LOG_UNPROVED && s->line->forked))
        b->forked = true;
    else if (code != 0)
        err_copy(&b->uncompared, code, &why);
    else if (relation == LOG_UNPROVED)
        err_set(&b->uncompared, ERR_USAGE, "the logs have too little in common to compare them");
}

static struct shard_reach reach_of(const struct backup_rows *b, const struct extracted *s)
{
    struct shard_reach reach = {.map = s->map};
    if (s->map->revision > 0)
        shard_reach_range(&reach, (struct key_range){b->start, b->end});
    else
        reach.own = true;
    return reach;
}

/* A version is only a number, which another shard or a former cluster may happen to have. */
static int check_version(const struct backup_rows *b, const struct extracted *s, struct err *err)
{
    const struct shard_reach reach = reach_of(b, s);
    if (!reach.foreign && !b->forked)
        return 0;
    return err_set(err, ERR_USAGE, "that version is in line %s, %s; give a time, or --line",
                   s->line->name,
                   reach.foreign ? "a shard that lacks some of these keys"
                                 : "which the cluster has not continued");
}

static int open_extracted(struct backup_rows *b, const struct extraction *x, struct err *err)
{
    char time[HISTORY_POINT_TEXT_BYTES];
    int code = 0;
    for (const struct extracted *s = x->states; code == 0 && s < x->states + x->count; s++) {
        archive_note(x->archive, "the earlier state is version %" PRIu64 " of line %s, as of %s",
                     s->version, s->line->name,
                     history_point_text(HISTORY_POINT_TIME | s->time_ms, time));
        code = add_backup(b, s->workspace.state, err);
    }
    return code ? code : check_single(b, err);
}

/* The views keep the files open, so those are deleted at once, and a later signal leaves nothing behind. */
int backup_rows_open_archive(struct ctl *c, uint64_t at, const struct selection *keys,
                             struct backup_rows **out, struct err *err)
{
    const char *lines = access_options.lines;
    const struct extract_request request = {.at = at,
                                            .lines = lines,
                                            .or_earlier = access_options.or_earlier,
                                            .shards = !history_point_is_version(at) &&
                                                      (!lines || strchr(lines, ','))};
    struct archive_access access;
    struct extraction x = {};
    *out = rows_new(c, keys);
    int code = access_begin(&access, c, err);
    code = code ? code : archive_open(&access.archive, &access.options, err);
    code = code ? code : archive_extract(&access.archive, &request, &x, err);
    for (size_t i = 0; code == 0 && i < x.count; i++)
        if (reach_of(*out, &x.states[i]).own)
            compare_logs(*out, &x, &x.states[i]);
    if (code == 0 && !lines && history_point_is_version(at))
        code = check_version(*out, x.states, err);
    code = code ? code : open_extracted(*out, &x, err);
    extraction_release(&x);
    access_end(&access, true);
    /* The callers would take these for a missing key, and for a refusal by the cluster. */
    return code == ERR_NOT_FOUND || client_denied(code) ? (err->code = ERR_USAGE) : code;
}

void backup_rows_close(struct backup_rows *b)
{
    if (!b)
        return;
    backup_close(&b->backup);
    snapshot_keys_close(b->snapshot);
    mem_free(b);
}

/* ---- reading ---- */

static const struct kv_view *owner_of(const struct backup_rows *b, struct slice key)
{
    for (size_t i = 0; i < b->backup.count; i++)
        if (!b->maps[i] || shard_owns(b->maps[i], key))
            return b->backup.parts[i].view;
    return nullptr;
}

bool backup_rows_covers(const struct backup_rows *b, struct slice key)
{
    return b->snapshot || owner_of(b, key);
}

bool backup_rows_lacks_shards(const struct backup_rows *b)
{
    return b->lacks_shards;
}

static int keep_row(void *page, const struct row *row)
{
    return row_append(page, row);
}

static void continue_after(struct backup_rows *b, const struct buf *page)
{
    struct slice rest = slice_of(page->data, page->len);
    struct row last;
    while (row_next(&rest, &last)) {
        if (rest.len > 0)
            continue;
        memcpy(b->start_space, last.key.data, last.key.len);
        b->start_space[last.key.len] = 0;
        b->start = slice_of(b->start_space, last.key.len + 1);
    }
}

int backup_rows_read(struct backup_rows *b, struct buf *page, bool *more, struct err *err)
{
    const struct slice border =
        b->maps[0] ? next_border(b->maps, b->backup.count, b->start) : slice_of(nullptr, 0);
    const bool ends_at_border =
        border.len > 0 && (b->end.len == 0 || slice_compare(border, b->end) < 0);
    const struct kv_view *view = owner_of(b, b->start);
    const struct state_scan scan = {.start = b->start,
                                    .end = ends_at_border ? border : b->end,
                                    .limit = PAGE_ITEMS,
                                    .bytes_max = PAGE_BYTES_WANTED};
    b->lacks_shards |= !b->snapshot && !view;
    *more = false;
    buf_clear(page);
    int code = b->snapshot ? snapshot_keys_scan(b->snapshot, &scan, keep_row, page, more, err)
               : view      ? state_scan(view->state, &scan, keep_row, page, more, err)
                           : 0;
    if (*more)
        continue_after(b, page);
    else
        b->start = border;
    *more |= ends_at_border;
    return code;
}

/* ---- whose it is ---- */

/* Sets `same` if the backup is of the sharded store at the endpoints. A store keeps the id of its
 * first cluster, which may have been backed up before it became a shard. */
static int compare_stores(const struct backup_rows *b, bool *same, struct err *err)
{
    struct survey *v = survey_new(b->c);
    struct shard *s;
    struct err why;
    int code = survey_add_first(v, b->c->client, &s, &why);
    *same = code == 0 && s->map->revision > 0 &&
            digest_equal(s->map->store,
                         b->maps[0] ? b->maps[0]->store : b->backup.parts[0].view->cluster_id);
    survey_free(v);
    if (code == 0)
        return 0;
    return err_reword(err, code, &why, "cannot tell whether the backup is of this store: %s",
                      why.text);
}

int backup_rows_origin(const struct backup_rows *b, enum backup_origin *origin, struct err *err)
{
    struct ctl *c = b->c;
    char id[HEX128_BYTES];
    uint64_t version;
    *origin = BACKUP_OF_UNKNOWN_STORE;
    if (b->snapshot) {
        ctl_note("%s: a snapshot of etcd does not say which cluster it is of", c->command->name);
        return 0;
    }
    int code = selection_version_at(c, &b->keys, CLIENT_NOW, &version, nullptr, err);
    hex128(b->backup.parts[0].view->cluster_id, id);
    bool same = strcmp(id, client_cluster(c->client)) == 0 || strcmp(id, c->reply.partner) == 0;
    code = code || same ? code : compare_stores(b, &same, err);
    if (code == 0 && !same)
        ctl_note("%s: the backup is of cluster %s, and the endpoints lead to %s", c->command->name,
                 id, client_cluster(c->client));
    if (code == 0 && same && b->forked)
        ctl_note("%s: the cluster has been emptied or forced since that state", c->command->name);
    if (!same || b->forked)
        *origin = BACKUP_OF_OTHER_STORE;
    else if (b->uncompared.code == 0)
        *origin = BACKUP_OF_THIS_STORE;
    else if (code == 0)
        ctl_note(
            "%s: cannot tell whether the cluster has been emptied or forced since that state: %s",
            c->command->name, b->uncompared.text);
    return code;
}
