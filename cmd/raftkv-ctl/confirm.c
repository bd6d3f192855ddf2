#include "cmd/raftkv-ctl/confirm.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/credentials.h"

bool confirm_yes;
const char *confirm_context, *confirm_endpoints;

/* A script inherits the terminal, and must not stop at a question. An interactive shell makes each
 * command the leader of the foreground process group, whereas a script keeps it in its own group.
 * The command of `ssh -t` leads its session too, and that of `lock` gets a group from raftkv-ctl. */
static bool was_typed(void)
{
    return isatty(STDERR_FILENO) && tcgetpgrp(STDIN_FILENO) == getpid() && getsid(0) != getpid() &&
           !getenv("RAFTKV_LOCK_LEASE");
}

static int ask(struct err *err)
{
    char answer[16];
    if (!isatty(STDIN_FILENO) || !secret_can_prompt())
        return err_set(err, ERR_USAGE, "nothing was changed; give --yes to accept this");
    if (confirm_context)
        fprintf(stderr, "The cluster is %s, at %s.\n", confirm_context, confirm_endpoints);
    else if (confirm_endpoints)
        fprintf(stderr, "The cluster is the one at %s.\n", confirm_endpoints);
    fputs("Type yes to continue: ", stderr);
    if (fgets(answer, sizeof(answer), stdin) && strcmp(answer, "yes\n") == 0)
        return 0;
    return err_set(err, ERR_USAGE, "not confirmed, so nothing was changed");
}

static int warn_and_ask(const char *consequence, bool needs_consent, struct err *err)
{
    ctl_note("this cannot be undone: %s", consequence);
    return confirm_yes || !needs_consent ? 0 : ask(err);
}

int confirm_delete(struct err *err, const char *keys)
{
    ctl_note("this cannot be undone once it has left the history: all keys %s will be deleted",
             keys);
    return confirm_yes || !was_typed() ? 0 : ask(err);
}

int confirm_quietly(struct err *err, const char *consequence, bool always)
{
    if (confirm_yes || !(always || was_typed()))
        return 0;
    ctl_note("%s", consequence);
    return ask(err);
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
