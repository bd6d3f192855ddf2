/*
 * Shell completions specific to raftkv-ctl: keys, leases, indexes, members, users and faults. If a
 * request fails, nothing is offered and no error is printed.
 */
#include "lib/base/complete.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/context.h"
#include "lib/client/auth.h"
#include "lib/client/coordinate.h"
#include "lib/client/indexes.h"
#include "lib/json/api_faults.h"

enum { KEYS_OFFERED = 200, FAULTS_MAX = 256 };

/* Offers one page of keys, and returns whether more keys match. */
static bool offer_page(struct ctl *c, struct completion *to, const struct client_scan *scan)
{
    struct api_page page;
    struct err err;
    if (client_scan(c->client, scan, &c->reply, &page, &err) != 0)
        return false;
    for (size_t i = 0; i < page.count; i++)
        complete_offer(to, slice_of(page.items[i].key.data, page.items[i].key.len), nullptr);
    bool more = page.next != nullptr;
    api_page_release(&page);
    return more;
}

/* If many keys match, offers the first and the last ones. A shell inserts the common prefix of
 * all offers, and these have the same common prefix as the full set. */
static void offer_keys(struct ctl *c, struct completion *to)
{
    struct client_scan scan = {
        .prefix = slice_str(to->part), .limit = KEYS_OFFERED / 2, .keys_only = true};
    scan.reverse = offer_page(c, to, &scan);
    if (scan.reverse)
        offer_page(c, to, &scan);
}

static void offer_leases(struct ctl *c, struct completion *to)
{
    struct reply_leases page;
    char id[DECIMAL_BYTES];
    if (client_leases(c->client, 0, nullptr, &c->reply, &page, nullptr) != 0)
        return;
    for (size_t i = 0; i < page.count; i++)
        complete_offer(to, slice_of(id, decimal(page.leases[i].id, id)), nullptr);
    reply_leases_release(&page);
}

static void offer_indexes(struct ctl *c, struct completion *to)
{
    struct reply_indexes all;
    if (client_indexes(c->client, nullptr, &c->reply, &all, nullptr) != 0)
        return;
    for (size_t i = 0; i < all.count; i++)
        if (all.list[i].state != INDEX_DROPPING)
            complete_offer(to, slice_str(all.list[i].name), nullptr);
    reply_indexes_release(&all);
}

static void offer_subjects(struct ctl *c, struct completion *to, enum reply_auth_kind kind)
{
    struct reply_auth all;
    char id[DECIMAL_BYTES];
    if (client_auth_read(c->client, kind, nullptr, &c->reply, &all, nullptr) != 0)
        return;
    for (size_t i = 0; i < all.count; i++) {
        const struct reply_subject *s = &all.subjects[i];
        complete_offer(to, s->id ? slice_of(id, decimal(s->id, id)) : slice_str(s->name), nullptr);
    }
    reply_auth_release(&all);
}

static void offer_users(struct ctl *c, struct completion *to)
{
    offer_subjects(c, to, REPLY_USERS);
}

static void offer_roles(struct ctl *c, struct completion *to)
{
    offer_subjects(c, to, REPLY_ROLES);
}

static void offer_tokens(struct ctl *c, struct completion *to)
{
    offer_subjects(c, to, REPLY_TOKENS);
}

static void offer_accesses(struct ctl *, struct completion *to)
{
    for (const char *const *word = ctl_accesses; *word; word++)
        complete_offer(to, slice_str(*word), nullptr);
}

static void offer_files(struct ctl *, struct completion *to)
{
    to->kind = "files";
}

static void offer_members(struct ctl *c, struct completion *to)
{
    struct api_status s;
    struct err err;
    if (client_status(c->client, "/members", CLIENT_LEADER, &c->reply, &s, &err) != 0)
        return;
    for (uint32_t i = 0; i < s.member_count; i++)
        complete_offer(to, slice_str(s.members[i].name), nullptr);
}

static void offer_kinds(struct ctl *, struct completion *to)
{
    for (int kind = 0; kind < API_FAULT_KINDS; kind++)
        complete_offer(to, slice_str(api_fault_kind_name((enum api_fault_kind)kind)), nullptr);
}

static void offer_settings(struct ctl *c, struct completion *to)
{
    struct api_fault f;
    struct err err;
    char begins[64];
    if (api_fault_begin(&f, to->operands[1], &err) != 0)
        return;
    for (int field = 0; field < API_FAULT_FIELDS; field++) {
        const char *const *words;
        const char *name = api_fault_field_name(f.kind, (enum api_fault_field)field, &words);
        if (!name)
            continue;
        snprintf(begins, sizeof(begins), "%s=", name);
        if (strncmp(to->word, begins, strlen(begins)) != 0) {
            complete_offer(to, slice_str(begins), nullptr);
            continue;
        }
        complete_behind(to, "=");
        if (field == API_FAULT_PEER)
            offer_members(c, to);
        for (; words && *words; words++)
            complete_offer(to, slice_str(*words), nullptr);
        return;
    }
}

static void offer_faults(struct ctl *c, struct completion *to)
{
    static struct api_fault list[FAULTS_MAX];
    size_t count = FAULTS_MAX;
    struct err err;
    char id[24];
    if (client_fetch_from(c->client, 0, "/faults", &c->reply, &err) != 0 ||
        api_faults_decode(slice_of(c->reply.body.data, c->reply.body.len), list, &count, &err) != 0)
        return;
    for (size_t i = 0; i < count; i++) {
        snprintf(id, sizeof(id), "%" PRIu64, list[i].id);
        complete_offer(to, slice_str(id), api_fault_kind_name(list[i].kind));
    }
}

/* The function that completes each kind of argument. The first matching row is used. */
static const struct {
    const char *what;
    const struct ctl_command *of; /* NULL matches any command */
    void (*offer)(struct ctl *c, struct completion *to);
} offers[] = {
    {"KIND", &fault_command, offer_kinds}, {"NAME=VALUE", &fault_command, offer_settings},
    {"ID", &fault_command, offer_faults},  {"ID", &token_command, offer_tokens},
    {"ID", nullptr, offer_members},        {"NAME", &lock_command, offer_keys},
    {"LEASE", nullptr, offer_leases},      {"INDEX", nullptr, offer_indexes},
    {"USER", nullptr, offer_users},        {"ROLE", nullptr, offer_roles},
    {"ACCESS", nullptr, offer_accesses},   {"CONTEXT", nullptr, context_offer},
    {"CMD", nullptr, offer_files},         {"KEY", nullptr, offer_keys},
    {"PREFIX", nullptr, offer_keys},       {"SOURCE", &sync_command, offer_files},
};

void ctl_complete(struct ctl *c, struct completion *to, const char *what)
{
    for (size_t i = 0; i < sizeof(offers) / sizeof(offers[0]); i++) {
        if (strcmp(offers[i].what, what) == 0 &&
            (!offers[i].of || &offers[i].of->command == to->command)) {
            offers[i].offer(c, to);
            return;
        }
    }
}
