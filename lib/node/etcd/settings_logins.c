/*
 * How long a login lasts: --auth-token and --auth-token-ttl. RaftKV's tokens are random and replicated, so they are valid
 * on all members without a signature. What remains of JWT is that use does not extend a token, and that it is
 * valid only with the key under which it was made.
 */
#include <stdio.h>
#include <string.h>

#include "lib/node/etcd/settings_internal.h"

enum { USUAL_TTL_MS = 300 * 1000, OPTION_BYTES = PATH_MAX };

struct token_options {
    struct signing_key *key;
    int64_t ttl_ns;
};

/* Reads the options of --auth-token. As in etcd, an unknown option is no error. */
static int read_options(const char *list, struct token_options *o, struct err *err)
{
    for (struct slice item; settings_next_item(&list, &item);) {
        char name[OPTION_BYTES];
        snprintf(name, sizeof(name), "%.*s", (int)item.len, (const char *)item.data);
        char *value = strchr(name, '=');
        if (!value)
            return err_set(err, ERR_USAGE, "--auth-token: an option is not of the form NAME=VALUE");
        *value++ = '\0';
        char *text = strcmp(name, "priv-key") == 0      ? o->key->private_path
                     : strcmp(name, "pub-key") == 0     ? o->key->public_path
                     : strcmp(name, "sign-method") == 0 ? o->key->method
                                                        : nullptr;
        if (text)
            snprintf(text, PATH_MAX, "%s", value);
        if (*value && strcmp(name, "ttl") == 0 &&
            (!flags_parse_duration(value, &o->ttl_ns) || o->ttl_ns <= 0))
            return err_set(err, ERR_USAGE, "--auth-token: ttl must be a duration such as 10m");
    }
    return 0;
}

static int choose_jwt(const char *options, struct etcd_settings *s, struct err *err)
{
    struct server_options *server = &s->node.server;
    struct token_options o = {.key = &s->signing_key, .ttl_ns = USUAL_TTL_MS * INT64_C(1000000)};
    if (read_options(options, &o, err) != 0)
        return ERR_USAGE;
    if (!o.key->private_path[0])
        return err_set(err, ERR_USAGE,
                       "--auth-token=jwt without priv-key admits only tokens that were signed "
                       "elsewhere, which RaftKV does not verify; let clients log in with passwords "
                       "or certificates, and add priv-key or remove the flag");
    server->login_ttl_fixed = true;
    server->login_ttl_ms = ((uint64_t)o.ttl_ns + 999999) / 1000000;
    return 0;
}

int etcd_settings_read_key(struct etcd_settings *s, struct err *err)
{
    if (!s->signing_key.private_path[0])
        return 0;
    s->node.server.login_key = s->login_key;
    return signing_key_digest(&s->signing_key, s->login_key, err);
}

int settings_logins(struct flags *f, struct etcd_settings *s, struct err *err)
{
    struct server_options *server = &s->node.server;
    const char *list = flags_text(f, FLAG_AUTH_TOKEN);
    const uint64_t ttl_s = (uint64_t)f->number[FLAG_TOKEN_TTL];
    struct slice kind = {};
    settings_next_item(&list, &kind);
    if (slice_compare(kind, slice_str("jwt")) == 0) {
        if (choose_jwt(list, s, err) != 0)
            return ERR_USAGE;
    } else if (slice_compare(kind, slice_str("simple")) == 0) {
        server->login_ttl_ms = ttl_s == 0           ? USUAL_TTL_MS
                               : ttl_s > UINT32_MAX ? UINT64_MAX
                                                    : 1000 * ttl_s;
    } else {
        return err_set(err, ERR_USAGE, "--auth-token must begin with simple or jwt");
    }
    return 0;
}
