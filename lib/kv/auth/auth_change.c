/*
 * The encoding of a change to users, roles and tokens, which is the value of a TXN_AUTH.
 *
 *     change = action u8, access u8, number u64, then user, role, secret, key and end, each as a
 *              length u16 and its bytes
 */
#include <string.h>

#include "lib/kv/auth/auth.h"
#include "lib/kv/txn/txn_internal.h"
#include "lib/kv/wire_internal.h"

#define TOKEN_TTL_MAX_MS (UINT64_C(100) * 365 * 24 * 3600 * 1000)

enum { CHANGE_SLICES = 5, CHANGE_BYTES_MAX = 4096 };

enum field {
    USER = 1 << 0,
    ROLE = 1 << 1,
    RIGHT = 1 << 2,
    PASSWORD = 1 << 3, /* optional */
    TOKEN = 1 << 4,
    TOKEN_OPTIONAL = 1 << 5,
    TTL = 1 << 6,
    ID = 1 << 7,
};

static const unsigned fields[AUTH_ACTIONS] = {
    [AUTH_ENABLE] = TOKEN_OPTIONAL,
    [AUTH_USER_ADD] = USER | PASSWORD,
    [AUTH_USER_PASSWORD] = USER | PASSWORD,
    [AUTH_USER_REMOVE] = USER,
    [AUTH_USER_GRANT] = USER | ROLE,
    [AUTH_USER_REVOKE] = USER | ROLE,
    [AUTH_ROLE_ADD] = ROLE,
    [AUTH_ROLE_REMOVE] = ROLE,
    [AUTH_ROLE_GRANT] = ROLE | RIGHT,
    [AUTH_ROLE_SET] = ROLE | RIGHT,
    [AUTH_ROLE_REVOKE] = ROLE | RIGHT,
    [AUTH_TOKEN_ADD] = USER | TOKEN | TTL,
    [AUTH_TOKEN_REVOKE] = ID,
    [AUTH_LOGIN] = TOKEN | TTL,
};

static const char *right_flaw(const struct auth_change *c)
{
    const struct slice end = span_scan(c->span).end;
    if (c->access == 0 || c->access > (AUTH_READ | AUTH_WRITE))
        return "the access must be read, write or readwrite";
    if (c->span.key.len > AUTH_BOUND_BYTES || c->span.end.len > AUTH_BOUND_BYTES)
        return "the bounds of a right may have at most 1024 bytes";
    if (c->span.key.len == 0 || (end.len > 0 && slice_compare(c->span.key, end) >= 0))
        return "the range of the right contains no key";
    return nullptr;
}

static bool secret_fits(struct slice secret, unsigned has)
{
    if (secret.len == 0)
        return !(has & TOKEN);
    if (has & PASSWORD)
        return secret.len <= AUTH_PASSWORD_BYTES && !memchr(secret.data, 0, secret.len);
    return (has & (TOKEN | TOKEN_OPTIONAL)) && secret.len == AUTH_TOKEN_BYTES;
}

const char *auth_change_flaw(const struct auth_change *c)
{
    if (c->action == 0 || c->action >= AUTH_ACTIONS)
        return "the action is unknown";
    unsigned has = fields[c->action];
    if (((has & USER) && !auth_name_valid(c->user)) || ((has & ROLE) && !auth_name_valid(c->role)))
        return "a name must have 1 to 128 bytes, and no control characters";
    if ((has & TTL) && c->number > TOKEN_TTL_MAX_MS)
        return "the ttl of a token must be at most 100 years";
    if ((!(has & USER) && c->user.len > 0) || (!(has & ROLE) && c->role.len > 0) ||
        (!(has & (TTL | ID)) && c->number != 0) || !secret_fits(c->secret, has) ||
        (!(has & RIGHT) && (c->access != 0 || c->span.key.len > 0 || c->span.end.len > 0)))
        return "the change has a field that does not fit its action";
    return has & RIGHT ? right_flaw(c) : nullptr;
}

int auth_change_append(struct buf *steps, const struct auth_change *c)
{
    const struct slice slices[CHANGE_SLICES] = {c->user, c->role, c->secret, c->span.key,
                                                c->span.end};
    uint8_t bytes[CHANGE_BYTES_MAX] = {(uint8_t)c->action, (uint8_t)c->access}, *at = bytes + 2 + 8;
    if (auth_change_flaw(c))
        return ERR_BAD_REQUEST;
    le64enc(bytes + 2, c->number);
    for (size_t i = 0; i < CHANGE_SLICES; i++) {
        le16enc(at, (uint16_t)slices[i].len);
        if (slices[i].len > 0)
            memcpy(at + 2, slices[i].data, slices[i].len);
        at += 2 + slices[i].len;
    }
    return txn_step_append(
        steps,
        &(struct txn_step){TXN_THEN, TXN_AUTH, .value = slice_of(bytes, (size_t)(at - bytes))});
}

bool auth_change_decode(struct slice value, struct auth_change *c)
{
    struct slice *const slices[CHANGE_SLICES] = {&c->user, &c->role, &c->secret, &c->span.key,
                                                 &c->span.end};
    struct reader r = reader_of(value);
    c->action = (enum auth_action)reader_u8(&r);
    c->access = reader_u8(&r);
    c->number = reader_u64(&r);
    for (size_t i = 0; i < CHANGE_SLICES; i++)
        *slices[i] = reader_bytes(&r, reader_u16(&r));
    return !r.failed && r.left == 0 && !auth_change_flaw(c);
}

bool auth_change_of(struct slice steps, struct auth_change *c)
{
    struct txn_step s;
    return txn_step_next(&steps, &s) && s.kind == TXN_AUTH && auth_change_decode(s.value, c);
}

bool auth_command_changes_rights(const struct command *c)
{
    struct auth_change change;
    return c->op == COMMAND_TXN && auth_change_of(c->steps, &change) && change.action != AUTH_LOGIN;
}

enum auth_refusal auth_refusal_of(const struct apply_result *result)
{
    uint32_t number = txn_refused_step(result); /* the reason takes the place of the position */
    return (enum auth_refusal)(number < AUTH_REFUSALS ? number : 0);
}
