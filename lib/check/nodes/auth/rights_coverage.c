/* For --coverage: a user must send each operation with each option, and be both allowed and forbidden where that can be. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/auth/rights_internal.h"

/* These are listed, but some hundred seeds are not certain to combine each with each operation. */
#define RARE_OPTIONS " client seq since cursor fences redirect direct last_event "
/* Most attempts are chosen to be forbidden, so the same holds for being allowed these. */
#define RARELY_ALLOWED                                                                             \
    " at at_now at_time max_stale_ms timings digest service revision count_only lease "            \
    "ignore_value min_mod_revision max_mod_revision min_create_revision max_create_revision "

static json_t *registered;

/* Several kinds may share a method, and HTTP has the fields of gRPC. */
static const char *option_situation(const struct kind *k, const char *option, bool allowed)
{
    return text("a user is %s %s with %s", allowed ? "allowed" : "forbidden",
                k->method ? k->method : k->name, option);
}

static const char *protocol_situation(const struct kind *k, unsigned protocol, bool allowed)
{
    return text("a user is %s %s over %s", allowed ? "allowed" : "forbidden", k->name,
                protocol_name(protocol));
}

static void add(const char *situation, bool required)
{
    registered = registered ? registered : json_object();
    set_flag(registered, situation, true);
    coverage_add(situation, required);
}

static bool is_common(const char *option, bool allowed)
{
    return !is_one_of(option, RARE_OPTIONS) && !(allowed && is_one_of(option, RARELY_ALLOWED));
}

static void register_outcome(const struct kind *k, const struct need *need, bool allowed)
{
    const char *rare = need->rare ? need->rare : "", *field;
    bool common = !is_one_of("all", rare) && !(allowed && need->rule == NEEDS_MONITOR);
    for (unsigned p = 0; p < API_PROTOCOLS; p++)
        if (k->protocols & 1U << p)
            add(protocol_situation(k, p, allowed), common);
    if (allowed && need->rule == NEEDS_SELF) /* most fields are those of administration */
        return;
    for (size_t i = 0; k->method && (field = schema_field(k->method, i)) != nullptr; i++)
        if (!is_one_of(field, rare))
            add(option_situation(k, field, allowed), common && is_common(field, allowed));
    char *rest = mem_strdup(need->options ? need->options : "");
    while ((field = strtok_r(nullptr, " ", &rest)) != nullptr)
        add(option_situation(k, field, allowed), common && is_common(field, allowed));
}

/* A kind without a row is never sent by a user, so it is missed until it gets one. */
void rights_register_kind(const struct kind *k)
{
    static const struct need unknown = {.rule = NEEDS_UNSPECIFIED};
    const struct need *need = need_of(k->name);
    if (strstr(k->name, "login") || (need && need->rule == NEEDS_UNSPECIFIED))
        return;
    need = need ? need : &unknown;
    if (need->rule != NEEDS_ADMIN)
        register_outcome(k, need, true);
    if (need->rule != NEEDS_NOTHING && need->rule != NEEDS_USER)
        register_outcome(k, need, false);
}

static void reach_if_added(const char *situation)
{
    if (has(registered, situation))
        reach(situation);
}

void rights_reach(const struct call *call, bool allowed)
{
    json_t *lists[] = {call->request,
                       call->protocol == API_BY_HTTP ? call->client->options : nullptr};
    const char *option;
    json_t *value;
    reach_if_added(protocol_situation(call->kind, call->protocol, allowed));
    for (size_t i = 0; i < COUNT(lists); i++)
        json_object_foreach(lists[i], option, value)
            reach_if_added(option_situation(call->kind, option, allowed));
}
