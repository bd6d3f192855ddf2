/* Converts the encodings and line ends of text files; see text_file.h. */
#include "lib/base/text_file.h"

#include <errno.h>
#include <fcntl.h>
#include <iconv.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

/* ---- encodings ---- */

static const char utf8[] = "UTF-8";

/* Sets the encoding that the byte-order mark at `at` names, or else UTF-8, and returns the length of the mark. */
static size_t read_mark(struct text_file *f, const uint8_t *at, size_t len)
{
    static const struct {
        const char *bytes;
        size_t len;
        const char *encoding;
    } marks[] = {{"\xff\xfe\0\0", 4, "UTF-32LE"}, /* precedes UTF-16LE, whose mark is its prefix */
                 {"\0\0\xfe\xff", 4, "UTF-32BE"},
                 {"\xff\xfe", 2, "UTF-16LE"},
                 {"\xfe\xff", 2, "UTF-16BE"},
                 {"\xef\xbb\xbf", 3, utf8},
                 {"", 0, utf8}};
    size_t i = 0;
    while (len < marks[i].len || memcmp(at, marks[i].bytes, marks[i].len) != 0)
        i++;
    f->encoding = marks[i].encoding;
    return marks[i].len;
}

/* Appends `raw` to `out` in UTF-8, and holds back a character that is incomplete. UTF-16 and UTF-32 have no shift
 * states, so each piece can have a converter of its own. */
static int convert(struct text_file *f, char *raw, size_t len, struct buf *out, struct err *err)
{
    iconv_t converter = iconv_open(utf8, f->encoding);
    if ((intptr_t)converter == -1)
        return err_errno(err, ERR_USAGE, errno, "%s is %s, which iconv cannot convert here",
                         f->name, f->encoding);
    int code = 0, why = E2BIG;
    while (code == 0 && why == E2BIG) {
        char text[4096], *end = text;
        size_t room = sizeof(text);
        why = iconv(converter, &raw, &len, &end, &room) == (size_t)-1 ? errno : 0;
        if (buf_append(out, text, (size_t)(end - text)) != 0)
            code = err_set(err, ERR_TOO_LARGE, "%s is too large", f->name);
    }
    iconv_close(converter);
    if (code == 0 && len > 0 && (why != EINVAL || f->ended))
        code = err_set(err, ERR_USAGE,
                       "%s is not valid %s: the character at byte %" PRIu64 " is %s", f->name,
                       f->encoding, f->offset - len + 1, why == EINVAL ? "incomplete" : "invalid");
    f->held_len = code == 0 ? len : 0;
    memcpy(f->held, raw, f->held_len);
    return code;
}

/* Decodes the `len` raw bytes that follow the contents of `out`, and appends the result in their place. */
static int decode(struct text_file *f, size_t len, struct buf *out, struct err *err)
{
    uint8_t *at = out->data + out->len;
    if (!f->encoding && len < TEXT_HELD_BYTES && !f->ended) {
        memcpy(f->held, at, f->held_len = len);
        return 0;
    }
    const size_t mark = f->encoding ? 0 : read_mark(f, at, len);
    len -= mark;
    if (f->encoding != utf8) {
        char *raw = memcpy(mem_alloc(len + 1), at + mark, len);
        const int code = convert(f, raw, len, out, err);
        mem_free(raw);
        return code;
    }
    if (mark > 0)
        memmove(at, at + mark, len);
    out->len += len;
    const uint8_t *nul = memchr(at, 0, len);
    if (nul)
        return err_set(err, ERR_USAGE,
                       "%s is not text, because byte %" PRIu64
                       " is NUL; if it is UTF-16, save it as UTF-8 or with a byte-order mark",
                       f->name, f->offset - len + (size_t)(nul - at) + 1);
    return 0;
}

/* ---- line ends ---- */

/* Replaces each CR LF with LF, and returns the new length. */
static size_t join_line_ends(struct text_file *f, uint8_t *text, size_t len)
{
    uint8_t *from = len > 0 ? memchr(text, '\r', len) : nullptr, *end = text + len;
    if (!from)
        return len;
    uint8_t *to = from;
    while (from < end) {
        if (*from == '\r' && end - from > 1 && from[1] == '\n') {
            from++;
            f->cr_lf++;
        }
        *to++ = *from++;
    }
    return (size_t)(to - text);
}

int text_file_check_line_ends(const char *name, struct slice text, struct err *err)
{
    size_t line = 1;
    bool after_cr = false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (after_cr && c != '\r' && c != '\n')
            return err_set(
                err, ERR_USAGE,
                "%s:%zu: a carriage return (CR) alone does not end a line: save the file "
                "with LF or CR LF line ends, or convert it with tr '\\r' '\\n'",
                name, line);
        after_cr = c == '\r';
        line += c == '\n';
    }
    return 0;
}

/* ---- pieces ---- */

int text_file_read(struct text_file *f, size_t bytes, struct buf *out, struct err *err)
{
    ASSERT(bytes > TEXT_HELD_BYTES);
    if (buf_reserve(out, bytes) != 0)
        return err_set(err, ERR_TOO_LARGE, "%s is too large", f->name);
    const size_t before = out->len, held = f->held_len;
    if (f->holds_cr)
        out->data[out->len++] = '\r';
    uint8_t *at = memcpy(out->data + out->len, f->held, held);
    ssize_t n;
    do {
        n = read(f->fd, at + held, bytes - held - f->holds_cr);
    } while (n < 0 && errno == EINTR);
    if (n < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot read %s", f->name);
    f->ended = n == 0;
    f->offset += (size_t)n;
    f->held_len = 0;
    const int code = decode(f, held + (size_t)n, out, err);
    out->len = before + join_line_ends(f, out->data + before, out->len - before);
    f->holds_cr = !f->ended && out->len > before && out->data[out->len - 1] == '\r';
    out->len -= f->holds_cr;
    out->data[out->len] = 0;
    return code;
}

/* ---- files ---- */

int text_file_open(struct text_file *f, const char *path, struct err *err)
{
    bool input = strcmp(path, "-") == 0;
    *f = (struct text_file){.name = input ? "standard input" : path, .fd = STDIN_FILENO};
    if (!input)
        f->fd = open(path, O_RDONLY | O_CLOEXEC);
    return f->fd < 0 ? err_errno(err, ERR_USAGE, errno, "cannot open %s", path) : 0;
}

void text_file_close(struct text_file *f)
{
    if (f->fd != STDIN_FILENO)
        close(f->fd);
}

int text_file_rest(struct text_file *f, size_t max, struct buf *out, struct err *err)
{
    int code = 0;
    buf_init(out, max + TEXT_PIECE_BYTES);
    while (code == 0 && !f->ended) {
        code = text_file_read(f, TEXT_PIECE_BYTES, out, err);
        if (code == ERR_TOO_LARGE || (code == 0 && out->len > max))
            code = err_set(err, ERR_TOO_LARGE, "%s has more than %zu bytes", f->name, max);
    }
    return code;
}

int text_file_whole(const char *path, size_t max, struct buf *out, struct err *err)
{
    struct text_file f;
    buf_init(out, max);
    int code = text_file_open(&f, path, err);
    if (code != 0)
        return code;
    code = text_file_rest(&f, max, out, err);
    text_file_close(&f);
    return code;
}

bool text_file_filled(const char *path)
{
    struct stat st;
    return strcmp(path, "-") != 0 && stat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0;
}

bool text_file_is_pipe(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 && S_ISFIFO(st.st_mode);
}

bool text_file_same(const char *one, const char *other)
{
    struct stat a, b;
    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino && S_ISREG(a.st_mode);
}
