/* Text files in any encoding: refused in words, or the same text in pieces of any size, without a
 * CR before a newline. */
#include "lib/base/text_file.h"

#include <sys/mman.h>
#include <unistd.h>

#include "tests/fuzz/fuzz.h"

enum { TEXT_MAX = 1 << 20 };

static int read_all(int fd, size_t piece, struct buf *out, struct err *err)
{
    struct text_file f = {.name = "x", .fd = fd};
    int code = 0;
    buf_init(out, TEXT_MAX);
    FUZZ_CHECK(lseek(fd, 0, SEEK_SET) == 0);
    while (code == 0 && !f.ended)
        code = text_file_read(&f, piece, out, err);
    return code;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf whole, pieces;
    struct err err = {};
    int fd = memfd_create("text", MFD_CLOEXEC);
    FUZZ_CHECK(fd >= 0 && write(fd, data, size) == (ssize_t)size);
    int code = read_all(fd, TEXT_PIECE_BYTES, &whole, &err);
    if (code != 0)
        fuzz_check_error(code, ERR_USAGE, &err);
    FUZZ_CHECK(read_all(fd, TEXT_HELD_BYTES + 1 + size % 7, &pieces, &err) == code);
    if (code == 0)
        fuzz_check_same(&whole, &pieces);
    buf_release(&pieces);
    buf_release(&whole);
    close(fd);
    return 0;
}
