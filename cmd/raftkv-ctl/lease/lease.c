/* The lease command. */
#include "lib/kv/lease/lease.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/coordinate.h"

static struct slice home; /* the KEY of grant */

static int grant(struct ctl *c, uint64_t ttl_ms, struct err *err)
{
    int code = client_lease_grant_for(c->client, home, ttl_ms, &c->reply, err);
    if (code == 0 && c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (code == 0)
        printf("%" PRIu64 "\n", c->reply.lease);
    return code;
}

static int renew(struct ctl *c, uint64_t id, struct err *err)
{
    int code = client_lease_renew(c->client, id, &c->reply, err);
    if (code == 0 && c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (code == 0)
        printf("renewed for %.10gs\n", (double)c->reply.ttl_ms / 1000);
    return code;
}

static int revoke_lease(struct ctl *c, uint64_t id, struct err *err)
{
    int code = confirm(err, "lease %" PRIu64 " ends, and all its keys will be deleted", id);
    code = code ? code : client_lease_revoke(c->client, id, &c->reply, err);
    if (code == 0 && c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (code == 0)
        printf("revoked; keys deleted: %" PRIu64 "%s\n", c->reply.count,
               c->reply.more ? ", and the others follow shortly" : "");
    return code;
}

static void print_page(const struct reply_leases *page, bool first, bool one_lease)
{
    if (first)
        printf("%-12s  %10s  %10s\n", "LEASE", "TTL", "REMAINING");
    for (size_t i = 0; i < page->count && (first || !one_lease); i++)
        printf("%-12" PRIu64 "  %9.10gs  %9.1fs\n", page->leases[i].id,
               (double)page->leases[i].ttl_ms / 1000, (double)page->leases[i].remaining_ms / 1000);
    if (first && page->key_count > 0)
        printf("\nWAITERS  KEY\n");
    for (size_t i = 0; i < page->key_count; i++) {
        printf("%-7" PRIu64 "  ", page->keys[i].waiters);
        print_escaped(slice_of(page->keys[i].key.data, page->keys[i].key.len));
        putchar('\n');
    }
}

/* Shows one lease with its keys or, if `id` is 0, all leases. */
static int show(struct ctl *c, uint64_t id, struct err *err)
{
    struct reply_leases last = {}, page;
    int code;
    while ((code = client_leases(c->client, id, last.next, &c->reply, &page, err)) == 0) {
        if (c->output == OUTPUT_JSON)
            ctl_print_body(c);
        else
            print_page(&page, !last.next, id > 0);
        reply_leases_release(&last);
        last = page;
        if (!last.next || ferror(stdout))
            break;
    }
    reply_leases_release(&last);
    return code;
}

static uint64_t number;
static const struct opt ttl_operand = {.type = OPT_DURATION,
                                       .value = &number,
                                       .argument = "TTL",
                                       .min = LEASE_TTL_MIN_MS,
                                       .max = LEASE_TTL_MAX_MS};
static const struct opt id_operand = {
    .type = OPT_UINT, .value = &number, .argument = "LEASE", .min = 1};

static const struct {
    const char *name;
    const struct opt *operand; /* NULL: none */
    int (*run)(struct ctl *c, uint64_t operand, struct err *err);
} verbs[] = {
    {"grant", &ttl_operand, grant},
    {"renew", &id_operand, renew},
    {"revoke", &id_operand, revoke_lease},
    {"show", &id_operand, show},
    {"list", nullptr, show},
};

static int run_lease(struct ctl *c, int argc, const char *const *argv)
{
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++) {
        const struct opt *operand = verbs[i].operand;
        struct err err;
        if (strcmp(argv[0], verbs[i].name) != 0)
            continue;
        if (operand && argc == 1)
            return command_usage(c->command, "too few arguments; usage: %s %s", argv[0],
                                 operand->argument);
        if (!operand && argc > 1)
            return command_usage(c->command, "unexpected argument \"%.64s\"; usage: %s", argv[1],
                                 argv[0]);
        if (operand == &id_operand && argc > 2)
            return command_usage(c->command, "unexpected argument \"%.64s\"; usage: %s LEASE",
                                 argv[2], argv[0]);
        if (argc > 2)
            home = slice_str(argv[2]);
        if (operand && opt_give(operand, argv[1], false, argv[0], &err) != 0)
            return command_usage(c->command, "%s", err.text);
        int code = verbs[i].run(c, number, &err);
        return code == 0 ? EXIT_DONE : ctl_failed(c, code, &err, argv[0]);
    }
    return command_usage(
        c->command, "unknown subcommand '%.64s'; use grant, renew, revoke, show or list", argv[0]);
}

const struct ctl_command lease_command = {
    .command =
        {
            .name = "lease",
            .usage = "[options] grant TTL [KEY] | renew LEASE | revoke LEASE | show LEASE | list",
            .summary = "manage leases, whose keys are deleted when they end",
            .footer = "In a sharded store, grant puts the lease into the shard of KEY.\n"
                      "The exit status is 1 if the lease has ended.\n\n"
                      "revoke" CONFIRM_HELP "\n"
                      "  lease=$(raftkv-ctl lease grant 15s)\n"
                      "  raftkv-ctl put --lease \"$lease\" workers/a 10.0.0.7\n"
                      "  while raftkv-ctl lease renew \"$lease\"; do sleep 5; done\n",
            .operands_min = 1,
            .operands_max = 3,
        },
    .run = run_lease,
};
