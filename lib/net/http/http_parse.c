/* The parser of HTTP/1.1 messages; see http_parse.h. Sections (§) are those of RFC 9112. */
#include "lib/net/http/http_parse.h"

#include <string.h>
#include <strings.h>

#include "lib/base/limits.h"

enum { TLS_HANDSHAKE_BYTE = 0x16 };

static const struct http_refusal accepted = {0, nullptr};
static const char bad_request_line[] =
    "the request line must be METHOD TARGET HTTP/1.1; write a space in it as %20";

static struct http_refusal bad(const char *why)
{
    return (struct http_refusal){400, why};
}

static bool is_control(uint8_t c)
{
    return c < ' ' || c == 0x7f;
}

static bool is_blank(int c)
{
    return c == ' ' || c == '\t';
}

static bool is_digit(int c)
{
    return c >= '0' && c <= '9';
}

static bool is_alphanumeric(uint8_t c)
{
    return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || is_digit(c);
}

/* A character of a token (RFC 9110 §5.6.2). */
static bool in_name(uint8_t c)
{
    return is_alphanumeric(c) || c == '-' || (c && strchr("!#$%&'*+.^_`|~", c));
}

static bool in_host(uint8_t c)
{
    return is_alphanumeric(c) || c == '.' || (c && strchr("-_~%!$&'()*+,;=", c));
}

/* A host and an optional port, without a user (RFC 9110 §4.2.4, §7.2). */
static bool is_authority(const char *at)
{
    bool literal = *at == '[';
    for (at += literal; in_host((uint8_t)*at) || (literal && *at == ':');)
        at++;
    if (literal && *at++ != ']')
        return false;
    if (*at == ':')
        for (at++; is_digit(*at);)
            at++;
    return *at == '\0';
}

/* ---- the end of the head ---- */

size_t http_parse_blank(struct slice input)
{
    size_t at = 0;
    while (at < input.len) {
        size_t cr = input.data[at] == '\r';
        if (at + cr == input.len || input.data[at + cr] != '\n')
            break;
        at += cr + 1;
    }
    return at;
}

struct http_refusal http_parse_search(struct http_search *search, struct slice input)
{
    size_t len = input.len < LIMIT_HTTP_HEAD_BYTES ? input.len : LIMIT_HTTP_HEAD_BYTES;
    const uint8_t *text = input.data;
    if (len > 0 && text[0] == TLS_HANDSHAKE_BYTE)
        return bad("this port does not use TLS; use http:// instead of https://");
    if (len > 0 && text[0] != '\r' && !in_name(text[0]))
        return bad("this is not an HTTP request");
    while (search->seen < len && !search->complete) {
        const uint8_t *end = memchr(text + search->seen, '\n', len - search->seen);
        search->seen = end ? (size_t)(end - text) + 1 : len;
        /* A line without a version is a whole request in HTTP/0.9, so nothing may follow it. */
        if (end && search->lines == 0 && !memmem(text, search->seen, "HTTP/", 5))
            return bad(bad_request_line);
        if (end && search->lines++ > 0)
            search->complete = end[-1] == '\n' || (end[-1] == '\r' && end[-2] == '\n');
    }
    if (search->complete || len < LIMIT_HTTP_HEAD_BYTES)
        return accepted;
    return search->lines == 0
               ? (struct http_refusal){414, "the request line is too long"}
               : (struct http_refusal){431, "the request line and headers are too large"};
}

/* ---- the request line (§3) ---- */

/* Returns the next line without its end, which it replaces by a NUL. */
static char *take_line(char **at, const char *end, size_t *len)
{
    char *line = *at, *lf = memchr(line, '\n', (size_t)(end - line));
    *at = lf + 1;
    *len = (size_t)(lf - line) - (lf > line && lf[-1] == '\r');
    line[*len] = '\0';
    return line;
}

enum http_method http_parse_method(struct slice input)
{
    static const char *const names[] = {[HTTP_GET] = "GET ",
                                        [HTTP_HEAD] = "HEAD ",
                                        [HTTP_PUT] = "PUT ",
                                        [HTTP_POST] = "POST ",
                                        [HTTP_DELETE] = "DELETE "};
    for (enum http_method method = HTTP_GET; method < HTTP_OTHER; method++) {
        size_t len = strlen(names[method]);
        if (input.len >= len && memcmp(input.data, names[method], len) == 0)
            return method;
    }
    return HTTP_OTHER;
}

/* A proxy may put "http://HOST" before the path (§3.2.2). The host is moved over the scheme, to make
 * space for its NUL. */
static struct http_refusal take_target(char *target, const char *end, struct http_head *out)
{
    size_t scheme = strncasecmp(target, "http://", 7) == 0    ? 7
                    : strncasecmp(target, "https://", 8) == 0 ? 8
                                                              : 0;
    size_t host_len = scheme ? strcspn(target + scheme, "/?") : 0;
    const char *path = target + scheme + host_len;
    const char *query = memchr(path, '?', (size_t)(end - path));
    out->path = slice_of(path, (size_t)((query ? query : end) - path));
    if (query)
        out->query = slice_of(query + 1, (size_t)(end - query) - 1);
    if (strchr(target, '#'))
        return bad("the request target must not have a fragment; write # as %23");
    if (!scheme)
        return accepted;
    out->authority = memmove(target, target + scheme, host_len);
    target[host_len] = '\0';
    if (out->path.len == 0)
        out->path = slice_str("/");
    return host_len > 0 && target[0] != ':' && is_authority(target)
               ? accepted
               : bad("the host in the request target is malformed");
}

static struct http_refusal take_request_line(char *line, size_t len, struct http_head *out)
{
    for (size_t i = 0; i < len; i++)
        if (is_control((uint8_t)line[i]))
            return bad(line[i] ? "control character in the request line"
                               : "NUL byte in the request line");
    char *gap = line + strcspn(line, " "), *target = gap + strspn(gap, " ");
    char *version = strchr(target, ' ');
    if (!version || strlen(version) != 9 || strncmp(version, " HTTP/", 6) != 0 ||
        !is_digit(version[6]) || version[7] != '.' || !is_digit(version[8]))
        return bad(bad_request_line);
    *version = '\0';
    struct http_refusal refusal = take_target(target, version, out);
    if (version[6] != '1')
        return (struct http_refusal){505, "this port serves only HTTP/1.1 and HTTP/1.0"};
    out->old = version[8] == '0';
    return refusal;
}

/* ---- headers (§5) ---- */

/* A line that begins with a blank would continue the previous one, and another program may take
 * "Name : value" for a different header. Both are refused (§5.1, §5.2). */
static struct http_refusal take_header(char *line, size_t len, struct http_head *out)
{
    char *value = line, *end = line + len;
    while (in_name((uint8_t)*value))
        value++;
    if (value == line || *value != ':')
        return bad("malformed header name");
    *value++ = '\0';
    if (value + strcspn(value, "\r") != end)
        return bad("NUL byte or carriage return in a header value");
    while (is_blank(*value))
        value++;
    while (end > value && is_blank(end[-1]))
        *--end = '\0';
    if (out->header_count == LIMIT_HTTP_HEADERS)
        return (struct http_refusal){431, "too many headers"};
    out->headers[out->header_count++] = (struct http_header){line, value};
    return accepted;
}

bool http_parse_list_has(const char *list, const char *word)
{
    for (size_t len; *(list += strspn(list, ", \t")); list += len) {
        len = strcspn(list, ", \t");
        if (len == strlen(word) && strncasecmp(list, word, len) == 0)
            return true;
    }
    return false;
}

static bool take_length(const char *text, uint64_t *length)
{
    const char *at = text;
    for (*length = 0; is_digit(*at); at++)
        *length = *length >= INT64_MAX / 10 ? INT64_MAX : *length * 10 + (uint64_t)(*at - '0');
    return at > text && *at == '\0';
}

static bool is_named(const struct http_header *h, const char *lower_name)
{
    return (h->name[0] | 0x20) == lower_name[0] && strcasecmp(h->name, lower_name) == 0;
}

/* Reads the headers that decide where the message and the connection end (§6.3, §9.3). */
static struct http_refusal take_framing(struct http_head *out, bool is_reply)
{
    unsigned hosts = 0, lengths = 0, encodings = 0;
    bool length_valid = true, keep_alive = false;
    for (struct http_header *h = out->headers; h < out->headers + out->header_count; h++) {
        if (!is_reply && is_named(h, "host")) {
            hosts++;
            if (!is_authority(h->value))
                return bad("the Host header must have the form HOST or HOST:PORT");
            h->value = out->authority ? out->authority : h->value;
        } else if (is_named(h, "content-length")) {
            lengths++;
            length_valid = take_length(h->value, &out->length);
        } else if (is_named(h, "transfer-encoding")) {
            encodings++;
            out->chunked = strcasecmp(h->value, "chunked") == 0;
        } else if (is_named(h, "connection")) {
            out->close |= http_parse_list_has(h->value, "close");
            keep_alive |= http_parse_list_has(h->value, "keep-alive");
        } else if (is_named(h, "expect")) {
            out->expects = !out->old && strcasecmp(h->value, "100-continue") == 0;
        }
    }
    out->close |= out->old && !keep_alive;
    /* The health checks of load balancers use HTTP/1.0 without a Host header. Allowing that is safe
     * against DNS rebinding, because browsers always send the header. */
    bool only_reads = out->old && (out->method == HTTP_GET || out->method == HTTP_HEAD);
    if (is_reply && lengths + encodings == 0)
        out->length = HTTP_LENGTH_UNTIL_CLOSE;
    if (hosts > 1 || (hosts == 0 && !only_reads && !is_reply))
        return bad(hosts ? "more than one Host header" : "no Host header");
    if (lengths > 1)
        return bad("more than one Content-Length header");
    if (!length_valid)
        return bad("Content-Length must be a decimal number");
    if (encodings > 1 || (encodings == 1 && !out->chunked))
        return bad("the only supported Transfer-Encoding is 'chunked'");
    if (encodings && lengths)
        return bad("Content-Length and Transfer-Encoding cannot be combined");
    if (encodings && out->old)
        return bad("Transfer-Encoding is not allowed in HTTP/1.0");
    return accepted;
}

static struct http_refusal take_headers(char *text, const char *end, struct http_head *out)
{
    struct http_refusal refusal = accepted;
    while (refusal.status == 0) {
        size_t len;
        char *line = take_line(&text, end, &len);
        if (len == 0)
            break;
        refusal = take_header(line, len, out);
    }
    return refusal;
}

/* §4. The reason phrase may be missing. */
struct http_refusal http_parse_reply_head(char *text, size_t len, struct http_head *out,
                                          int *status)
{
    static const char form[] = "HTTP/1.# ###";
    const char *end = text + len;
    size_t line_len, at = 0;
    *out = (struct http_head){.headers = out->headers};
    const char *line = take_line(&text, end, &line_len);
    while (form[at] && (form[at] == '#' ? is_digit(line[at]) : line[at] == form[at]))
        at++;
    if (form[at] || (line_len > at && line[at] != ' ') || line[9] == '0')
        return bad("the status line of the reply is malformed");
    out->old = line[7] == '0';
    *status = (line[9] - '0') * 100 + (line[10] - '0') * 10 + (line[11] - '0');
    struct http_refusal refusal = take_headers(text, end, out);
    return refusal.status == 0 ? take_framing(out, true) : refusal;
}

struct http_refusal http_parse_head(char *text, size_t len, struct http_head *out)
{
    const char *end = text + len;
    size_t line_len;
    *out = (struct http_head){.method = http_parse_method(slice_of(text, len)),
                              .path = slice_str(""),
                              .headers = out->headers};
    char *line = take_line(&text, end, &line_len);
    struct http_refusal refusal = take_request_line(line, line_len, out);
    if (refusal.status == 0)
        refusal = take_headers(text, end, out);
    if (refusal.status == 0 && (out->path.len == 0 || out->path.data[0] != '/'))
        refusal = bad("the request path must begin with a slash");
    if (refusal.status == 0)
        refusal = take_framing(out, false);
    if (refusal.status == 0 && out->method == HTTP_OTHER)
        refusal = (struct http_refusal){405, "unknown method"};
    return refusal;
}

/* ---- chunks (§7.1) ---- */

enum chunk_state {
    CHUNK_SIZE,
    CHUNK_BLANK, /* between the size and an extension */
    CHUNK_EXTENSION,
    CHUNK_SIZE_LF,
    CHUNK_DATA,
    CHUNK_DATA_CR,
    CHUNK_DATA_LF,
    CHUNK_TRAILER, /* at the start of a line after the last chunk */
    CHUNK_TRAILER_NAME,
    CHUNK_TRAILER_VALUE,
    CHUNK_TRAILER_LF,
    CHUNK_LAST_LF,
    CHUNK_COMPLETE,
    CHUNK_MALFORMED,
    CHUNK_TOO_LONG,
};

/* Counts a byte that is not data. Each chunk may have as many as a head, and so may the trailers.
 * Padding also has a limit for the whole body, because the limit on data does not bound it. */
static bool within_limits(struct http_chunks *k, bool padding)
{
    k->padding += padding;
    return ++k->line <= LIMIT_HTTP_HEAD_BYTES && k->padding <= LIMIT_HTTP_DRAIN_BYTES;
}

static enum chunk_state before_extension(struct http_chunks *k, uint8_t c)
{
    if (is_blank(c))
        return within_limits(k, true) ? CHUNK_BLANK : CHUNK_TOO_LONG;
    return c == ';' ? CHUNK_EXTENSION : CHUNK_MALFORMED;
}

static enum chunk_state after_size_byte(struct http_chunks *k, uint8_t c)
{
    int letter = c | 0x20;
    if (is_digit(c) || (letter >= 'a' && letter <= 'f')) {
        if (k->left > UINT64_MAX / 16)
            return CHUNK_MALFORMED;
        k->left = k->left * 16 + (uint64_t)(is_digit(c) ? c - '0' : letter - 'a' + 10);
        return within_limits(k, k->left == 0) ? CHUNK_SIZE : CHUNK_TOO_LONG;
    }
    if (k->line == 0)
        return CHUNK_MALFORMED;
    return c == '\r' ? CHUNK_SIZE_LF : before_extension(k, c);
}

/* Extensions and trailers are skipped. */
static enum chunk_state skip_line(struct http_chunks *k, uint8_t c, enum chunk_state at_its_end)
{
    if (!within_limits(k, k->state == CHUNK_EXTENSION))
        return CHUNK_TOO_LONG;
    if (c == '\r')
        return at_its_end;
    return is_control(c) && c != '\t' ? CHUNK_MALFORMED : (enum chunk_state)k->state;
}

static enum chunk_state expect(uint8_t c, uint8_t wanted, enum chunk_state next)
{
    return c == wanted ? next : CHUNK_MALFORMED;
}

/* A trailer must not describe the framing (RFC 9110 §6.5.1), which another program might obey. */
static enum chunk_state after_name_byte(struct http_chunks *k, uint8_t c)
{
    if (in_name(c)) {
        size_t len = strlen(k->trailer);
        if (len + 1 < sizeof(k->trailer))
            k->trailer[len] = (char)c;
        return within_limits(k, false) ? CHUNK_TRAILER_NAME : CHUNK_TOO_LONG;
    }
    bool frames = strcasecmp(k->trailer, "transfer-encoding") == 0 ||
                  strcasecmp(k->trailer, "content-length") == 0;
    memset(k->trailer, 0, sizeof(k->trailer));
    return frames ? CHUNK_MALFORMED : expect(c, ':', CHUNK_TRAILER_VALUE);
}

static enum chunk_state after_byte(struct http_chunks *k, uint8_t c)
{
    switch ((enum chunk_state)k->state) {
    case CHUNK_SIZE: return after_size_byte(k, c);
    case CHUNK_BLANK: return before_extension(k, c);
    case CHUNK_EXTENSION: return skip_line(k, c, CHUNK_SIZE_LF);
    case CHUNK_SIZE_LF:
        k->line = 0;
        return expect(c, '\n', k->left > 0 ? CHUNK_DATA : CHUNK_TRAILER);
    case CHUNK_DATA_CR: return expect(c, '\r', CHUNK_DATA_LF);
    case CHUNK_DATA_LF: return expect(c, '\n', CHUNK_SIZE);
    case CHUNK_TRAILER: return in_name(c) ? after_name_byte(k, c) : expect(c, '\r', CHUNK_LAST_LF);
    case CHUNK_TRAILER_NAME: return after_name_byte(k, c);
    case CHUNK_TRAILER_VALUE: return skip_line(k, c, CHUNK_TRAILER_LF);
    case CHUNK_TRAILER_LF: return expect(c, '\n', CHUNK_TRAILER);
    case CHUNK_LAST_LF: return expect(c, '\n', CHUNK_COMPLETE);
    default: return CHUNK_MALFORMED;
    }
}

struct http_refusal http_parse_chunks(struct http_chunks *k, struct slice *input,
                                      struct slice *data)
{
    size_t at = 0, len = 0;
    while (at < input->len && k->state != CHUNK_DATA && k->state < CHUNK_COMPLETE)
        k->state = (int)after_byte(k, input->data[at++]);
    if (k->state == CHUNK_DATA) {
        len = input->len - at < k->left ? input->len - at : (size_t)k->left;
        k->left -= len;
        k->state = k->left > 0 ? CHUNK_DATA : CHUNK_DATA_CR;
    }
    *data = slice_of(input->data + at, len);
    *input = slice_of(input->data + at + len, input->len - at - len);
    k->complete = k->state == CHUNK_COMPLETE;
    if (k->state == CHUNK_TOO_LONG)
        return bad("the sizes, extensions or trailers of the chunks are too long");
    return k->state == CHUNK_MALFORMED ? bad("the chunks of the body are malformed") : accepted;
}
