/*
 * Takes a handle's settings from the variables and contexts of raftkv-ctl. They are collected in a second handle, so that
 * a failure changes nothing. Unlike raftkv-ctl, it neither changes the environment nor asks for a password.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/client/context.h"
#include "lib/client/fence_list.h"
#include "lib/client/tls_options.h"
#include "lib/net/url.h"
#include "lib/public/public_internal.h"

enum { TEXTS = 3 };

struct draft {
    raftkv *kv;
    struct context_choice choice;
    char texts[TEXTS][CONTEXT_VALUE_BYTES]; /* the variables that one step reads */
};

static const char *setting(struct draft *d, size_t text, const char *variable)
{
    return context_setting(&d->choice, variable, d->texts[text]);
}

/* Names the variable in the message of a setter that has failed. */
static int blame(struct draft *d, const char *variable, int status)
{
    if (status != RAFTKV_OK)
        err_prefix(&d->kv->err, "%s", variable);
    return status;
}

static int take_tls(struct draft *d)
{
    const char *ca = setting(d, 0, "RAFTKV_TLS_CA"), *cert = setting(d, 1, "RAFTKV_TLS_CERT"),
               *key = setting(d, 2, "RAFTKV_TLS_KEY");
    if ((!ca && !cert && !key) || tls_options_all_plain(d->kv->settings.endpoints))
        return RAFTKV_OK;
    return raftkv_set_tls(d->kv, ca, cert, key);
}

static int take_credentials(struct draft *d)
{
    const char *user = setting(d, 0, "RAFTKV_USER"), *file = setting(d, 1, "RAFTKV_TOKEN_FILE"),
               *secret = setting(d, 2, "RAFTKV_TOKEN");
    if (!user)
        return file ? raftkv_set_token_file(d->kv, file)
                    : blame(d, "RAFTKV_TOKEN", raftkv_set_token(d->kv, secret));
    if (file || secret)
        return err_set(&d->kv->err, RAFTKV_INVALID,
                       "both RAFTKV_USER and %s are set; unset one of them",
                       file ? "RAFTKV_TOKEN_FILE" : "RAFTKV_TOKEN");
    file = setting(d, 1, "RAFTKV_PASSWORD_FILE");
    secret = setting(d, 2, "RAFTKV_PASSWORD");
    if (!file && !secret)
        return err_set(&d->kv->err, RAFTKV_INVALID,
                       "the user needs a password; set RAFTKV_PASSWORD_FILE or RAFTKV_PASSWORD");
    return file ? raftkv_set_password_file(d->kv, user, file)
                : raftkv_set_password(d->kv, user, secret);
}

static int take_timeout(struct draft *d)
{
    const char *text = setting(d, 0, "RAFTKV_TIMEOUT");
    uint64_t ms;
    if (!text)
        return RAFTKV_OK;
    if (opt_parse_duration(text, &ms) != 0)
        return err_set(&d->kv->err, RAFTKV_INVALID,
                       "RAFTKV_TIMEOUT must be a duration with a unit, such as 5s");
    return blame(d, "RAFTKV_TIMEOUT",
                 raftkv_set_timeout(d->kv, ms < UINT32_MAX ? (uint32_t)ms : UINT32_MAX));
}

static int accept_fence(void *, struct slice, uint64_t, struct err *)
{
    return 0;
}

static int take_fences(struct draft *d)
{
    struct settings *s = &d->kv->settings;
    const char *list = setting(d, 0, "RAFTKV_IF");
    if (!list)
        return RAFTKV_OK;
    if ((size_t)snprintf(s->fences, sizeof(s->fences), "%s", list) >= sizeof(s->fences))
        return err_set(&d->kv->err, RAFTKV_TOO_LARGE, "RAFTKV_IF has more than %zu bytes",
                       sizeof(s->fences) - 1);
    return fence_list_each(list, "RAFTKV_IF", accept_fence, nullptr, &d->kv->err);
}

static int add_fence(void *client, struct slice key, uint64_t version, struct err *err)
{
    return client_fence_add(client, key, version, err);
}

int configure_add_fences(raftkv *kv)
{
    const char *list = kv->settings.fences;
    return list[0] ? fence_list_each(list, "RAFTKV_IF", add_fence, kv->client, &kv->err) : 0;
}

static int fill(struct draft *d, const struct context_request *request)
{
    int code = context_choose(request, &d->choice, &d->kv->err);
    code = code
               ? code
               : raftkv_set_endpoints(d->kv, d->choice.endpoints ? d->choice.endpoints : URL_LOCAL);
    code = code ? code : take_tls(d);
    code = code ? code : take_credentials(d);
    code = code ? code : take_timeout(d);
    code = code ? code
                : blame(d, "RAFTKV_CONSISTENCY",
                        raftkv_set_consistency(d->kv, setting(d, 0, "RAFTKV_CONSISTENCY")));
    return code ? code : take_fences(d);
}

static int configure(raftkv *kv, const struct context_request *request)
{
    struct draft *d = mem_alloc(sizeof(*d));
    d->kv = raftkv_new();
    int code = d->kv ? fill(d, request) : RAFTKV_NO_RESOURCES;
    if (code == 0)
        handle_take_settings(kv, d->kv);
    else if (d->kv)
        kv->err = d->kv->err;
    raftkv_free(d->kv);
    secret_wipe(d->texts, sizeof(d->texts));
    mem_free(d);
    return code;
}

int raftkv_configure(raftkv *kv, const char *endpoints, const char *context)
{
    const struct context_request request = {.endpoints = endpoints,
                                            .context = context,
                                            .typed_endpoints = endpoints != nullptr,
                                            .typed_context = context != nullptr};
    RETURN_CALL(kv, configure(kv, &request));
}
