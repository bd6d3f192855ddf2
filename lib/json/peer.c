/*
 * The JSON of Raft messages; see peer.h.
 *
 * One table lists the scalar fields, so that the writer and the readers cannot disagree. There
 * are two readers: a fast one that accepts only the exact output of our own writer, and a
 * general one that uses jansson. The entries of appends are most of the traffic. They come last,
 * and both readers keep them away from jansson, which would take 56 µs instead of 5 µs for 64
 * small entries.
 */
#include "lib/json/peer.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

/* ---- the fields of each type ---- */

struct field {
    const char *name;
    const char *lead;
    size_t lead_len;
    size_t offset;
    bool is_bool;
    uint32_t types; /* the types that have the field: 1 << enum raft_message_type */
};

#define BIT(type)   (UINT32_C(1) << RAFT_##type)
#define CANDIDATE   (BIT(PRE_VOTE) | BIT(VOTE))
#define ENTRIES     (BIT(APPEND) | BIT(RELAY))
#define HINT        (BIT(APPEND_REPLY) | BIT(RELAY_REPLY))
#define FROM_LEADER (BIT(APPEND) | BIT(HEARTBEAT))
#define TO_LEADER   (BIT(APPEND_REPLY) | BIT(HEARTBEAT_REPLY))
#define DIGEST      (BIT(HEARTBEAT) | BIT(HEARTBEAT_REPLY))
#define FIELD(member, is_bool, types)                                                              \
    {#member,                                                                                      \
     ",\"" #member "\":",                                                                          \
     sizeof(",\"" #member "\":") - 1,                                                              \
     offsetof(struct raft_message, member),                                                        \
     (is_bool),                                                                                    \
     (types)}
static_assert(RAFT_MESSAGE_TYPES <= 32, "types fit into the bits");

static const struct field fields[] = {
    FIELD(last_index, false, CANDIDATE | BIT(RELAY)),
    FIELD(last_term, false, CANDIDATE | BIT(RELAY)),
    FIELD(transfer, true, BIT(VOTE)),
    FIELD(granted, true,
          BIT(PRE_VOTE_REPLY) | BIT(VOTE_REPLY) | BIT(READ_INDEX_REPLY) | BIT(TIMEOUT_NOW_REPLY) |
              BIT(RELAY_REPLY)),
    FIELD(prev_index, false, ENTRIES),
    FIELD(prev_term, false, ENTRIES),
    FIELD(commit, false, FROM_LEADER | BIT(READ_INDEX_REPLY)),
    FIELD(accepted, true, BIT(APPEND_REPLY)),
    FIELD(match_index, false, BIT(APPEND_REPLY)),
    FIELD(reject_index, false, BIT(APPEND_REPLY)),
    FIELD(hint_index, false, HINT),
    FIELD(hint_term, false, HINT),
    FIELD(round, false, FROM_LEADER | TO_LEADER),
    FIELD(promise_us, false, TO_LEADER),
    FIELD(sent_us, false, FROM_LEADER | TO_LEADER),
    FIELD(read_index, false, BIT(READ_INDEX_REPLY)),
    FIELD(read_id, false, BIT(READ_INDEX) | BIT(READ_INDEX_REPLY)),
};
enum { FIELD_COUNT = sizeof(fields) / sizeof(fields[0]) };

static const char *const type_names[RAFT_MESSAGE_TYPES] = {
    [RAFT_PRE_VOTE] = "pre_vote",
    [RAFT_VOTE] = "vote",
    [RAFT_APPEND] = "append",
    [RAFT_HEARTBEAT] = "heartbeat",
    [RAFT_READ_INDEX] = "read_index",
    [RAFT_TIMEOUT_NOW] = "timeout_now",
    [RAFT_RELAY] = "relay",
    [RAFT_PRE_VOTE_REPLY] = "pre_vote_reply",
    [RAFT_VOTE_REPLY] = "vote_reply",
    [RAFT_APPEND_REPLY] = "append_reply",
    [RAFT_HEARTBEAT_REPLY] = "heartbeat_reply",
    [RAFT_READ_INDEX_REPLY] = "read_index_reply",
    [RAFT_TIMEOUT_NOW_REPLY] = "timeout_now_reply",
    [RAFT_RELAY_REPLY] = "relay_reply",
    /* RAFT_SEND_SNAPSHOT is never sent as a message. */
};

static const char *const space_names[] = {
    [PEER_SPACE_DELETES] = "deletes",
    [PEER_SPACE_NONE] = "none",
};

const char *peer_space_name(enum peer_space space)
{
    return space_names[space];
}

enum peer_space peer_space_of(const char *name)
{
    for (int space = PEER_SPACE_DELETES; name && space <= PEER_SPACE_NONE; space++)
        if (strcmp(name, space_names[space]) == 0)
            return (enum peer_space)space;
    return PEER_SPACE;
}

static const char *const condition_names[PEER_CONDITIONS] = {
    [PEER_SOUND] = "sound",
    [PEER_DIVERGED] = "diverged",
    [PEER_STATE_HANGS] = "state-hangs",
    [PEER_LOG_SLOW] = "log-slow",
    [PEER_LOG_HANGS] = "log-hangs",
    [PEER_DAMAGED] = "damaged",
};

const char *peer_condition_name(enum peer_condition condition)
{
    return condition_names[condition];
}

enum peer_condition peer_condition_of(const char *name)
{
    for (int condition = PEER_SOUND; name && condition < PEER_UNREPORTED; condition++)
        if (strcmp(name, condition_names[condition]) == 0)
            return (enum peer_condition)condition;
    return PEER_UNREPORTED;
}

static const char *const trouble_names[PEER_TROUBLE_KINDS] = {
    [PEER_SILENT] = "silent",   [PEER_FULL] = "full", [PEER_BEHIND] = "behind",
    [PEER_STALLED] = "stalled", [PEER_SLOW] = "slow", [PEER_DIFFERS] = "differs",
    [PEER_BLOCKED] = "blocked", [PEER_LAGS] = "lags", [PEER_FLAWED] = "damaged",
};

void peer_troubles_write(const struct peer_troubles *t, char out[PEER_TROUBLES_BYTES])
{
    char id[HEX64_BYTES];
    size_t len = 0;
    snprintf(out, PEER_TROUBLES_BYTES, "none");
    for (uint32_t i = 0; i < t->count; i++)
        len += (size_t)snprintf(out + len, PEER_TROUBLES_BYTES - len, "%s%s=%s", i ? "," : "",
                                hex64(t->of[i].id, id), trouble_names[t->of[i].what]);
}

void peer_troubles_read(const char *text, struct peer_troubles *out)
{
    out->count = 0;
    while (*text && out->count < RAFT_MEMBERS_MAX) {
        size_t len = strcspn(text, ",");
        raft_id id;
        for (int what = PEER_SILENT; len > HEX64_BYTES && what < PEER_TROUBLE_KINDS; what++)
            if (hex64_parse(text, HEX64_BYTES - 1, &id) == 0 && text[HEX64_BYTES - 1] == '=' &&
                len - HEX64_BYTES == strlen(trouble_names[what]) &&
                memcmp(text + HEX64_BYTES, trouble_names[what], len - HEX64_BYTES) == 0) {
                out->of[out->count].id = id;
                out->of[out->count++].what = (enum peer_trouble)what;
            }
        text += len + (text[len] == ',');
    }
}

/* ---- writing ---- */

static void put_fields(struct json_writer *w, const struct raft_message *message)
{
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        if (!(fields[i].types & UINT32_C(1) << message->type))
            continue;
        const void *at = (const char *)message + fields[i].offset;
        if (fields[i].is_bool)
            json_fields(w, fields[i].name, *(const bool *)at);
        else
            json_fields(w, fields[i].name, *(const uint64_t *)at);
    }
}

static int put_entries(struct json_writer *w, const struct peer_message *m)
{
    struct buf run;
    buf_init(&run, w->out->max);
    const int code = entries_encode(&run, m->entries, m->message.entry_count);
    json_fields(w, "stream", m->stream, "seq", m->seq, "entries", json_base64(json_contents(&run)));
    buf_release(&run);
    return code;
}

int peer_message_encode(const struct peer_message *m, struct buf *out)
{
    enum { USUAL = 511 }; /* enough for any message without entries */
    ASSERT(m->message.type < RAFT_MESSAGE_TYPES && type_names[m->message.type]);
    if (out->max - out->len > USUAL)
        buf_reserve(out, USUAL);
    const struct raft_message *message = &m->message;
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "v", (uint64_t)PEER_PROTOCOL_VERSION, "cluster", m->cluster, "from",
               json_hex64(message->from), "to", json_hex64(message->to), "type",
               type_names[message->type], "term", message->term);
    put_fields(w, message);
    if (DIGEST & UINT32_C(1) << message->type)
        json_fields(w, "digest_index", m->digest.index, "digest", m->digest.value);
    const int code = raft_message_has_entries(message->type) ? put_entries(w, m) : 0;
    return code < 0 ? code : json_end(w);
}

int peer_append_encode_binary(const struct peer_message *m, struct buf *out)
{
    struct peer_message head = *m;
    ASSERT(raft_message_has_entries(m->message.type) && m->message.entry_count > 0);
    head.message.entry_count = 0;
    int code = peer_message_encode(&head, out);
    if (code == 0)
        code = buf_append_byte(out, '\n');
    return code < 0 ? code : entries_encode(out, m->entries, m->message.entry_count);
}

/* ---- the fast reader ---- */

/* These functions expect the fields in the writer's order and without white space, as nodes send
 * them. They build no tree, which would be most of the cost of a small message. For any other
 * text, valid or not, they return false. The general reader then starts again from the
 * beginning, and reports any error. */
static bool skip_bytes(struct slice *rest, const char *text, size_t len)
{
    if (rest->len < len || memcmp(rest->data, text, len) != 0)
        return false;
    *rest = slice_of(rest->data + len, rest->len - len);
    return true;
}

static inline bool skip(struct slice *rest, const char *text)
{
    return skip_bytes(rest, text, strlen(text));
}

static bool take_u64(struct slice *rest, uint64_t *out)
{
    enum { DIGITS_MAX = 16 }; /* the digits of JSON_INTEGER_MAX */
    uint64_t v = 0;
    size_t n = 0;
    for (; n < rest->len && n < DIGITS_MAX && rest->data[n] >= '0' && rest->data[n] <= '9'; n++)
        v = v * 10 + (uint64_t)(rest->data[n] - '0');
    if (n == 0 || (n > 1 && rest->data[0] == '0') || v > JSON_INTEGER_MAX)
        return false;
    *rest = slice_of(rest->data + n, rest->len - n);
    *out = v;
    return true;
}

static bool take_bool(struct slice *rest, bool *out)
{
    *out = skip(rest, "true");
    return *out || skip(rest, "false");
}

static bool take_hex64(struct slice *rest, uint64_t *out)
{
    enum { DIGITS = 16 };
    if (rest->len < DIGITS || hex64_parse((const char *)rest->data, DIGITS, out) < 0)
        return false;
    *rest = slice_of(rest->data + DIGITS, rest->len - DIGITS);
    return true;
}

static bool take_id(struct slice *rest, raft_id *id)
{
    return take_hex64(rest, id) && *id != 0 && skip(rest, "\"");
}

static bool take_digest(struct slice *rest, struct digest *d)
{
    return take_hex64(rest, &d->hi) && take_hex64(rest, &d->lo) && skip(rest, "\"");
}

static bool take_type(struct slice *rest, enum raft_message_type *type)
{
    if (!skip(rest, ",\"type\":\""))
        return false;
    for (int i = 0; i < RAFT_MESSAGE_TYPES; i++) {
        struct slice behind = *rest;
        if (type_names[i] && skip(&behind, type_names[i]) && skip(&behind, "\"")) {
            *type = (enum raft_message_type)i;
            *rest = behind;
            return true;
        }
    }
    return false;
}

static bool take_fields(struct slice *rest, struct raft_message *message)
{
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        char *at = (char *)message + fields[i].offset;
        bool flag;
        uint64_t v;
        if (!(fields[i].types & UINT32_C(1) << message->type))
            continue;
        if (!skip_bytes(rest, fields[i].lead, fields[i].lead_len) ||
            !(fields[i].is_bool ? take_bool(rest, &flag) : take_u64(rest, &v)))
            return false;
        if (fields[i].is_bool)
            memcpy(at, &flag, sizeof(flag));
        else
            memcpy(at, &v, sizeof(v));
    }
    return true;
}

/* Reads the last field, which is base64 and so contains no quote or backslash. */
static bool take_entries(struct slice *rest, struct slice *entries)
{
    if (!skip(rest, ",\"entries\":\""))
        return false;
    const uint8_t *quote = memchr(rest->data, '"', rest->len);
    size_t len = quote ? (size_t)(quote - rest->data) : 0;
    if (!quote || memchr(rest->data, '\\', len))
        return false;
    *entries = slice_of(rest->data, len);
    *rest = slice_of(quote + 1, rest->len - len - 1);
    return true;
}

/* Reads a message whose fields are in the encoder's order, and returns false for any other text.
 * `run` receives the entries of the binary form, which only this reader accepts. */
static bool take_message(struct slice rest, struct peer_message *m, struct slice *entries,
                         struct slice *run)
{
    struct raft_message *message = &m->message;
    uint64_t version;
    if (!skip(&rest, "{\"v\":") || !take_u64(&rest, &version) || version != PEER_PROTOCOL_VERSION ||
        !skip(&rest, ",\"cluster\":\"") || !take_digest(&rest, &m->cluster) ||
        !skip(&rest, ",\"from\":\"") || !take_id(&rest, &message->from) ||
        !skip(&rest, ",\"to\":\"") || !take_id(&rest, &message->to) ||
        !take_type(&rest, &message->type) || !skip(&rest, ",\"term\":") ||
        !take_u64(&rest, &message->term) || !take_fields(&rest, message))
        return false;
    if ((DIGEST & UINT32_C(1) << message->type) &&
        (!skip(&rest, ",\"digest_index\":") || !take_u64(&rest, &m->digest.index) ||
         !skip(&rest, ",\"digest\":\"") || !take_digest(&rest, &m->digest.value)))
        return false;
    if (raft_message_has_entries(message->type) &&
        (!skip(&rest, ",\"stream\":") || !take_u64(&rest, &m->stream) ||
         !skip(&rest, ",\"seq\":") || !take_u64(&rest, &m->seq) || !take_entries(&rest, entries)))
        return false;
    if (!skip(&rest, "}"))
        return false;
    if (!raft_message_has_entries(message->type) || entries->len > 0 || !skip(&rest, "\n"))
        return rest.len == 0;
    *run = rest;
    return true;
}

/* ---- the general reader ---- */

/* A message, split into the part for jansson and the entries. */
struct split {
    char head[LIMIT_PEER_HEAD_BYTES + 16];
    size_t head_len;
    struct slice entries; /* base64; data is NULL if the last field is not `entries` */
};

/* Splits `H"entries":"B"}` into H"entries":""} and B. B contains no quote or backslash, so the
 * short text is valid JSON if and only if the long one is, and they differ only in that string.
 * The field belongs to the root object, because a single brace follows it. */
static int split_entries(struct slice body, struct split *s, struct err *err)
{
    static const char opening[] = "\"entries\":\"";
    const size_t opening_len = sizeof(opening) - 1;
    s->head_len = 0;
    s->entries = slice_of(nullptr, 0);
    struct slice head = body;
    if (body.len >= opening_len + 2 && memcmp(body.data + body.len - 2, "\"}", 2) == 0) {
        size_t end = body.len - 2;
        const uint8_t *quote = memrchr(body.data, '"', end);
        size_t start = quote ? (size_t)(quote - body.data) + 1 : 0;
        if (start >= opening_len &&
            memcmp(body.data + start - opening_len, opening, opening_len) == 0 &&
            !memchr(body.data + start, '\\', end - start)) {
            s->entries = slice_of(body.data + start, end - start);
            head.len = start;
        }
    }
    if (head.len > LIMIT_PEER_HEAD_BYTES)
        return err_set(err, ERR_BAD_REQUEST,
                       "peer message: more than %d bytes outside 'entries', which must be last",
                       LIMIT_PEER_HEAD_BYTES);
    memcpy(s->head, head.data, head.len);
    s->head_len = head.len;
    if (s->entries.data) {
        memcpy(s->head + s->head_len, "\"}", 2);
        s->head_len += 2;
    }
    return 0;
}

static bool read_type(struct json_reader *r, enum raft_message_type *type)
{
    struct slice text;
    if (!json_read_string(r, "type", true, &text))
        return false;
    for (int i = 0; i < RAFT_MESSAGE_TYPES; i++) {
        if (type_names[i] && json_text_is(text, type_names[i])) {
            *type = (enum raft_message_type)i;
            return true;
        }
    }
    json_reader_fail(r, "type", "is not a known message type: '%.32s'", (const char *)text.data);
    return false;
}

static bool read_version(struct json_reader *r)
{
    uint64_t version;
    if (!json_read_u64(r, "v", true, &version))
        return false;
    if (version != PEER_PROTOCOL_VERSION)
        json_reader_fail(r, "v", "is %" PRIu64 ", but this node supports only version %d", version,
                         PEER_PROTOCOL_VERSION);
    return version == PEER_PROTOCOL_VERSION;
}

static void read_id(struct json_reader *r, const char *name, raft_id *id)
{
    if (json_read_hex64(r, name, true, id) && *id == 0)
        json_reader_fail(r, name, "must not be 0");
}

static void read_scalars(struct json_reader *r, struct peer_message *m)
{
    struct raft_message *message = &m->message;
    if (!read_version(r)) /* the other fields may differ in another version */
        return;
    json_read_hex128(r, "cluster", true, &m->cluster);
    read_id(r, "from", &message->from);
    read_id(r, "to", &message->to);
    if (!read_type(r, &message->type))
        return;
    json_read_u64(r, "term", true, &message->term);
    for (size_t i = 0; i < FIELD_COUNT; i++) {
        if (!(fields[i].types & UINT32_C(1) << message->type))
            continue;
        char *at = (char *)message + fields[i].offset;
        if (fields[i].is_bool) {
            bool v;
            json_read_bool(r, fields[i].name, true, &v);
            memcpy(at, &v, sizeof(v));
        } else {
            uint64_t v;
            json_read_u64(r, fields[i].name, true, &v);
            memcpy(at, &v, sizeof(v));
        }
    }
    if (DIGEST & UINT32_C(1) << message->type) {
        json_read_u64(r, "digest_index", true, &m->digest.index);
        json_read_hex128(r, "digest", true, &m->digest.value);
    }
    if (raft_message_has_entries(message->type)) {
        struct slice nothing;
        json_read_u64(r, "stream", true, &m->stream);
        json_read_u64(r, "seq", true, &m->seq);
        json_read_string(r, "entries", true, &nothing);
        if (nothing.len > 0)
            json_reader_fail(r, "entries", "must be the last field");
    }
}

/* Checks that the entries' terms lie between prev_term and the message's term (§3.5), so that
 * later code can rely on it. */
static int check_terms(const struct peer_message *m, struct err *err)
{
    const struct raft_message *message = &m->message;
    if (message->entry_count == 0)
        return 0;
    const struct entry *first = m->entries[0], *last = m->entries[message->entry_count - 1];
    if (first->term < message->prev_term || last->term > message->term)
        return err_set(err, ERR_BAD_REQUEST,
                       "field 'entries' has terms %" PRIu64 " to %" PRIu64
                       ", which are not between %" PRIu64 " and %" PRIu64,
                       first->term, last->term, message->prev_term, message->term);
    return 0;
}

static int read_run(struct slice run, struct peer_message *m, struct err *err)
{
    struct err detail = {};
    size_t count = 0;
    int code = entries_decode(run, m->message.prev_index + 1, &m->entries, &count, &detail);
    if (code == 0 && count > RAFT_APPEND_ENTRIES_MAX) {
        code =
            err_set(&detail, ERR_BAD_REQUEST, "has more than %d entries", RAFT_APPEND_ENTRIES_MAX);
        for (size_t i = 0; i < count; i++)
            entry_unref(m->entries[i]);
        mem_free(m->entries);
        m->entries = nullptr;
    }
    if (code < 0)
        return err_set(err, ERR_BAD_REQUEST, "field 'entries': %s", detail.text);
    m->message.entry_count = (uint32_t)count;
    return check_terms(m, err);
}

static int read_entries(struct slice text, struct peer_message *m, struct err *err)
{
    if (text.len == 0)
        return 0;
    size_t run_len;
    uint8_t *run = mem_alloc(text.len / 4 * 3 + 1);
    const int code =
        base64_decode(run, &run_len, (const char *)text.data, text.len) < 0
            ? err_set(err, ERR_BAD_REQUEST, "field 'entries': must be base64 with padding")
            : read_run(slice_of(run, run_len), m, err);
    mem_free(run);
    return code;
}

static int parse_message(struct slice body, struct peer_message *m, struct slice *entries,
                         struct err *err)
{
    struct split split;
    json_t *root = nullptr;
    int code = split_entries(body, &split, err);
    if (code == 0)
        code = json_parse_object(slice_of(split.head, split.head_len), 1, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    json_reader_init(&r, root, err);
    read_scalars(&r, m);
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    *entries = split.entries;
    return code;
}

int peer_message_decode(struct slice body, struct peer_message *m, struct err *err)
{
    struct peer_message found = {};
    struct slice entries = slice_of(nullptr, 0), run = entries;
    int code = 0;
    if (!take_message(body, &found, &entries, &run)) {
        found = (struct peer_message){};
        code = parse_message(body, &found, &entries, err);
    }
    if (code == 0 && raft_message_has_entries(found.message.type))
        code = run.len > 0 ? read_run(run, &found, err) : read_entries(entries, &found, err);
    if (code == 0)
        *m = found;
    else
        peer_message_release(&found);
    return code;
}
