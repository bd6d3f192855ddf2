/* Protects the file into which a command prints a token or a key; see secret_output.h. */
#include "cmd/raftkv-ctl/secret_output.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

static bool is_shared_file(struct stat *st)
{
    return fstat(fileno(stdout), st) == 0 && S_ISREG(st->st_mode) &&
           (st->st_mode & (S_IRWXG | S_IRWXO)) != 0;
}

int secret_output_protect(struct err *err)
{
    struct stat st;
    if (!is_shared_file(&st))
        return 0;
    errno = EOPNOTSUPP; /* some file systems accept a mode, and ignore it */
    if (fchmod(fileno(stdout), st.st_mode & S_IRWXU) == 0 && !is_shared_file(&st))
        return 0;
    return err_errno(err, ERR_USAGE, errno,
                     "nothing was done; write to a new file of your own or to a pipe, because "
                     "the output file cannot be made private");
}
