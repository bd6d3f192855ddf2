/* Maps key numbers to keys, and draws key numbers from a distribution; see keys.h. */
#include "lib/bench/keys.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/json_text.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/base/text_file.h"

static const double YCSB_EXPONENT = 0.99;
/* A prime that is larger than any number of keys. Multiplying ranks by it, modulo the number of
 * keys, therefore maps them one-to-one onto key numbers. */
static const uint64_t SPREAD = 2654435761;

static_assert(KEYS_COUNT_MAX < 2654435761, "ranks are spread one to one");

/* ---- key files ---- */

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

/* Records a warning about a likely mistake in the file. Only the first warning is kept. */
[[gnu::format(printf, 2, 3)]] static void note(struct keys *k, const char *fmt, ...);

static void note(struct keys *k, const char *fmt, ...)
{
    va_list ap;
    if (k->note[0])
        return;
    int len = snprintf(k->note, sizeof(k->note), "%.100s: ", k->options.file);
    va_start(ap, fmt);
    vsnprintf(k->note + len, sizeof(k->note) - (size_t)len, fmt, ap);
    va_end(ap);
}

static int split(struct keys *k, size_t bytes, uint64_t *newlines, struct err *err)
{
    uint64_t count = 0, space = 0, line = 1;
    for (size_t at = 0; at < bytes; line++) {
        const uint8_t *end = memchr(k->text + at, '\n', bytes - at);
        size_t len = end ? (size_t)(end - k->text) - at : bytes - at;
        if (len > LIMIT_KEY_BYTES)
            return err_set(err, ERR_USAGE,
                           "%s, line %" PRIu64 ": the key is longer than the limit of %d bytes",
                           k->options.file, line, LIMIT_KEY_BYTES);
        if (len > 0) {
            if (count == space) {
                space = space ? space * 2 : 1024;
                k->lines = mem_realloc(k->lines, space * sizeof(k->lines[0]));
            }
            k->lines[count++] = slice_of(k->text + at, len);
            if (memchr(k->text + at, '\r', len))
                note(k, "the CR in line %" PRIu64 " is part of the key, not a line end", line);
            if (is_blank(k->text[at + len - 1]))
                note(k, "the blank at the end of line %" PRIu64 " is part of the key", line);
        }
        *newlines += end != nullptr;
        at += len + 1;
    }
    if (count == 0 || count > KEYS_COUNT_MAX)
        return err_set(err, ERR_USAGE, "%s contains %s", k->options.file,
                       count ? "too many keys" : "no keys");
    k->options.count = count;
    k->options.lines = k->lines;
    return 0;
}

static bool is_string(void *, struct json_text *t)
{
    struct slice string;
    return json_text_string(t, &string);
}

/* Detects a JSON array of strings, as jq prints it, whose lines are surely not the intended
 * keys. */
static bool is_json_array(struct slice text)
{
    struct json_text t;
    struct buf scratch;
    buf_init(&scratch, text.len);
    json_text_init(&t, text, &scratch);
    bool array = json_text_array(&t, is_string, nullptr) && json_text_end(&t);
    buf_release(&scratch);
    return array;
}

static int read_file(struct keys *k, struct err *err)
{
    struct text_file file;
    struct buf text;
    size_t bytes = 0;
    uint64_t newlines = 0;
    int code = text_file_open(&file, k->options.file, err);
    if (code != 0)
        return code;
    code = text_file_rest(&file, KEYS_FILE_BYTES_MAX, &text, err);
    text_file_close(&file);
    if (code == ERR_TOO_LARGE)
        code = err_set(err, ERR_USAGE, "%s is larger than the limit of %d bytes", k->options.file,
                       KEYS_FILE_BYTES_MAX);
    if (code == 0 && is_json_array(slice_of(text.data, text.len)))
        code = err_set(
            err, ERR_USAGE,
            "%s is a JSON array, but must have one key per line; convert it with jq -r '.[]'",
            k->options.file);
    /* This check comes before splitting, which might reject the file's single long line as too
     * long a key. */
    if (code == 0 && text.len > 0 && !memchr(text.data, '\n', text.len - 1) &&
        memchr(text.data, '\r', text.len))
        code = err_set(
            err, ERR_USAGE,
            "%s separates its keys with CR instead of newlines; convert it with tr '\\r' '\\n'",
            k->options.file);
    if (code == 0) {
        k->text = buf_take(&text, &bytes);
        code = split(k, bytes, &newlines, err);
        if (code == 0 && file.cr_lf > 0 && file.cr_lf < newlines)
            note(k, "some lines end with CR LF and others with LF; the CR of a line end is not "
                    "part of the key");
    }
    buf_release(&text);
    return code;
}

int keys_init(struct keys *k, const struct keys_options *options, struct err *err)
{
    memset(k, 0, sizeof(*k));
    k->options = *options;
    int code = options->file && !options->lines ? read_file(k, err) : 0;
    ASSERT(code != 0 || (k->options.count > 0 && k->options.count <= KEYS_COUNT_MAX));
    atomic_init(&k->count, k->options.count);
    atomic_init(&k->next, 0);
    return code;
}

void keys_release(struct keys *k)
{
    mem_free(k->lines);
    mem_free(k->text);
}

/* ---- texts and numbers ---- */

void keys_text(const struct keys *k, uint64_t number, struct buf *out)
{
    if (k->options.lines) {
        struct slice line = k->options.lines[number % k->options.count];
        ASSERT(buf_append(out, line.data, line.len) == 0);
        return;
    }
    char digits[12];
    for (int i = 11; i >= 0; i--, number /= 10)
        digits[i] = (char)('0' + number % 10);
    ASSERT(buf_append_str(out, k->options.prefix) == 0 &&
           buf_append(out, digits, sizeof(digits)) == 0);
}

uint64_t keys_add(struct keys *k)
{
    return atomic_fetch_add(&k->count, 1);
}

void keys_chooser_init(struct keys_chooser *c, struct keys *k, enum keys_order order)
{
    c->keys = k;
    c->order = order;
    zipf_init(&c->zipf, k->options.count, YCSB_EXPONENT);
}

uint64_t keys_draw(struct keys_chooser *c, struct prng *p)
{
    uint64_t count = atomic_load_explicit(&c->keys->count, memory_order_relaxed);
    if (count != c->zipf.n && (c->order == KEYS_ZIPFIAN || c->order == KEYS_LATEST))
        zipf_grow(&c->zipf, count);
    switch (c->order) {
    case KEYS_UNIFORM: return prng_below(p, count);
    case KEYS_ZIPFIAN: return zipf_draw(&c->zipf, p) * SPREAD % count;
    case KEYS_SEQUENTIAL: return atomic_fetch_add(&c->keys->next, 1) % count;
    case KEYS_LATEST: break;
    }
    return count - zipf_draw(&c->zipf, p);
}
