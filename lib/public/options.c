/* The options of a call, and the checks of arguments. Nothing here needs a guard. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/kv/lease/lease.h"
#include "lib/public/public_internal.h"

/* ---- arguments ---- */

int check_given(const char *what, const void *pointer, struct err *err)
{
    return pointer ? 0 : err_set(err, RAFTKV_INVALID, "the argument for the %s is NULL", what);
}

int check_bytes(const char *what, const void *data, size_t len, size_t max, struct err *err)
{
    if (len > max)
        return err_set(err, RAFTKV_TOO_LARGE, "the %s has %zu bytes, but the limit is %zu", what,
                       len, max);
    return len > 0 ? check_given(what, data, err) : 0;
}

int check_key(const void *key, size_t len, struct err *err)
{
    return len == 0 ? err_set(err, RAFTKV_INVALID, "the key is empty")
                    : check_bytes("key", key, len, LIMIT_KEY_BYTES, err);
}

int check_value(const void *value, size_t len, struct err *err)
{
    return check_bytes("value", value, len, LIMIT_VALUE_BYTES_CEILING, err);
}

static int check_number(const char *what, uint64_t number, uint64_t min, uint64_t max,
                        struct err *err)
{
    if (number >= min && number <= max)
        return 0;
    return err_set(err, RAFTKV_INVALID, "%s must be from %" PRIu64 " to %" PRIu64, what, min, max);
}

int check_ttl(uint64_t ttl_ms, struct err *err)
{
    return check_number("the TTL in milliseconds", ttl_ms, LEASE_TTL_MIN_MS, LEASE_TTL_MAX_MS, err);
}

/* ---- options ---- */

enum kind { NO_OPTION, NUMBER, FLAG, BYTES };

static const struct rule {
    const char *name;
    enum kind kind;
    uint64_t min, max;
} rules[OPTIONS] = {
#define RULE(name, kind, min, max) [RAFTKV_OPT_##name] = {"RAFTKV_OPT_" #name, kind, min, max}
    [OPTION_FENCES] = {"a fence", NO_OPTION, 0, 0},
    RULE(IF_VERSION, NUMBER, 0, API_NUMBER_MAX),
    RULE(TTL_MS, NUMBER, LEASE_TTL_MIN_MS, LEASE_TTL_MAX_MS),
    RULE(LEASE, NUMBER, 1, UINT64_MAX),
    RULE(AT, NUMBER, 1, API_NUMBER_MAX),
    RULE(LIMIT, NUMBER, 1, UINT64_MAX),
    RULE(PAGE_SIZE, NUMBER, 1, LIMIT_PAGE_ITEMS),
    RULE(FROM, NUMBER, 0, API_NUMBER_MAX),
    RULE(REVERSE, FLAG, 0, 1),
    RULE(KEYS_ONLY, FLAG, 0, 1),
    RULE(SNAPSHOT, FLAG, 0, 1),
    RULE(PREFIX, FLAG, 0, 1),
    RULE(PREVIOUS, FLAG, 0, 1),
    RULE(START, BYTES, 0, LIMIT_KEY_BYTES + 1),
    RULE(END, BYTES, 0, LIMIT_KEY_BYTES + 1),
    RULE(EQ, BYTES, 0, LIMIT_QUERY_BYTES),
    RULE(GT, BYTES, 0, LIMIT_QUERY_BYTES),
    RULE(GTE, BYTES, 0, LIMIT_QUERY_BYTES),
    RULE(LT, BYTES, 0, LIMIT_QUERY_BYTES),
    RULE(LTE, BYTES, 0, LIMIT_QUERY_BYTES),
    RULE(ORIGIN, BYTES, 0, LIMIT_QUERY_BYTES),
#undef RULE
};
static_assert(OPTIONS <= 32, "each option has a bit");

static const int exclusive[][2] = {{RAFTKV_OPT_TTL_MS, RAFTKV_OPT_LEASE},
                                   {RAFTKV_OPT_AT, RAFTKV_OPT_SNAPSHOT}};

struct setting {
    uint64_t number;
    uint8_t *data;
    size_t len;
};

struct raftkv_options {
    uint32_t set, turned_off;
    struct setting settings[OPTIONS];
    struct setting fences[TXN_FENCES_MAX];
    size_t fence_count;
    struct err failure; /* of a setter */
};

raftkv_options *raftkv_options_new(void)
{
    return calloc(1, sizeof(raftkv_options));
}

void raftkv_options_clear(raftkv_options *options)
{
    if (!options)
        return;
    for (size_t i = 0; i < OPTIONS; i++)
        free(options->settings[i].data);
    for (size_t i = 0; i < options->fence_count; i++)
        free(options->fences[i].data);
    memset(options, 0, sizeof(*options));
}

void raftkv_options_free(raftkv_options *options)
{
    raftkv_options_clear(options);
    free(options);
}

static int check_kind(raftkv_options *o, int option, bool bytes)
{
    if (!o)
        return RAFTKV_INVALID;
    if (option <= OPTION_FENCES || option >= OPTIONS)
        return err_set(&o->failure, RAFTKV_INVALID, "this release has no option %d", option);
    if ((rules[option].kind == BYTES) != bytes)
        return err_set(&o->failure, RAFTKV_INVALID, "%s is set with raftkv_options_set%s",
                       rules[option].name, bytes ? "" : "_bytes");
    return 0;
}

static int keep_bytes(struct setting *s, const void *data, size_t len, struct err *err)
{
    uint8_t *copy = malloc(len + 1);
    if (!copy)
        return err_set(err, RAFTKV_NO_RESOURCES, "out of memory");
    if (len > 0)
        memcpy(copy, data, len);
    free(s->data);
    s->data = copy;
    s->len = len;
    return 0;
}

int raftkv_options_set(raftkv_options *options, int option, uint64_t number)
{
    int status = check_kind(options, option, false);
    if (status != 0)
        return status;
    const struct rule *rule = &rules[option];
    status = check_number(rule->name, number, rule->min, rule->max, &options->failure);
    if (status != 0)
        return status;
    options->settings[option].number = number;
    options->set |= UINT32_C(1) << option;
    options->turned_off &= ~(UINT32_C(1) << option);
    if (rule->kind == FLAG && number == 0) {
        options->set &= ~(UINT32_C(1) << option);
        options->turned_off |= UINT32_C(1) << option;
    }
    return RAFTKV_OK;
}

int raftkv_options_set_bytes(raftkv_options *options, int option, const void *data, size_t len)
{
    int status = check_kind(options, option, true);
    if (status != 0)
        return status;
    status = check_bytes("bound", data, len, (size_t)rules[option].max, &options->failure);
    status = status ? status : keep_bytes(&options->settings[option], data, len, &options->failure);
    if (status == 0)
        options->set |= UINT32_C(1) << option;
    return status;
}

int raftkv_options_fence(raftkv_options *options, const void *key, size_t key_len, uint64_t version)
{
    if (!options)
        return RAFTKV_INVALID;
    struct err *err = &options->failure;
    if (options->fence_count == TXN_FENCES_MAX)
        return err_set(err, RAFTKV_TOO_LARGE, "a write can have at most %d fences", TXN_FENCES_MAX);
    struct setting *fence = &options->fences[options->fence_count];
    int status = check_key(key, key_len, err);
    status = status ? status : check_number("a fence's version", version, 0, API_NUMBER_MAX, err);
    status = status ? status : keep_bytes(fence, key, key_len, err);
    if (status != 0)
        return status;
    fence->number = version;
    options->fence_count++;
    options->set |= FENCES;
    return RAFTKV_OK;
}

/* ---- their use ---- */

bool options_have(const raftkv_options *o, int option)
{
    return o && (o->set >> option & 1);
}

bool options_turn_off(const raftkv_options *o, int flag)
{
    return o && (o->turned_off >> flag & 1);
}

int options_check(const raftkv_options *o, uint32_t allowed, struct err *err)
{
    if (o && o->failure.code != 0)
        return err_reword(err, o->failure.code, &o->failure, "an option could not be set: %s",
                          o->failure.text);
    for (int option = 0; option < OPTIONS; option++)
        if (options_have(o, option) && !(allowed >> option & 1))
            return err_set(err, RAFTKV_INVALID, "this call does not take %s", rules[option].name);
    for (size_t i = 0; i < sizeof(exclusive) / sizeof(exclusive[0]); i++)
        if (options_have(o, exclusive[i][0]) && options_have(o, exclusive[i][1]))
            return err_set(err, RAFTKV_INVALID, "%s and %s cannot be combined",
                           rules[exclusive[i][0]].name, rules[exclusive[i][1]].name);
    return 0;
}

uint64_t options_number(const raftkv_options *o, int option)
{
    return o ? o->settings[option].number : 0;
}

struct slice options_bytes(const raftkv_options *o, int option)
{
    return o ? slice_of(o->settings[option].data, o->settings[option].len) : slice_of(nullptr, 0);
}

int options_add_fences(const raftkv_options *o, struct client *c, struct err *err)
{
    int code = 0;
    for (size_t i = 0; code == 0 && o && i < o->fence_count; i++)
        code = client_fence_add(c, slice_of(o->fences[i].data, o->fences[i].len),
                                o->fences[i].number, err);
    return code;
}
