/* Writes JSON directly into a buffer. No tree is built, because this is a hot path. */
#include <string.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/json_text.h"
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

constexpr size_t PIECE_BYTES = 512;
constexpr size_t ESCAPE_BYTES_MAX = 6;

/* How each byte is written in a string (RFC 8259, section 7): 0 means unchanged, 'u' means
 * \u00XX, and any other character is written after a backslash. */
static const char escapes[256] = {
    ['"'] = '"',  ['\\'] = '\\', [0] = 'u',  [1] = 'u',    [2] = 'u',    [3] = 'u',    [4] = 'u',
    [5] = 'u',    [6] = 'u',     [7] = 'u',  ['\b'] = 'b', ['\t'] = 't', ['\n'] = 'n', [11] = 'u',
    ['\f'] = 'f', ['\r'] = 'r',  [14] = 'u', [15] = 'u',   [16] = 'u',   [17] = 'u',   [18] = 'u',
    [19] = 'u',   [20] = 'u',    [21] = 'u', [22] = 'u',   [23] = 'u',   [24] = 'u',   [25] = 'u',
    [26] = 'u',   [27] = 'u',    [28] = 'u', [29] = 'u',   [30] = 'u',   [31] = 'u',
};

static inline uint8_t *write_byte(uint8_t *to, uint8_t byte)
{
    static const char digits[] = "0123456789abcdef";
    const char escape = escapes[byte];
    if (!escape)
        return mempcpy(to, &byte, 1);
    if (escape != 'u')
        return mempcpy(to, (char[]){'\\', escape}, 2);
    return mempcpy(to, (char[]){'\\', 'u', '0', '0', digits[byte >> 4], digits[byte & 15]},
                   ESCAPE_BYTES_MAX);
}

/* Appends valid UTF-8 with escapes, but without the enclosing quotes. A value that is itself JSON has an escape every few
 * bytes, so the text is gathered in pieces, which need no test for space. */
static int put_escaped(struct buf *out, const uint8_t *at, size_t len)
{
    uint8_t piece[PIECE_BYTES * ESCAPE_BYTES_MAX];
    int code = 0;
    for (size_t done = 0; code == 0 && done < len;) {
        const size_t end = MIN(len, done + PIECE_BYTES);
        uint8_t *to = piece;
        while (end - done >= 8) {
            const size_t plain = json_text_plain_bytes(at + done);
            memcpy(to, at + done, 8);
            to += plain;
            done += plain;
            if (plain < 8)
                to = write_byte(to, at[done++]);
        }
        while (done < end)
            to = write_byte(to, at[done++]);
        code = buf_append(out, piece, (size_t)(to - piece));
    }
    return code;
}

static int put_string(struct buf *out, struct slice text)
{
    int code = buf_append_byte(out, '"');
    if (code == 0)
        code = put_escaped(out, text.data, text.len);
    return code < 0 ? code : buf_append_byte(out, '"');
}

int json_quote(struct slice text, struct buf *out)
{
    if (!utf8_valid(text.data, text.len))
        return ERR_BAD_REQUEST;
    return put_string(out, text);
}

int json_put_text(struct buf *out, const char *text)
{
    size_t len = strlen(text);
    if (utf8_valid(text, len))
        return put_string(out, slice_of(text, len));
    /* An error message may quote arbitrary input, or be truncated inside a character. */
    const uint8_t *at = (const uint8_t *)text, *end = at + len;
    int code = buf_append_byte(out, '"');
    while (code == 0 && at < end) {
        size_t size = 1, left = (size_t)(end - at);
        while (size <= 4 && size <= left && !utf8_valid(at, size))
            size++;
        bool whole = size <= 4 && size <= left;
        code = whole ? put_escaped(out, at, size) : buf_append_str(out, "\xef\xbf\xbd");
        at += whole ? size : 1;
    }
    return code < 0 ? code : buf_append_byte(out, '"');
}

int json_put_base64(struct buf *out, struct slice data)
{
    size_t len = base64_encoded_len(data.len);
    int code = buf_reserve(out, len + 2);
    if (code < 0)
        return code;
    uint8_t *at = out->data + out->len;
    *at++ = '"';
    base64_encode((char *)at, data.data, data.len);
    at += len;
    *at++ = '"';
    *at = 0;
    out->len += len + 2;
    return 0;
}

int json_put_u64(struct buf *out, uint64_t v)
{
    if (v > JSON_INTEGER_MAX)
        return ERR_INTERNAL;
    char digits[DECIMAL_BYTES];
    return buf_append(out, digits, decimal(v, digits));
}

int json_put_hex64(struct buf *out, uint64_t v)
{
    char text[1 + HEX64_BYTES] = "\"";
    hex64(v, text + 1);
    text[HEX64_BYTES] = '"';
    return buf_append(out, text, sizeof(text));
}

int json_put_hex128(struct buf *out, struct digest d)
{
    char text[1 + HEX128_BYTES] = "\"";
    hex128(d, text + 1);
    text[HEX128_BYTES] = '"';
    return buf_append(out, text, sizeof(text));
}

int json_put_bool(struct buf *out, bool v)
{
    return buf_append_str(out, v ? "true" : "false");
}

int json_put_u64_after(struct buf *out, const char *lead, uint64_t v)
{
    int code = buf_append_str(out, lead);
    return code < 0 ? code : json_put_u64(out, v);
}

int json_put_text_after(struct buf *out, const char *lead, const char *text)
{
    int code = buf_append_str(out, lead);
    return code < 0 ? code : json_put_text(out, text);
}

int json_put_bool_after(struct buf *out, const char *lead, bool v)
{
    int code = buf_append_str(out, lead);
    return code < 0 ? code : json_put_bool(out, v);
}

int json_bytes_member(const char *name, struct slice bytes, struct buf *out)
{
    bool text = utf8_valid(bytes.data, bytes.len);
    int code = buf_append_byte(out, '"');
    if (code == 0)
        code = buf_append_str(out, name);
    if (code == 0)
        code = buf_append_str(out, text ? "\":" : "_base64\":");
    if (code < 0)
        return code;
    return text ? put_string(out, bytes) : json_put_base64(out, bytes);
}
