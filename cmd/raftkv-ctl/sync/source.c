#include "cmd/raftkv-ctl/sync/source.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "cmd/raftkv-ctl/item_decoder.h"
#include "cmd/raftkv-ctl/sync/folder.h"
#include "cmd/raftkv-ctl/sync/settings_file.h"
#include "cmd/raftkv-ctl/undo/rows.h"
#include "lib/base/text_file.h"

/* The formats below FORMAT_SETTINGS are those of enum item_origin. */
enum { FORMAT_ANY_DUMP = -1, FORMAT_SETTINGS = ITEM_OF_NOTHING };
const char *const source_formats[] = {[ITEM_OF_DUMP] = "dump",
                                      [ITEM_OF_ETCD] = "etcd",
                                      [ITEM_OF_CONSUL] = "consul",
                                      [FORMAT_SETTINGS + SETTINGS_JSON] = "json",
                                      [FORMAT_SETTINGS + SETTINGS_YAML] = "yaml",
                                      [FORMAT_SETTINGS + SETTINGS_ENV] = "env",
                                      nullptr};

/* ---- whole keys, of the cluster or a dump ---- */

static int add_whole_key(struct source *s, const struct row *row, uint64_t line, struct err *err)
{
    char key[SHOWN_KEY_BYTES], prefix[SHOWN_KEY_BYTES];
    const struct slice from = s->from_prefix ? slice_str(s->from_prefix) : s->keys.prefix;
    if (!slice_has_prefix(row->key, from))
        return s->from_prefix
                   ? 0
                   : err_set(err, ERR_USAGE,
                             "the key %s does not begin with %s; give --from-prefix to choose the "
                             "keys of this dump, or --format json if it is a tree",
                             shown_bytes(row->key, key), shown_bytes(from, prefix));
    struct key_entry *e = key_set_add(
        &s->keys, slice_of(row->key.data + from.len, row->key.len - from.len), row->value, err);
    if (!e)
        return ERR_TOO_LARGE;
    e->line = line;
    e->row.lease = row->lease ? UINT64_MAX : 0;
    return 0;
}

static int read_prefix(struct ctl *c, struct source *s, struct err *err)
{
    struct rows rows = {.c = c, .keys.name = slice_str(s->from_prefix), .at = CLIENT_NOW};
    const struct row *row;
    int code = rows_next(&rows, &row, err);
    while (code == 0 && row) {
        code = add_whole_key(s, row, 0, err);
        code = code ? code : rows_next(&rows, &row, err);
    }
    rows_release(&rows);
    return code;
}

static int take_item(struct source *s, struct item_decoder *d, struct slice text, struct err *err)
{
    struct reply_item item;
    struct item_details details;
    int code = item_decoder_read(d, text, &item, &details, err);
    if (code != 0 || item.key.len == 0)
        return code;
    const struct row row = {slice_of(item.key.data, item.key.len),
                            slice_of(item.value.data, item.value.len),
                            .lease = item.lease || details.ttl_ms || details.expires_ms};
    code = details.has_flags
               ? err_set(err, ERR_USAGE, "RaftKV has no flags; remove those of Consul with jq")
               : add_whole_key(s, &row, d->stream.item_line, err);
    reply_item_release(&item);
    return code ? err_prefix(err, "line %" PRIu64, d->stream.item_line) : 0;
}

static int take_items(struct source *s, struct item_decoder *d, struct slice rest, struct err *err)
{
    struct slice item;
    int code;
    while ((code = item_stream_next(&d->stream, &rest, &item, err)) == 0 && item.len > 0)
        if (take_item(s, d, item, err) != 0)
            return err->code;
    if (code != 0 || item_stream_end(&d->stream, err) != 0)
        return err_prefix(err, "line %" PRIu64, d->stream.item_line);
    if (d->stream.dumps_begun != d->stream.dumps_ended || d->stream.is_partial)
        return err_set(err, ERR_USAGE,
                       "the dump is cut, so the keys that it lacks would be deleted; repeat it");
    if (d->origin == ITEM_OF_NOTHING && d->format < 0 && s->keys.count == 0)
        return err_set(err, ERR_USAGE,
                       "this dump has no keys; if it is a tree, give --format json");
    if (s->keys.count > 0 && !d->has_values)
        return err_set(err, ERR_USAGE, "its keys have no values, as in an export with --keys-only");
    return item_decoder_check_base64(d, err);
}

static int read_dump(struct source *s, int format, struct slice text, struct err *err)
{
    struct item_decoder d;
    item_decoder_init(&d, "sync", format);
    const int code = take_items(s, &d, text, err);
    item_decoder_release(&d);
    return code;
}

/* ---- files ---- */

/* Returns whether the text begins as a dump does: with an item, or with a page or an export that
 * has none. */
static bool begins_like_dump(struct slice text)
{
    struct item_stream stream;
    struct item_fields fields;
    struct reply_item item;
    struct slice first;
    struct err err;
    bool is_dump = false;
    item_stream_init(&stream, ITEM_JSON_BYTES);
    if (item_stream_next(&stream, &text, &first, &err) == 0 && first.len > 0 &&
        item_stream_parse(first, &fields, &err) == 0) {
        is_dump = item_stream_origin(&fields) != ITEM_OF_DUMP;
        if (!is_dump && item_stream_decode(&fields, ITEM_OF_DUMP, &item, &err) == 0) {
            is_dump = true;
            reply_item_release(&item);
        }
        item_fields_release(&fields);
    }
    item_stream_release(&stream);
    return is_dump;
}

/* Chooses the format from the file's name and its beginning. `text` must end with a NUL. */
static int detect_format(const char *path, struct slice text, int *format, struct err *err)
{
    static const struct {
        const char *pattern;
        int format;
    } names[] = {
        {"*.jsonl", FORMAT_ANY_DUMP},
        {"*.ndjson", FORMAT_ANY_DUMP},
        {"*.json", FORMAT_SETTINGS + SETTINGS_JSON},
        {"*.yaml", FORMAT_SETTINGS + SETTINGS_YAML},
        {"*.yml", FORMAT_SETTINGS + SETTINGS_YAML},
        {"*.env", FORMAT_SETTINGS + SETTINGS_ENV},
        {".env.*", FORMAT_SETTINGS + SETTINGS_ENV},
    };
    const size_t count = sizeof(names) / sizeof(names[0]);
    const char *slash = strrchr(path, '/');
    const uint8_t first = text.data[strspn((const char *)text.data, " \t\r\n")];
    size_t i = 0;
    while (i < count && fnmatch(names[i].pattern, slash ? slash + 1 : path, FNM_CASEFOLD) != 0)
        i++;
    if (i == count && first != '{' && first != '[' && first != '\0')
        return err_set(err, ERR_USAGE,
                       "its name does not tell its format; give --format yaml or --format env, "
                       "or use put --file if it is one value");
    *format = i < count ? names[i].format : FORMAT_SETTINGS + SETTINGS_JSON;
    if (*format == FORMAT_SETTINGS + SETTINGS_JSON && (first == '[' || begins_like_dump(text)))
        *format = FORMAT_ANY_DUMP;
    return 0;
}

static int refuse_from_prefix(struct err *err)
{
    return err_set(err, ERR_USAGE, "--from-prefix applies to a dump, but not to this source");
}

static int read_text(struct source *s, struct slice text, struct err *err)
{
    int format = s->format;
    if (text.len == 0)
        return 0;
    if (format < 0 && detect_format(s->path, text, &format, err) != 0)
        return ERR_USAGE;
    if (format >= FORMAT_SETTINGS && s->from_prefix)
        return refuse_from_prefix(err);
    const int code = format < FORMAT_SETTINGS
                         ? read_dump(s, format, text, err)
                         : settings_file_read((enum settings_format)(format - FORMAT_SETTINGS),
                                              text, &s->keys, err);
    return code ? code : key_set_finish(&s->keys, err);
}

static int read_folder(struct source *s, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    if (s->from_prefix)
        return refuse_from_prefix(err);
    if (s->format >= 0)
        return err_set(err, ERR_USAGE, "the files of a folder are values, and have no --format");
    const int code = folder_read(s->path, &s->keys, &s->skipped, err);
    for (size_t i = 0; code == 0 && i < s->skipped.count; i++)
        ctl_note("sync: %s is skipped, because it is a link or a special file",
                 shown_bytes(key_set_name(&s->skipped, s->skipped.rows[i]->key), shown));
    return code;
}

static int read_path(struct source *s, struct err *err)
{
    const bool is_input = strcmp(s->path, "-") == 0;
    struct stat st;
    struct buf text;
    s->is_folder = !is_input && stat(s->path, &st) == 0 && S_ISDIR(st.st_mode);
    if (s->is_folder)
        return read_folder(s, err) == 0 ? 0 : err_prefix(err, "%s", s->path);
    int code = text_file_whole(s->path, KEY_SET_BYTES_MAX, &text, err);
    if (code == 0 && read_text(s, slice_of(text.data, text.len), err) != 0)
        code = err_prefix(err, "%s", is_input ? "standard input" : s->path);
    buf_release(&text);
    return code;
}

int source_read(struct ctl *c, struct source *s, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    const int code = s->path ? read_path(s, err) : read_prefix(c, s, err);
    if (code != 0 || s->keys.count > 0)
        return code;
    return err_set(err, ERR_USAGE,
                   "the source has no %s%s; to remove all keys, use delete --prefix",
                   s->from_prefix ? "key that begins with "
                   : s->is_folder ? "files, apart from any dot files and links"
                                  : "keys",
                   s->from_prefix ? shown_key(s->from_prefix, shown) : "");
}

void source_release(struct source *s)
{
    key_set_release(&s->keys);
    key_set_release(&s->skipped);
}
