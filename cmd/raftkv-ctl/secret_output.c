/* Protects the file into which a command prints a token or a key; see secret_output.h. */
#include "cmd/raftkv-ctl/secret_output.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "cmd/raftkv-ctl/ctl.h"

void secret_output_protect(void)
{
    struct stat st;
    if (fstat(fileno(stdout), &st) != 0 || !S_ISREG(st.st_mode) ||
        (st.st_mode & (S_IRWXG | S_IRWXO)) == 0)
        return;
    if (fchmod(fileno(stdout), st.st_mode & S_IRWXU) != 0)
        ctl_note("warning: the output file cannot be made private (%s), so use chmod as its owner",
                 strerror(errno));
}
