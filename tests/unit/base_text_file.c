/* Text files in the encodings and with the line ends that people save them with, in pieces of any
 * size: the same text comes out, or words that say how to convert it. */
#include "lib/base/text_file.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/support/cases.h"

struct row {
    const char *bytes;
    size_t len;
    const char *want; /* the text, or the complaint */
    uint64_t cr_lf;
};

#define ROW(bytes, want, cr_lf) {bytes, sizeof(bytes) - 1, want, cr_lf}

static int read_in_pieces(const struct row *row, size_t piece, struct buf *out, struct text_file *f,
                          struct err *err)
{
    int code = 0;
    *f = (struct text_file){.name = "x", .fd = memfd_create("text", MFD_CLOEXEC)};
    REQUIRE(f->fd >= 0);
    REQUIRE(write(f->fd, row->bytes, row->len) == (ssize_t)row->len);
    REQUIRE(lseek(f->fd, 0, SEEK_SET) == 0);
    buf_init(out, 1000);
    while (code == 0 && !f->ended)
        code = text_file_read(f, piece, out, err);
    text_file_close(f);
    return code;
}

static void the_same_text_comes_out(void)
{
    static const struct row rows[] = {
        ROW("", "", 0),
        ROW("a", "a", 0),
        ROW("a b \nc\n\n", "a b \nc\n\n", 0),
        ROW("\xef\xbb\xbf", "", 0),
        ROW("\xef\xbb\xbf"
            "a\n",
            "a\n", 0),
        ROW("a\r\nb\r\n", "a\nb\n", 2),
        ROW("a\rb\r\r\nc\r", "a\rb\r\nc\r", 1),
        ROW("\xff\xfe"
            "a\0\r\0\n\0\xe9\0\n\0",
            "a\n\xc3\xa9\n", 1),
        ROW("\xfe\xff\0a\0\r\0\n\x20\xac\xd8\x3d\xde\x00", "a\n\xe2\x82\xac\xf0\x9f\x98\x80", 1),
        ROW("\xff\xfe", "", 0),
        ROW("\xff\xfe\0\0a\0\0\0\r\0\0\0\n\0\0\0\r\0\0\0", "a\n\r", 1),
        ROW("\0\0\xfe\xff\0\x01\xf6\0", "\xf0\x9f\x98\x80", 0),
        ROW("\xff\xff\x80\n", "\xff\xff\x80\n", 0),
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        for (size_t piece = TEXT_HELD_BYTES + 1; piece < 20; piece++) {
            struct text_file f;
            struct buf out;
            struct err err = {.text = ""};
            case_row("row %zu in pieces of %zu", i, piece);
            if (!CHECK_EQ(read_in_pieces(&rows[i], piece, &out, &f, &err), 0))
                case_fail("%s", err.text);
            CHECK(strcmp((const char *)out.data, rows[i].want) == 0);
            CHECK_EQ(f.cr_lf, rows[i].cr_lf);
            buf_release(&out);
        }
    case_row_done();
}

static void what_is_not_taken_says_how_to_convert_it(void)
{
    static const struct row rows[] = {
        ROW("a\0b\0", "x is not text, because byte 2 is NUL; if it is UTF-16, save it as UTF-8", 0),
        ROW("\0a\0\n", "byte 1 is NUL", 0),
        ROW("\x2d\x4e\x87\x65\x2d\x4e\x87\x65\n\0", "byte 10 is NUL", 0),
        ROW("\xff\xfe"
            "a\0b",
            "x is not valid UTF-16LE: the character at byte 5 is incomplete", 0),
        ROW("\xff\xfe\x3d\xd8", "byte 3 is incomplete", 0),
        ROW("\xff\xfe\0\xde"
            "a\0",
            "byte 3 is invalid", 0),
        ROW("\0\0\xfe\xff\0\x11\0\0", "x is not valid UTF-32BE", 0),
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        for (size_t piece = TEXT_HELD_BYTES + 1; piece < 12; piece++) {
            struct text_file f;
            struct buf out;
            struct err err = {.text = ""};
            case_row("row %zu in pieces of %zu", i, piece);
            CHECK_EQ(read_in_pieces(&rows[i], piece, &out, &f, &err), ERR_USAGE);
            if (!strstr(err.text, rows[i].want))
                case_fail("got %s, want %s", err.text, rows[i].want);
            buf_release(&out);
        }
    case_row_done();
}

static void files_have_a_limit(void)
{
    char path[] = "/tmp/base_text_file-XXXXXX";
    int fd = mkstemp(path);
    struct buf out;
    struct err err;
    REQUIRE(fd >= 0 && write(fd, "12345\r\n", 7) == 7);
    close(fd);
    CHECK_EQ(text_file_whole(path, 6, &out, &err), 0);
    CHECK(strcmp((const char *)out.data, "12345\n") == 0);
    buf_release(&out);
    CHECK_EQ(text_file_whole(path, 5, &out, &err), ERR_TOO_LARGE);
    CHECK(strstr(err.text, "has more than 5 bytes") != nullptr);
    buf_release(&out);
    unlink(path);
    CHECK_EQ(text_file_whole(path, 6, &out, &err), ERR_USAGE);
    CHECK(strstr(err.text, "cannot open /tmp/base_text_file-") != nullptr);
    buf_release(&out);
    CHECK_EQ(text_file_whole("/", 6, &out, &err), ERR_USAGE);
    CHECK(strstr(err.text, "cannot read /: Is a directory") != nullptr);
    buf_release(&out);
}

static const struct test_case cases[] = {
    {"the same text comes out of all encodings and line ends", the_same_text_comes_out},
    {"what is not taken says how to convert it", what_is_not_taken_says_how_to_convert_it},
    {"files have a limit", files_have_a_limit},
};
CASES_MAIN(cases)
