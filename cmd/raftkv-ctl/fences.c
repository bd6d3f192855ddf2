/* Fences: the option --if and the variable RAFTKV_IF. Both are lists of KEY=VERSION. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/fence_list.h"
#include "lib/kv/txn/txn.h"
#include "lib/net/http/http_server.h"

static bool is_listed(const struct ctl *c, struct slice text, unsigned *count)
{
    const char *at = c->fences.len > 0 ? (const char *)c->fences.data : "";
    for (*count = 0; *at; (*count)++) {
        size_t len = strcspn(at, ",");
        if (slice_compare(slice_of(at, len), text) == 0)
            return true;
        at += len + (at[len] == ',');
    }
    return false;
}

int ctl_fence_add(struct ctl *c, struct slice key, uint64_t version, struct err *err)
{
    struct buf text;
    unsigned count;
    buf_init(&text, 3 * key.len + DECIMAL_BYTES + 1);
    target_encode(key, true, &text);
    buf_printf(&text, "=%" PRIu64, version);
    int code = 0;
    if (!is_listed(c, slice_of(text.data, text.len), &count)) {
        code = count < TXN_FENCES_MAX
                   ? client_fence_add(c->client, key, version, err)
                   : err_set(err, ERR_USAGE, "too many fences: the limit is %d", TXN_FENCES_MAX);
        if (code == 0)
            buf_printf(&c->fences, "%s%s", count > 0 ? "," : "", (const char *)text.data);
    }
    buf_release(&text);
    return code;
}

static int add(void *ctl, struct slice key, uint64_t version, struct err *err)
{
    return ctl_fence_add(ctl, key, version, err);
}

static int take_variable(struct ctl *c, fence_action *act, struct err *err)
{
    const char *variable = getenv("RAFTKV_IF");
    return variable && *variable ? fence_list_each(variable, "RAFTKV_IF", act, c, err) : 0;
}

/* The option adds to the variable, so that a command cannot leave its lock's fence by mistake. */
int ctl_fences_start(struct ctl *c, const struct opt_each *option, struct err *err)
{
    int code = take_variable(c, add, err);
    for (size_t i = 0; code == 0 && i < option->count; i++)
        code = fence_list_each(option->values[i], "--if", add, c, err);
    return code;
}

static int verify(void *ctl, struct slice key, uint64_t version, struct err *err)
{
    struct ctl *c = ctl;
    char shown[SHOWN_KEY_BYTES];
    const int code = client_get(c->client, key, true, &c->reply, err);
    if (code != 0 && code != ERR_NOT_FOUND)
        return err_reword(err, code, err,
                          "cannot check the fence on %s; to go on without it, run the command with "
                          "RAFTKV_IF=: %s",
                          shown_bytes(key, shown), err->text);
    if ((code == 0 ? c->reply.version : 0) == version)
        return 0;
    return err_set(err, ERR_PRECONDITION_FAILED,
                   "nothing was changed: the fence on %s in RAFTKV_IF does not hold",
                   shown_bytes(key, shown));
}

int ctl_fences_verify(struct ctl *c, struct err *err)
{
    return take_variable(c, verify, err);
}
