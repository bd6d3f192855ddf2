#include "cmd/raftkv-ctl/rights.h"

#include <string.h>

#include "lib/client/auth.h"
#include "lib/client/credentials.h"
#include "lib/client/tls_options.h"

int rights_read(struct ctl *c, struct reply_auth *caller, struct err *err)
{
    *caller = (struct reply_auth){};
    if (!credentials_usual.secret[0] && !tls_options_files.cert)
        return 0;
    return client_auth_read(c->client, REPLY_CALLER, nullptr, &c->reply, caller, err);
}

static bool right_covers(const struct reply_right *r, struct slice key)
{
    const struct slice first = slice_of(r->first.data, r->first.len);
    switch (r->keys) {
    case REPLY_PREFIX: return slice_has_prefix(key, first);
    case REPLY_KEY: return slice_compare(key, first) == 0;
    case REPLY_RANGE: break;
    }
    return slice_compare(key, first) >= 0 &&
           (r->end.len == 0 || slice_compare(key, slice_of(r->end.data, r->end.len)) < 0);
}

bool rights_allow(const struct reply_auth *caller, const char *access, struct slice first,
                  struct slice last)
{
    const struct reply_subject *who = caller->subjects;
    bool allowed = !who || !who->enabled || who->member;
    for (size_t i = 0; !allowed && i < who->role_count; i++)
        allowed = strcmp(who->roles[i], AUTH_ADMIN_NAME) == 0;
    for (size_t i = 0; !allowed && i < who->right_count; i++)
        allowed = strstr(who->rights[i].access, access) && right_covers(&who->rights[i], first) &&
                  right_covers(&who->rights[i], last);
    return allowed;
}

bool rights_allow_prefix(const struct reply_auth *caller, const char *access, struct slice prefix)
{
    uint8_t last[LIMIT_KEY_BYTES];
    memset(last, UINT8_MAX, sizeof(last));
    memcpy(last, prefix.data, prefix.len);
    return rights_allow(caller, access, prefix, slice_of(last, sizeof(last)));
}
