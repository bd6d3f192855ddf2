/* Reads a whole file, or all of standard input, into memory. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"

enum { READ_BYTES = 1 << 16 };

int ctl_read_fd(int fd, const char *name, struct buf *out, struct err *err)
{
    for (;;) {
        if (out->len == out->max)
            return err_set(err, ERR_TOO_LARGE, "%s has more than %zu bytes, the limit for a value",
                           name, out->max - 1);
        size_t space = out->max - out->len;
        space = space < READ_BYTES ? space : READ_BYTES;
        if (buf_reserve(out, space) != 0)
            return err_set(err, ERR_TOO_LARGE, "%s is too large", name);
        ssize_t n = read(fd, out->data + out->len, space);
        if (n == 0)
            return 0;
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return err_errno(err, ERR_USAGE, errno, "cannot read %s", name);
        out->len += (size_t)n;
    }
}

int ctl_read_file(const char *path, struct buf *out, struct err *err)
{
    if (strcmp(path, "-") == 0)
        return ctl_read_fd(STDIN_FILENO, "standard input", out, err);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot open %s", path);
    int code = ctl_read_fd(fd, path, out, err);
    close(fd);
    return code;
}

const char *ctl_temp_dir(void)
{
    const char *dir = getenv("TMPDIR");
    return dir && *dir ? dir : "/var/tmp";
}
