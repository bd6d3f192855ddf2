#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/server/auth/login_limit_internal.h"

enum { ALLOWANCE_SLOTS = 16384, SET_ROWS = 4096, SET_WAYS = 8, NETWORK_BYTES = 8 };

static const struct {
    uint64_t burst, interval_us;
} rates[LOGIN_SCOPES] = {
    [LOGIN_PAIR] = {5, 5000000},
    [LOGIN_ADDRESS] = {30, 1000000},
    [LOGIN_NAME] = {30, 2000000},
};

/* A row that is full forgets its oldest print. */
struct print_set {
    struct login_print rows[SET_ROWS][SET_WAYS];
};

struct login_limit {
    uint8_t key[SECRET_KEY_BYTES];
    /* When each allowance will be whole again. Prints that collide share one, so no flood of other names
     * can make this table forget a failure. */
    uint64_t whole_us[LOGIN_SCOPES][ALLOWANCE_SLOTS];
    struct print_set right, wrong, familiar; /* only a right password adds to the first and last */
};

struct login_limit *login_limit_new(void)
{
    struct login_limit *l = mem_zalloc(sizeof(*l));
    secret_random(l->key, sizeof(l->key));
    return l;
}

void login_limit_free(struct login_limit *l)
{
    if (l)
        secret_wipe(l->key, sizeof(l->key));
    mem_free(l);
}

/* ---- prints ---- */

static bool set_has(const struct print_set *set, const struct login_print *p)
{
    const struct login_print *row = set->rows[p->words[0] % SET_ROWS];
    bool found = false;
    for (int i = 0; i < SET_WAYS; i++)
        found |= secret_equal(&row[i], p, sizeof(*p));
    return found;
}

static void set_add(struct print_set *set, const struct login_print *p)
{
    struct login_print *row = set->rows[p->words[0] % SET_ROWS];
    if (set_has(set, p))
        return;
    memmove(row + 1, row, (SET_WAYS - 1) * sizeof(*row));
    row[0] = *p;
}

/* Each part has at most 255 bytes. */
static struct login_print print_of(const struct login_limit *l, struct slice first,
                                   struct slice second, struct slice third)
{
    const struct slice parts[] = {first, second, third};
    uint8_t text[3 * (1 + UINT8_MAX)], hash[SECRET_HASH_BYTES];
    struct login_print print;
    size_t len = 0;
    for (size_t i = 0; i < 3; i++) {
        text[len++] = (uint8_t)parts[i].len;
        memcpy(text + len, parts[i].data, parts[i].len);
        len += parts[i].len;
    }
    secret_keyed_hash(l->key, text, len, hash);
    secret_wipe(text, len);
    memcpy(&print, hash, sizeof(print));
    return print;
}

/* One IPv6 host can use all addresses of its network. */
static struct slice origin_of(const struct api_caller *caller)
{
    static const uint8_t ipv4[12] = {[10] = 0xff, [11] = 0xff};
    bool whole = memcmp(caller->address, ipv4, sizeof(ipv4)) == 0;
    return slice_of(caller->address, whole ? sizeof(caller->address) : NETWORK_BYTES);
}

void login_attempt_init(const struct login_limit *l, const struct api_caller *caller,
                        const char *hash, struct login_attempt *a)
{
    const struct api_credentials *c = &caller->credentials;
    const struct slice name = slice_str(c->name), origin = origin_of(caller), none = slice_str("");
    *a = (struct login_attempt){
        .scopes[LOGIN_PAIR] = print_of(l, name, origin, none),
        .guess = print_of(l, name, slice_of(c->secret, c->secret_len), slice_str(hash))};
    a->familiar = set_has(&l->familiar, &a->scopes[LOGIN_PAIR]);
    if (a->familiar)
        return;
    a->scopes[LOGIN_ADDRESS] = print_of(l, none, origin, none);
    a->scopes[LOGIN_NAME] = print_of(l, name, none, none);
}

bool login_same_guess(const struct login_attempt *a, const struct login_attempt *b)
{
    return secret_equal(&a->guess, &b->guess, sizeof(a->guess));
}

/* ---- allowances ---- */

static int scopes_of(const struct login_attempt *a)
{
    return a->familiar ? LOGIN_PAIR + 1 : LOGIN_SCOPES;
}

static size_t slot_of(const struct login_attempt *a, int scope)
{
    return a->scopes[scope].words[1] % ALLOWANCE_SLOTS;
}

bool login_allowed(const struct login_limit *l, const struct login_attempt *a, uint64_t now_us)
{
    for (int i = 0; i < scopes_of(a); i++)
        if (l->whole_us[i][slot_of(a, i)] > now_us + (rates[i].burst - 1) * rates[i].interval_us)
            return false;
    return true;
}

void login_charge(struct login_limit *l, const struct login_attempt *a, uint64_t now_us)
{
    for (int i = 0; i < scopes_of(a); i++) {
        uint64_t *whole_us = &l->whole_us[i][slot_of(a, i)];
        *whole_us = (*whole_us > now_us ? *whole_us : now_us) + rates[i].interval_us;
    }
}

void login_refund(struct login_limit *l, const struct login_attempt *a)
{
    for (int i = 0; i < scopes_of(a); i++)
        l->whole_us[i][slot_of(a, i)] -= rates[i].interval_us;
}

/* ---- verdicts ---- */

enum login_verdict login_recall(const struct login_limit *l, const struct login_attempt *a)
{
    if (set_has(&l->right, &a->guess))
        return LOGIN_RIGHT;
    return set_has(&l->wrong, &a->guess) ? LOGIN_WRONG : LOGIN_UNKNOWN;
}

void login_remember(struct login_limit *l, const struct login_attempt *a, bool right)
{
    set_add(right ? &l->right : &l->wrong, &a->guess);
    if (right && !a->familiar)
        set_add(&l->familiar, &a->scopes[LOGIN_PAIR]);
}
