/* Parses the credentials of a request: Bearer (RFC 6750) and Basic (RFC 7617) authentication. */
#include "lib/api/caller.h"

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/secret.h"

static_assert((int)AUTH_TOKEN_BYTES == (int)SECRET_HASH_BYTES, "the state stores a token's hash");

enum { BASIC_GROUPS_MAX = (AUTH_NAME_BYTES + 1 + API_PASSWORD_BYTES + 2) / 3 };

void api_credentials_password(struct slice user, struct slice password, struct api_credentials *out)
{
    out->proof = API_MALFORMED;
    if (!auth_name_valid(user) || !utf8_valid(user.data, user.len) ||
        password.len > API_PASSWORD_BYTES)
        return;
    *out = (struct api_credentials){.proof = API_PASSWORD, .secret_len = (uint8_t)password.len};
    memcpy(out->name, user.data, user.len);
    if (password.len > 0)
        memcpy(out->secret, password.data, password.len);
}

static void parse_basic(struct slice text, struct api_credentials *out)
{
    uint8_t plain[BASIC_GROUPS_MAX * 3];
    const uint8_t *colon = nullptr;
    size_t len = 0;
    if (text.len <= (size_t)BASIC_GROUPS_MAX * 4 &&
        base64_decode(plain, &len, (const char *)text.data, text.len) == 0)
        colon = memchr(plain, ':', len);
    if (colon) {
        size_t name_len = (size_t)(colon - plain);
        api_credentials_password(slice_of(plain, name_len), slice_of(colon + 1, len - name_len - 1),
                                 out);
    }
    secret_wipe(plain, sizeof(plain));
}

static void parse_token(struct slice text, struct api_credentials *out)
{
    if (!secret_token_parse((const char *)text.data, text.len, &out->token, out->secret))
        return;
    out->proof = API_TOKEN;
    out->secret_len = AUTH_TOKEN_BYTES;
    out->name[0] = '\0';
}

/* If the text begins with the scheme and a space, this removes them and any further spaces. */
static bool take_scheme(struct slice *text, const char *scheme)
{
    size_t at = strlen(scheme);
    if (text->len <= at || text->data[at] != ' ' ||
        strncasecmp((const char *)text->data, scheme, at) != 0)
        return false;
    while (at < text->len && text->data[at] == ' ')
        at++;
    *text = slice_of(text->data + at, text->len - at);
    return true;
}

void api_credentials_parse(struct slice authorization, bool bare, struct api_credentials *out)
{
    out->proof = API_MALFORMED;
    if (take_scheme(&authorization, "Basic"))
        parse_basic(authorization, out);
    else if (take_scheme(&authorization, "Bearer") || bare)
        parse_token(authorization, out);
}

const char *api_address_text(const uint8_t address[16], char out[API_ADDRESS_BYTES])
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    if (memcmp(address, mapped, sizeof(mapped)) == 0)
        return inet_ntop(AF_INET, address + sizeof(mapped), out, API_ADDRESS_BYTES);
    return inet_ntop(AF_INET6, address, out, API_ADDRESS_BYTES);
}

const uint8_t *api_client_of(const struct api_caller *c)
{
    return c->member || c->shard || c->for_shard ? c->client : c->address;
}

const char *api_clients_text(const uint8_t *addresses, size_t count,
                             char out[API_CLIENTS_TEXT_BYTES])
{
    ASSERT(count <= API_CLIENTS_MAX);
    base64_encode(out, addresses, count * 16);
    out[base64_encoded_len(count * 16)] = '\0';
    return out;
}

void api_clients_read(const char *text, struct api_clients *out)
{
    size_t len = text ? strlen(text) : 0, bytes = 0;
    const bool valid = len > 0 && len < API_CLIENTS_TEXT_BYTES &&
                       base64_decode((uint8_t *)out->addresses, &bytes, text, len) == 0;
    out->count = valid ? bytes / 16 : 0;
}
