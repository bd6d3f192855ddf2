/*
 * The cursor of a scan is the unpadded base64url (RFC 4648, section 5) of these little-endian
 * fields, shown with their sizes in bytes:
 *
 *   version 1 | flags 1 | length of prefix, start, end, after 2 each | start | end | after |
 *   time 8, only with CURSOR_TIME | at 8, only with CURSOR_AT | crc 4
 *
 * The prefix is not stored separately, because `after`, like every key of the scan, begins with
 * it. The cursor of a lookup in an index has these fields instead:
 *
 *   CURSOR_LOOKUP 1 | flags 1 | length of versions 2 and versions, only with CURSOR_AT |
 *   the cursor of state_index_page | crc 4
 *
 * The cursor of lost writes has these:
 *
 *   CURSOR_EVENT 1 | version 8 | key | crc 4
 *
 * The CRC32C covers all preceding bytes and detects accidental corruption. It does not prevent
 * forgery, which is harmless: a cursor can express nothing that the other parameters cannot. In
 * a restored cluster, the CRC also covers the index at which the restored log begins. That
 * invalidates older cursors, because pages from before and after a restore do not form one scan.
 */
#include "lib/api/cursor.h"

#include <bsd/sys/endian.h>
#include <endian.h>
#include <string.h>

#include "lib/api/api.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/index/index.h"
#include "lib/kv/watch/history.h"

enum {
    CURSOR_VERSION = 1,
    CURSOR_LOOKUP = 0x88, /* it makes the text begin with 'i', whereas a scan's begins with 'A' */
    CURSOR_EVENT = 0x10,
    CURSOR_REVERSE = 1,
    CURSOR_KEYS_ONLY = 2,
    CURSOR_AT = 4,
    CURSOR_INCLUSIVE = 8,
    CURSOR_TIME = 16,
    CURSOR_AT_BYTES = 8,
    CURSOR_FIELDS = 4,
    CURSOR_HEAD_BYTES = 2 + 2 * CURSOR_FIELDS,
    CURSOR_CRC_BYTES = 4,
    CURSOR_RAW_MAX =
        CURSOR_HEAD_BYTES + 3 * LIMIT_KEY_BYTES + 2 * CURSOR_AT_BYTES + CURSOR_CRC_BYTES,
    CURSOR_DECODED_MAX = (LIMIT_CURSOR_BYTES + 3) / 4 * 3,
    EVENT_HEAD_BYTES = 1 + 8,
    LOOKUP_HEAD_BYTES = 2,
    LOOKUP_RAW_MAX =
        LOOKUP_HEAD_BYTES + 2 + LOOKUP_VERSIONS_BYTES + INDEX_CURSOR_BYTES + CURSOR_CRC_BYTES,
};
static_assert(LOOKUP_RAW_MAX <= CURSOR_RAW_MAX, "the cursor of a lookup fits too");
static_assert(CURSOR_AT == 4, "cursor_keeps_version finds it in the text");
static_assert(LIMIT_KEY_BYTES <= UINT16_MAX, "lengths have two bytes");
static_assert((CURSOR_RAW_MAX + 2) / 3 * 4 <= LIMIT_CURSOR_BYTES, "the longest cursor fits");

static const char bad[] = "parameter 'cursor' is not valid";

static void put16(uint8_t *at, size_t v)
{
    at[0] = (uint8_t)(v & 0xff);
    at[1] = (uint8_t)(v >> 8);
}

static size_t get16(const uint8_t *at)
{
    return (size_t)at[0] | (size_t)at[1] << 8;
}

/* ---- the text ---- */

static uint32_t cursor_crc(uint64_t restored, const uint8_t *raw, size_t len)
{
    uint64_t began = htole64(restored);
    return crc32c(restored ? crc32c(0, &began, sizeof(began)) : 0, raw, len);
}

/* Appends the text of the fields. `raw` must have room for the CRC after them. */
static int seal(uint8_t *raw, size_t len, uint64_t restored, struct buf *out)
{
    uint32_t crc = htole32(cursor_crc(restored, raw, len));
    memcpy(raw + len, &crc, sizeof(crc));
    len += sizeof(crc);

    int code = buf_reserve(out, base64_encoded_len(len));
    if (code < 0)
        return code;
    char *text = (char *)out->data + out->len;
    base64_encode(text, raw, len);
    size_t text_len = (len * 8 + 5) / 6; /* the length without padding */
    for (size_t i = 0; i < text_len; i++)
        text[i] = (char)(text[i] == '+' ? '-' : text[i] == '/' ? '_' : text[i]);
    text[text_len] = '\0';
    out->len += text_len;
    return 0;
}

/* Strictly decodes unpadded base64url. Returns 0 or ERR_BAD_REQUEST. */
static int decode_text(struct slice text, uint8_t *raw, size_t *len)
{
    char padded[LIMIT_CURSOR_BYTES + 4];
    for (size_t i = 0; i < text.len; i++) {
        char c = (char)text.data[i];
        if (c == '+' || c == '/' || c == '=')
            return ERR_BAD_REQUEST;
        padded[i] = (char)(c == '-' ? '+' : c == '_' ? '/' : c);
    }
    size_t padded_len = text.len;
    while (padded_len % 4)
        padded[padded_len++] = '=';
    return base64_decode(raw, len, padded, padded_len);
}

/* Checks the CRC, and sets `*len` to the size of the fields, which is at least `head_bytes`. */
static int unseal(struct slice text, uint64_t restored, size_t head_bytes,
                  uint8_t raw[CURSOR_DECODED_MAX], size_t *len, struct err *err)
{
    uint32_t crc;
    if (text.len == 0 || text.len > LIMIT_CURSOR_BYTES || decode_text(text, raw, len) < 0 ||
        *len < head_bytes + CURSOR_CRC_BYTES)
        return err_set(err, ERR_BAD_REQUEST, bad);
    *len -= CURSOR_CRC_BYTES;
    memcpy(&crc, raw + *len, sizeof(crc));
    if (le32toh(crc) == cursor_crc(restored, raw, *len))
        return 0;
    return err_set(
        err, ERR_BAD_REQUEST,
        "%s: it is damaged, or is from before the cluster was restored; start the scan again", bad);
}

/* ---- scans ---- */

int scan_cursor_encode_at(const struct state_scan *scan, uint64_t restored,
                          const struct cursor_place *place, struct buf *out)
{
    const struct slice last_key = place->key;
    unsigned flags = (place->inclusive ? CURSOR_INCLUSIVE : 0) | (place->time ? CURSOR_TIME : 0);
    ASSERT(last_key.len > 0 && last_key.len <= LIMIT_KEY_BYTES);
    ASSERT(slice_has_prefix(last_key, scan->prefix));
    if (scan->start.len > LIMIT_KEY_BYTES || scan->end.len > LIMIT_KEY_BYTES)
        return ERR_TOO_LARGE;
    uint8_t raw[CURSOR_RAW_MAX];
    raw[0] = CURSOR_VERSION;
    raw[1] = (uint8_t)(flags | (scan->reverse ? CURSOR_REVERSE : 0) |
                       (scan->keys_only ? CURSOR_KEYS_ONLY : 0) | (scan->at ? CURSOR_AT : 0));
    put16(raw + 2, scan->prefix.len);
    put16(raw + 4, scan->start.len);
    put16(raw + 6, scan->end.len);
    put16(raw + 8, last_key.len);
    size_t len = CURSOR_HEAD_BYTES;
    const struct slice parts[] = {scan->start, scan->end, last_key};
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        if (parts[i].len > 0)
            memcpy(raw + len, parts[i].data, parts[i].len);
        len += parts[i].len;
    }
    const uint64_t numbers[] = {htole64(place->time), htole64(scan->at)};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        memcpy(raw + len, &numbers[i], CURSOR_AT_BYTES);
        len += numbers[i] ? CURSOR_AT_BYTES : 0;
    }
    return seal(raw, len, restored, out);
}

int scan_cursor_encode(const struct state_scan *scan, uint64_t restored, struct slice last_key,
                       struct buf *out)
{
    return scan_cursor_encode_at(scan, restored, &(struct cursor_place){.key = last_key}, out);
}

/* Removes a number from the end of the fields. Returns 0 if there is none. */
static uint64_t take_last(const uint8_t *raw, size_t *len)
{
    uint64_t number = 0;
    if (*len >= CURSOR_HEAD_BYTES + CURSOR_AT_BYTES) {
        *len -= CURSOR_AT_BYTES;
        memcpy(&number, raw + *len, sizeof(number));
    }
    return le64toh(number);
}

static void cursor_init(struct scan_cursor *c)
{
    *c = (struct scan_cursor){};
    buf_init(&c->prefix, LIMIT_KEY_BYTES);
    buf_init(&c->start, LIMIT_KEY_BYTES);
    buf_init(&c->end, LIMIT_KEY_BYTES);
    buf_init(&c->after, LIMIT_KEY_BYTES);
}

void scan_cursor_release(struct scan_cursor *c)
{
    buf_release(&c->prefix);
    buf_release(&c->start);
    buf_release(&c->end);
    buf_release(&c->after);
}

int scan_cursor_decode(struct slice text, uint64_t restored, struct scan_cursor *c, struct err *err)
{
    uint8_t raw[CURSOR_DECODED_MAX];
    size_t len;
    int code = unseal(text, restored, CURSOR_HEAD_BYTES, raw, &len, err);
    if (code != 0)
        return code;
    if (raw[0] == CURSOR_LOOKUP)
        return err_set(err, ERR_BAD_REQUEST, "%s: it belongs to a lookup in a secondary index",
                       bad);
    if (raw[0] != CURSOR_VERSION)
        return err_set(err, ERR_BAD_REQUEST,
                       "%s: it has format version %u, not %d; start the scan again", bad, raw[0],
                       CURSOR_VERSION);

    size_t prefix_len = get16(raw + 2), start_len = get16(raw + 4), end_len = get16(raw + 6),
           after_len = get16(raw + 8);
    uint64_t at = raw[1] & CURSOR_AT ? take_last(raw, &len) : 0;
    uint64_t time = raw[1] & CURSOR_TIME ? take_last(raw, &len) : 0;
    if (((raw[1] & CURSOR_AT) && at == 0) ||
        ((raw[1] & CURSOR_TIME) && (at == 0 || !history_point_is_time(time))) ||
        (at > API_NUMBER_MAX && at != (time ? time : API_AT_NOW)))
        return err_set(err, ERR_BAD_REQUEST, bad);
    if (raw[1] &
            ~(CURSOR_REVERSE | CURSOR_KEYS_ONLY | CURSOR_AT | CURSOR_INCLUSIVE | CURSOR_TIME) ||
        ((raw[1] & CURSOR_INCLUSIVE) && (raw[1] & CURSOR_REVERSE)) || start_len > LIMIT_KEY_BYTES ||
        end_len > LIMIT_KEY_BYTES || after_len == 0 || after_len > LIMIT_KEY_BYTES ||
        prefix_len > after_len || CURSOR_HEAD_BYTES + start_len + end_len + after_len != len)
        return err_set(err, ERR_BAD_REQUEST, bad);
    struct slice start = slice_of(raw + CURSOR_HEAD_BYTES, start_len);
    struct slice end = slice_of(start.data + start_len, end_len);
    struct slice after = slice_of(end.data + end_len, after_len);
    if (slice_compare(after, start) < 0 || (end_len > 0 && slice_compare(after, end) >= 0))
        return err_set(err, ERR_BAD_REQUEST, bad);

    cursor_init(c);
    code = buf_append(&c->prefix, after.data, prefix_len);
    ASSERT(code == 0);
    code = buf_append(&c->start, start.data, start.len);
    ASSERT(code == 0);
    code = buf_append(&c->end, end.data, end.len);
    ASSERT(code == 0);
    code = buf_append(&c->after, after.data, after.len);
    ASSERT(code == 0);
    c->reverse = raw[1] & CURSOR_REVERSE;
    c->keys_only = raw[1] & CURSOR_KEYS_ONLY;
    c->inclusive = raw[1] & CURSOR_INCLUSIVE;
    c->at = at;
    c->time = time;
    return 0;
}

/* ---- lookups ---- */

bool cursor_is_lookup(struct slice text)
{
    return text.len > 0 && text.data[0] == 'i';
}

int lookup_cursor_encode(const struct index_query *query, uint64_t restored, struct slice next,
                         struct slice versions, struct buf *out)
{
    uint8_t raw[LOOKUP_RAW_MAX];
    size_t len = LOOKUP_HEAD_BYTES;
    ASSERT(next.len > 0 && next.len <= INDEX_CURSOR_BYTES && versions.len <= LOOKUP_VERSIONS_BYTES);
    raw[0] = CURSOR_LOOKUP;
    raw[1] =
        (uint8_t)((query->reverse ? CURSOR_REVERSE : 0) |
                  (query->keys_only ? CURSOR_KEYS_ONLY : 0) | (versions.len > 0 ? CURSOR_AT : 0));
    if (versions.len > 0) {
        put16(raw + len, versions.len);
        memcpy(raw + len + 2, versions.data, versions.len);
        len += 2 + versions.len;
    }
    memcpy(raw + len, next.data, next.len);
    return seal(raw, len + next.len, restored, out);
}

/* Moves the versions from the front of `rest`, and returns whether they are valid. */
static bool take_versions(struct slice *rest, struct slice *versions)
{
    const size_t len = rest->len >= 2 ? get16(rest->data) : 0;
    if (len % LOOKUP_PART_BYTES != LOOKUP_VERSION_BYTES || len > LOOKUP_VERSIONS_BYTES ||
        2 + len >= rest->len)
        return false;
    *versions = slice_of(rest->data + 2, len);
    *rest = slice_of(rest->data + 2 + len, rest->len - 2 - len);
    return le64dec(versions->data) <= API_NUMBER_MAX;
}

int lookup_cursor_decode(struct slice text, uint64_t restored, struct index_query *query,
                         struct slice *versions, struct buf *storage, struct err *err)
{
    uint8_t raw[CURSOR_DECODED_MAX];
    size_t len;
    *versions = (struct slice){};
    buf_init(storage, LOOKUP_RAW_MAX);
    int code = unseal(text, restored, LOOKUP_HEAD_BYTES + 1, raw, &len, err);
    if (code != 0)
        return code;
    if (raw[0] != CURSOR_LOOKUP)
        return err_set(err, ERR_BAD_REQUEST,
                       "%s: it does not belong to a lookup in a secondary index", bad);
    if (raw[1] & ~(CURSOR_REVERSE | CURSOR_KEYS_ONLY | CURSOR_AT) ||
        buf_append(storage, raw + LOOKUP_HEAD_BYTES, len - LOOKUP_HEAD_BYTES) != 0)
        return err_set(err, ERR_BAD_REQUEST, bad);
    struct slice rest = slice_of(storage->data, storage->len);
    if (((raw[1] & CURSOR_AT) && !take_versions(&rest, versions)) || rest.len > INDEX_CURSOR_BYTES)
        return err_set(err, ERR_BAD_REQUEST, bad);
    query->cursor = rest;
    query->reverse = raw[1] & CURSOR_REVERSE;
    query->keys_only = raw[1] & CURSOR_KEYS_ONLY;
    return 0;
}

/* ---- lost writes ---- */

int event_cursor_encode(const struct event_position *at, kv_version parted, struct buf *out)
{
    uint8_t raw[CURSOR_RAW_MAX] = {CURSOR_EVENT};
    uint64_t version = htole64(at->version);
    memcpy(raw + 1, &version, sizeof(version));
    memcpy(raw + EVENT_HEAD_BYTES, at->key, at->key_len);
    return seal(raw, EVENT_HEAD_BYTES + at->key_len, parted, out);
}

int event_cursor_decode(struct slice text, kv_version parted, struct event_position *at,
                        struct err *err)
{
    uint8_t raw[CURSOR_DECODED_MAX];
    uint64_t version;
    size_t len;
    if (unseal(text, parted, EVENT_HEAD_BYTES, raw, &len, nullptr) != 0 || raw[0] != CURSOR_EVENT ||
        len > EVENT_HEAD_BYTES + LIMIT_KEY_BYTES)
        return err_set(err, ERR_BAD_REQUEST, "%s: it is not from this list of lost writes", bad);
    memcpy(&version, raw + 1, sizeof(version));
    at->version = le64toh(version);
    at->key_len = (uint32_t)(len - EVENT_HEAD_BYTES);
    memcpy(at->key, raw + EVENT_HEAD_BYTES, at->key_len);
    return 0;
}
