#include "lib/json/api_shards.h"

#include <string.h>

#include "lib/json/api.h"
#include "lib/json/api_write.h"
#include "lib/json/json_internal.h"
#include "lib/kv/shard/shard_adopt.h"

enum { SHARDS_DEPTH = 4, MOVE_DEPTH = 2 };

static const char *const roles[] = {"target", "source"};

/* ---- writing ---- */

void api_range_fields(struct json_writer *w, struct key_range range)
{
    json_fields(w, "start", json_bytes(range.low), "end",
                JSON_IF(range.high.len > 0, json_bytes(range.high)));
}

static void put_row(struct json_writer *w, const struct shard_map *map, const struct shard_row *row)
{
    json_write(w, JSON_OPEN_OBJECT);
    api_range_fields(w, shard_row_range(map, row));
    json_fields(w, "owner", row->owner, "epoch", row->epoch);
    if (!digest_equal(row->former, (struct digest){}))
        json_fields(w, "former", row->former, "former_epoch", row->former_epoch);
    json_end(w);
}

static void put_move(struct json_writer *w, const struct api_shards *shards)
{
    const struct shard_move *move = &shards->map->move;
    json_fields(w, "move", JSON_OPEN_OBJECT, "id", move->id, "role", roles[move->gives], "state",
                move_state_names[move->state], "outcome", move_outcome_names[move->outcome],
                "partner", move->partner);
    api_range_fields(w, shard_move_range(move));
    json_fields(w, "force", move->forced, "crossings", shards->crossings, "copied", shards->copied,
                "whole", shards->whole, "problem", JSON_IF(shards->trouble[0], shards->trouble));
    json_end(w);
}

int api_shards_encode(const struct api_shards *shards, struct buf *out)
{
    const struct shard_map *map = shards->map;
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "store", map->store, "cluster", map->self, "revision", map->revision, "detached",
               map->detached, "version", shards->version, "catalog", shards->catalog);
    if (shards->adoption != ADOPTION_UNRECORDED)
        json_fields(w, "adoption", shard_adoption_names[shards->adoption]);
    json_fields(w, "ranges", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < map->row_count; i++)
        put_row(w, map, &map->rows[i]);
    json_end(w);
    json_fields(w, "clusters", JSON_OPEN_ARRAY);
    for (const struct shard_cluster *c = map->clusters; c < map->clusters + map->cluster_count; c++)
        json_write_object(w, "id", c->id, "urls", json_split(slice_str(c->urls)), "stamp",
                          c->stamp);
    json_end(w);
    if (map->move.id > 0 || map->move.state != MOVE_IDLE)
        put_move(w, shards);
    return json_end(w);
}

int api_move_encode(const struct shard_step *step, struct buf *out)
{
    const bool gives = step->kind == SHARD_OFFER;
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "role", roles[gives], "partner", step->partner, "urls", json_split(step->urls));
    api_range_fields(w, (struct key_range){step->start, step->end});
    if (gives)
        json_fields(w, "force", step->forced);
    else
        json_fields(w, "store", step->store, "id", step->id);
    return json_end(w);
}

/* ---- reading ---- */

static unsigned read_word(struct json_reader *r, const char *name, const char *const *words,
                          unsigned count)
{
    struct slice text;
    if (!json_read_string(r, name, true, &text))
        return 0;
    for (unsigned i = 0; i < count; i++)
        if (json_text_is(text, words[i]))
            return i;
    json_reader_fail(r, name, "must be a word such as '%s' or '%s'", words[0], words[1]);
    return 0;
}

static void read_border(struct json_reader *r, bool end, struct shard_border *out)
{
    struct buf bytes = {};
    json_read_bytes(r, end ? "end" : "start", end ? "end_base64" : "start_base64", !end,
                    SHARD_BORDER_BYTES, &bytes);
    shard_border_set(out, slice_of(bytes.data, bytes.len));
    buf_release(&bytes);
}

/* Returns the number of elements, which is 0 if there are too many. */
static uint32_t read_list(struct json_reader *r, const char *name, size_t most, const json_t **list)
{
    *list = json_read_array(r, name, true);
    size_t count = *list ? json_array_size(*list) : 0;
    if (count <= most)
        return (uint32_t)count;
    json_reader_fail(r, name, "has more than %zu elements", most);
    return 0;
}

static void read_rows(struct json_reader *r, struct shard_map *map)
{
    const json_t *list;
    struct json_reader in;
    map->row_count = read_list(r, "ranges", SHARD_ROWS_MAX, &list);
    for (uint32_t i = 0; i < map->row_count && json_read_element(r, "ranges", list, i, &in); i++) {
        struct shard_row *row = &map->rows[i];
        read_border(&in, false, &row->start);
        json_read_hex128(&in, "owner", true, &row->owner);
        json_read_u64(&in, "epoch", true, &row->epoch);
        json_read_hex128(&in, "former", false, &row->former);
        json_read_u64(&in, "former_epoch", false, &row->former_epoch);
        json_read_close(r, &in, MEMBERS_MORE);
    }
}

static void read_clusters(struct json_reader *r, struct shard_map *map)
{
    const json_t *list;
    struct json_reader in;
    char urls[MIRROR_URLS_BYTES];
    map->cluster_count = read_list(r, "clusters", SHARD_CLUSTERS_MAX, &list);
    for (uint32_t i = 0; i < map->cluster_count && json_read_element(r, "clusters", list, i, &in);
         i++) {
        struct shard_cluster *c = &map->clusters[i];
        json_read_hex128(&in, "id", true, &c->id);
        json_read_u64(&in, "stamp", false, &c->stamp);
        json_read_urls(&in, "urls", urls);
        const struct slice kept = shard_urls_cut(slice_str(urls));
        memcpy(c->urls, kept.data, kept.len);
        c->urls[kept.len] = '\0';
        json_read_close(r, &in, MEMBERS_MORE);
    }
}

static void read_move(struct json_reader *r, struct api_shards *out, struct shard_move *move)
{
    struct json_reader in;
    if (!json_read_object(r, "move", false, &in))
        return;
    json_read_u64(&in, "id", true, &move->id);
    move->gives = read_word(&in, "role", roles, 2);
    move->state = (enum move_state)read_word(&in, "state", move_state_names, MOVE_STATES);
    move->outcome = (enum move_outcome)read_word(&in, "outcome", move_outcome_names, MOVE_OUTCOMES);
    json_read_hex128(&in, "partner", true, &move->partner);
    read_border(&in, false, &move->start);
    read_border(&in, true, &move->end);
    json_read_bool(&in, "force", true, &move->forced);
    json_read_u64(&in, "crossings", true, &out->crossings);
    json_read_u64(&in, "copied", true, &out->copied);
    json_read_bool(&in, "whole", true, &out->whole);
    json_read_text(&in, "problem", false, out->trouble, sizeof(out->trouble));
    json_read_close(r, &in, MEMBERS_MORE);
}

int api_shards_decode(struct slice body, struct api_shards *out, struct shard_map *map,
                      struct err *err)
{
    struct json_reader r;
    json_t *root;
    uint64_t revision;
    enum { VALUES_MAX = 32768 }; /* several times those of the largest map */
    if (json_values_bound(body) > VALUES_MAX)
        return err_set(err, ERR_BAD_REQUEST, "a map of shards has at most %d values", VALUES_MAX);
    int code = json_parse_object(body, SHARDS_DEPTH, &root, err);
    if (code != 0)
        return code;
    *out = (struct api_shards){.map = map};
    memset(map, 0, offsetof(struct shard_map, rows));
    json_reader_init(&r, root, err);
    json_read_hex128(&r, "store", true, &map->store);
    json_read_hex128(&r, "cluster", true, &map->self);
    json_read_u64(&r, "revision", false, &revision);
    json_read_bool(&r, "detached", false, &map->detached);
    json_read_u64(&r, "version", false, &out->version);
    json_read_u64(&r, "catalog", false, &out->catalog);
    if (json_object_get(root, "adoption"))
        out->adoption = (enum shard_adoption)(
            ADOPTION_NONE + read_word(&r, "adoption", shard_adoption_names + ADOPTION_NONE, 3));
    read_rows(&r, map);
    read_clusters(&r, map);
    read_move(&r, out, &map->move);
    code = json_reader_end(&r, MEMBERS_MORE);
    json_decref(root);
    map->revision = 1; /* the map of an unsharded store must be consistent too */
    if (code == 0 && !shard_map_valid(map))
        code = err_set(
            err, ERR_BAD_REQUEST,
            "the ranges must begin at the empty key and be in order, and 'clusters' must have the "
            "URLs of this cluster and of each owner");
    map->revision = revision;
    return code;
}

int api_move_decode(struct slice body, struct shard_step *step, struct api_move_storage *storage,
                    struct err *err)
{
    struct json_reader r;
    json_t *root;
    int code = json_parse_object(body, MOVE_DEPTH, &root, err);
    if (code != 0)
        return code;
    json_reader_init(&r, root, err);
    *step =
        (struct shard_step){.kind = read_word(&r, "role", roles, 2) ? SHARD_OFFER : SHARD_EXPECT};
    json_read_hex128(&r, "partner", true, &step->partner);
    if (json_read_urls(&r, "urls", storage->urls) == 0)
        json_reader_fail(&r, "urls", "must have the URL of at least one member");
    read_border(&r, false, &storage->start);
    read_border(&r, true, &storage->end);
    if (step->kind == SHARD_OFFER) {
        json_read_bool(&r, "force", false, &step->forced);
    } else {
        json_read_hex128(&r, "store", true, &step->store);
        json_read_u64(&r, "id", true, &step->id);
    }
    step->urls = slice_str(storage->urls);
    step->start = shard_key(&storage->start);
    step->end = shard_key(&storage->end);
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return code;
}

bool api_error_owner_decode(struct slice body, struct api_owner *owner,
                            struct api_move_storage *storage)
{
    json_t *root = nullptr;
    struct json_reader r, error, in;
    if (json_parse_object(body, LIMIT_JSON_DEPTH, &root, nullptr) != 0)
        return false;
    json_reader_init(&r, root, nullptr);
    bool found =
        json_read_object(&r, "error", true, &error) && json_read_object(&error, "owner", true, &in);
    if (found) {
        read_border(&in, false, &storage->start);
        read_border(&in, true, &storage->end);
        json_read_hex128(&in, "cluster", true, &owner->cluster);
        json_read_u64(&in, "epoch", true, &owner->epoch);
        json_read_urls(&in, "urls", storage->urls);
        found = in.code == 0;
    }
    if (found) {
        owner->start = shard_key(&storage->start);
        owner->end = shard_key(&storage->end);
        owner->urls = slice_str(storage->urls);
    }
    json_decref(root);
    return found;
}
