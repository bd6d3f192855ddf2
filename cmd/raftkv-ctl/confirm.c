#include "cmd/raftkv-ctl/confirm.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/credentials.h"

bool confirm_yes;

/* A script inherits the terminal, and must not stop at a question. An interactive shell makes each
 * command the leader of the foreground process group, whereas a script keeps it in its own group.
 * The command of `ssh -t` leads its session too, and that of `lock` gets a group from raftkv-ctl. */
static bool was_typed(void)
{
    return isatty(STDERR_FILENO) && tcgetpgrp(STDIN_FILENO) == getpid() && getsid(0) != getpid() &&
           !getenv("RAFTKV_LOCK_LEASE");
}

static int warn_and_ask(const char *consequence, bool needs_consent, struct err *err)
{
    char answer[16];
    ctl_note("this cannot be undone: %s", consequence);
    if (confirm_yes || !needs_consent)
        return 0;
    if (!isatty(STDIN_FILENO) || !secret_can_prompt())
        return err_set(err, ERR_USAGE, "nothing was changed; give --yes to accept this");
    fputs("Type yes to continue: ", stderr);
    if (fgets(answer, sizeof(answer), stdin) && strcmp(answer, "yes\n") == 0)
        return 0;
    return err_set(err, ERR_USAGE, "not confirmed, so nothing was changed");
}

int confirm(struct err *err, const char *consequence, ...)
{
    static char accepted[2 * ERR_TEXT_BYTES];
    char text[sizeof(accepted)] = "";
    va_list ap;
    va_start(ap, consequence);
    vsnprintf(text, sizeof(text), consequence, ap);
    va_end(ap);
    int code = strcmp(text, accepted) == 0 ? 0 : warn_and_ask(text, was_typed(), err);
    if (code == 0)
        memcpy(accepted, text, sizeof(accepted));
    return code;
}

int confirm_always(struct err *err, const char *consequence)
{
    return warn_and_ask(consequence, true, err);
}
