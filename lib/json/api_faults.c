/* Encodes and decodes faults, driven by two tables; see api_faults.h. */
#include "lib/json/api_faults.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/opt.h"
#include "lib/json/api_write.h"
#include "lib/json/json_internal.h"
#include "lib/kv/command.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"

enum { HOUR_MS = 3600000, TEXT_BYTES = 256 };
static const int64_t DECADE_MS = INT64_C(315576000000);

#define BIT(field) (1U << API_FAULT_##field)

static const struct {
    const char *name;
    unsigned needs, may; /* bit sets of the required and the optional fields */
} kinds[API_FAULT_KINDS] = {
    [API_FAULT_DROP] = {"drop", BIT(PEER), BIT(PER_MILLE)},
    [API_FAULT_DELAY] = {"delay", BIT(PEER) | BIT(DELAY_MS), 0},
    [API_FAULT_FSYNC_DELAY] = {"fsync-delay", BIT(DELAY_MS), BIT(FILE)},
    [API_FAULT_FSYNC_ERROR] = {"fsync-error", 0, BIT(FILE)},
    [API_FAULT_DISK_ERROR] = {"disk-error", 0, BIT(FILE)},
    [API_FAULT_DISK_FULL] = {"disk-full", 0, BIT(FILE)},
    [API_FAULT_DISK_STALL] = {"disk-stall", 0, BIT(FILE)},
    [API_FAULT_CLOCK_OFFSET] = {"clock-offset", BIT(OFFSET_MS), 0},
    [API_FAULT_CLOCK_RATE] = {"clock-rate", BIT(PPM), 0},
    [API_FAULT_CRASH] = {"crash", BIT(POINT), BIT(AFTER) | BIT(STEP)},
    [API_FAULT_NAMES] = {"names", 0, 0},
    [API_FAULT_ISOLATE] = {"isolate", 0, 0},
    [API_FAULT_PAUSE] = {"pause", 0, 0},
};

static const char *const files[] = {"raft.db", "kv.db", nullptr};
static const char *const points[] = {"before-persist",    "after-persist",    "before-apply",
                                     "after-apply",       "before-install",   "after-install",
                                     "before-compaction", "after-compaction", nullptr};
static const char *const steps[] = {
    "follow",       "offer",         "seal",        "promote",       "stop",
    "thaw",         "give",          "open",        "depose",        "release",
    "address",      "import",        "shard-offer", "shard-expect",  "shard-adopt",
    "shard-retire", "shard-cancel",  "shard-seal",  "shard-thaw",    "shard-give",
    "shard-open",   "shard-release", "shard-drop",  "shard-learn",   "shard-address",
    "shard-import", "shard-catalog", "shard-purge", "shard-disable", nullptr};
static_assert(sizeof(steps) / sizeof(steps[0]) == MIRROR_STEPS + SHARD_STEPS - 1,
              "each step of a mirror or a shard has a word");

static const struct {
    const char *name;
    const char *const *words; /* the allowed values; NULL for a number or the peer */
    int64_t min, max, fallback;
} fields[API_FAULT_FIELDS] = {
    [API_FAULT_PEER] = {"peer", nullptr, 0, 0, 0},
    [API_FAULT_PER_MILLE] = {"per_mille", nullptr, 1, 1000, 1000},
    [API_FAULT_DELAY_MS] = {"delay_ms", nullptr, 1, HOUR_MS, 0},
    [API_FAULT_FILE] = {"file", files, 0, 0, 0},
    [API_FAULT_OFFSET_MS] = {"offset_ms", nullptr, -DECADE_MS, DECADE_MS, 0},
    [API_FAULT_PPM] = {"ppm", nullptr, -500000, 500000, 0},
    [API_FAULT_POINT] = {"point", points, 0, 0, 0},
    [API_FAULT_AFTER] = {"after", nullptr, 1, 1000000000, 1},
    [API_FAULT_STEP] = {"step", steps, 0, 0, 0},
};

const char *api_fault_kind_name(enum api_fault_kind kind)
{
    return kinds[kind].name;
}

const char *api_fault_field_name(enum api_fault_kind kind, enum api_fault_field field,
                                 const char *const **words)
{
    *words = fields[field].words;
    return (kinds[kind].needs | kinds[kind].may) & 1U << field ? fields[field].name : nullptr;
}

bool api_fault_has(const struct api_fault *f, enum api_fault_field field)
{
    return f->given & 1U << field;
}

/* ---- error messages ---- */

static void list_word(char out[TEXT_BYTES], const char *word)
{
    size_t len = strlen(out);
    snprintf(out + len, TEXT_BYTES - len, "%s%s", len > 0 ? ", " : "", word);
}

static int unknown_kind(const char *kind, struct err *err)
{
    char all[TEXT_BYTES] = "";
    for (int i = 0; i < API_FAULT_KINDS; i++)
        list_word(all, kinds[i].name);
    return err_set(err, ERR_BAD_REQUEST, "kind '%.64s' must be one of: %s", kind, all);
}

static int unknown_field(const struct api_fault *f, const char *name, struct err *err)
{
    char all[TEXT_BYTES] = "";
    for (int i = 0; i < API_FAULT_FIELDS; i++) {
        if ((kinds[f->kind].needs | kinds[f->kind].may) & 1U << i)
            list_word(all, fields[i].name);
    }
    return err_set(err, ERR_BAD_REQUEST, "%s has no field '%.64s'; its fields are: %s",
                   kinds[f->kind].name, name, *all ? all : "(none)");
}

static void allowed(enum api_fault_field field, char out[TEXT_BYTES])
{
    *out = '\0';
    if (field == API_FAULT_PEER) {
        snprintf(out, TEXT_BYTES, "the name of a member, or * for all");
        return;
    }
    if (!fields[field].words)
        snprintf(out, TEXT_BYTES, "a whole number from %" PRId64 " to %" PRId64, fields[field].min,
                 fields[field].max);
    for (const char *const *word = fields[field].words; word && *word; word++)
        list_word(out, *word);
}

static int bad_value(enum api_fault_field field, const char *text, struct err *err)
{
    char want[TEXT_BYTES];
    allowed(field, want);
    return err_set(err, ERR_BAD_REQUEST, "%s '%.64s' must be %s%s", fields[field].name, text,
                   fields[field].words ? "one of: " : "", want);
}

/* ---- building a fault field by field ---- */

int api_fault_begin(struct api_fault *f, const char *kind, struct err *err)
{
    memset(f, 0, sizeof(*f));
    for (int i = 0; i < API_FAULT_FIELDS; i++)
        f->value[i] = fields[i].fallback;
    for (int i = 0; i < API_FAULT_KINDS; i++) {
        if (strcmp(kinds[i].name, kind) == 0) {
            f->kind = (enum api_fault_kind)i;
            return 0;
        }
    }
    return unknown_kind(kind, err);
}

/* Returns the field with this name, or -1 if this kind of fault has none. */
static int find_field(const struct api_fault *f, const char *name)
{
    for (int i = 0; i < API_FAULT_FIELDS; i++) {
        if ((kinds[f->kind].needs | kinds[f->kind].may) & 1U << i &&
            strcmp(fields[i].name, name) == 0)
            return i;
    }
    return -1;
}

static bool set_peer(struct api_fault *f, const char *text)
{
    if (strcmp(text, "*") != 0 && !member_name_valid(text, strlen(text)))
        return false;
    snprintf(f->peer, sizeof(f->peer), "%s", text);
    return true;
}

static bool set_word(struct api_fault *f, enum api_fault_field field, const char *text)
{
    const char *const *words = fields[field].words;
    for (int i = 0; words[i]; i++) {
        if (strcmp(words[i], text) == 0) {
            f->value[field] = i;
            return true;
        }
    }
    return false;
}

static bool set_number(struct api_fault *f, enum api_fault_field field, int64_t value)
{
    f->value[field] = value;
    return value >= fields[field].min && value <= fields[field].max;
}

/* Accepts an optional sign: "-12", "+12" or "12". */
static bool parse_number(const char *text, int64_t *out)
{
    bool minus = *text == '-';
    uint64_t value;
    if (opt_parse_uint(text + (minus || *text == '+'), &value) != 0 || value > INT64_MAX)
        return false;
    *out = minus ? -(int64_t)value : (int64_t)value;
    return true;
}

int api_fault_set(struct api_fault *f, const char *name, const char *text, struct err *err)
{
    int found = find_field(f, name);
    int64_t number;
    if (found < 0)
        return unknown_field(f, name, err);
    enum api_fault_field field = (enum api_fault_field)found;
    bool good;
    if (field == API_FAULT_PEER)
        good = set_peer(f, text);
    else if (fields[field].words)
        good = set_word(f, field, text);
    else
        good = parse_number(text, &number) && set_number(f, field, number);
    if (!good)
        return bad_value(field, text, err);
    f->given |= 1U << field;
    return 0;
}

int api_fault_check(const struct api_fault *f, struct err *err)
{
    char want[TEXT_BYTES];
    unsigned missing = kinds[f->kind].needs & ~f->given;
    for (int i = 0; i < API_FAULT_FIELDS; i++) {
        if (missing & 1U << i) {
            allowed((enum api_fault_field)i, want);
            return err_set(err, ERR_BAD_REQUEST, "%s needs '%s': %s", kinds[f->kind].name,
                           fields[i].name, want);
        }
    }
    if (api_fault_has(f, API_FAULT_STEP) && f->value[API_FAULT_POINT] > API_FAULT_AFTER_APPLY)
        return err_set(err, ERR_BAD_REQUEST,
                       "'step' needs a point at which entries are persisted or applied, not %s",
                       points[f->value[API_FAULT_POINT]]);
    return 0;
}

/* ---- reading ---- */

static int read_value(struct api_fault *f, const char *name, const json_t *value, struct err *err)
{
    int found = find_field(f, name);
    if (found < 0)
        return unknown_field(f, name, err);
    enum api_fault_field field = (enum api_fault_field)found;
    bool number = field != API_FAULT_PEER && !fields[field].words;
    if (number && json_is_integer(value)) {
        char text[24];
        if (set_number(f, field, json_integer_value(value))) {
            f->given |= 1U << field;
            return 0;
        }
        snprintf(text, sizeof(text), "%" JSON_INTEGER_FORMAT, json_integer_value(value));
        return bad_value(field, text, err);
    }
    if (number || !json_is_string(value))
        return bad_value(field, number ? "(not a number)" : "(not a string)", err);
    if (strlen(json_string_value(value)) != json_string_length(value))
        return bad_value(field, "(contains a NUL)", err);
    return api_fault_set(f, name, json_string_value(value), err);
}

/* `with_id` is set for a response, which includes the fault's id. */
static int read_fault(json_t *object, bool with_id, struct api_fault *f, struct err *err)
{
    const json_t *kind = json_object_get(object, "kind");
    const char *name;
    json_t *value;
    uint64_t id = 0;
    if (!json_is_string(kind) || strlen(json_string_value(kind)) != json_string_length(kind))
        return unknown_kind(kind ? "(not a valid string)" : "(missing)", err);
    int code = api_fault_begin(f, json_string_value(kind), err);
    json_object_foreach(object, name, value)
    {
        if (code == 0 && with_id && strcmp(name, "id") == 0)
            id = json_is_integer(value) ? (uint64_t)json_integer_value(value) : 0;
        else if (code == 0 && strcmp(name, "kind") != 0)
            code = read_value(f, name, value, err);
    }
    f->id = id;
    return code ? code : api_fault_check(f, err);
}

static int decode(struct slice body, bool with_id, struct api_fault *f, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    code = read_fault(root, with_id, f, err);
    json_decref(root);
    return code;
}

int api_fault_decode(struct slice body, struct api_fault *f, struct err *err)
{
    return decode(body, false, f, err);
}

int api_fault_reply_decode(struct slice body, struct api_fault *f, struct err *err)
{
    int code = decode(body, true, f, err);
    return code || f->id ? code
                         : err_set(err, ERR_BAD_REQUEST, "the fault in the response has no id");
}

int api_faults_decode(struct slice body, struct api_fault *faults, size_t *count, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    json_t *list = json_object_get(root, "faults");
    size_t space = *count;
    *count = json_array_size(list);
    if (!json_is_array(list) || *count > space)
        code = err_set(err, ERR_BAD_REQUEST, "field 'faults' is not an array, or is too long");
    for (size_t i = 0; code == 0 && i < *count; i++) {
        json_t *element = json_array_get(list, i);
        code = json_is_object(element)
                   ? read_fault(element, true, &faults[i], err)
                   : err_set(err, ERR_BAD_REQUEST, "field 'faults' must contain only objects");
    }
    json_decref(root);
    return code;
}

/* ---- writing ---- */

/* Returns the value of a field that is a word or a name, and NULL for a number. */
static const char *text_of(const struct api_fault *f, int field)
{
    const char *const *words = fields[field].words;
    return field == API_FAULT_PEER ? f->peer : words ? words[f->value[field]] : nullptr;
}

int api_fault_write(struct json_writer *w, const struct api_fault *f)
{
    json_begin(w, "id", JSON_IF_NONZERO(f->id), "kind", kinds[f->kind].name);
    for (int i = 0; i < API_FAULT_FIELDS; i++)
        if (f->given & 1U << i)
            json_fields(w, fields[i].name,
                        text_of(f, i) ? JSON_VALUE(text_of(f, i)) : JSON_VALUE(f->value[i]));
    return json_end(w);
}

int api_fault_encode(const struct api_fault *f, struct buf *out)
{
    return api_fault_write(JSON_TO(out), f);
}

int api_faults_encode(const struct api_fault *faults, size_t count, struct buf *out)
{
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "faults", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < count; i++)
        api_fault_write(w, &faults[i]);
    return json_finish(w);
}

int api_fault_text(const struct api_fault *f, struct buf *out)
{
    int code = buf_append_str(out, kinds[f->kind].name);
    for (int i = 0; code == 0 && i < API_FAULT_FIELDS; i++)
        if (f->given & 1U << i)
            code = text_of(f, i) ? buf_printf(out, " %s=%s", fields[i].name, text_of(f, i))
                                 : buf_printf(out, " %s=%" PRId64, fields[i].name, f->value[i]);
    return code;
}
