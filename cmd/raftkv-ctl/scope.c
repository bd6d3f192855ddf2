#include "cmd/raftkv-ctl/scope.h"

#include <string.h>

#include "cmd/raftkv-ctl/ctl.h"

/* The scope of each command. The first row that matches applies. A command without a row gets the
 * strictest scope. */
/* clang-format off */
static const struct ctl_scope scopes[] = {
    {"delete", "", .clusters = SCOPE_STORE},
    {"lease", "revoke", .clusters = SCOPE_STORE},
    /* These go to the first cluster that serves them, without a further round trip. */
    {"put get delete add batch txn lock lease watch env scan find ls du history diff", nullptr, .clusters = SCOPE_ANY},
    /* These report on each endpoint, or contact none. */
    {"node health doctor context certs init", nullptr, .clusters = SCOPE_ANY},

    {"status top dump", nullptr, .clusters = SCOPE_REPORT},
    {"load revert undo sync", nullptr, .clusters = SCOPE_STORE},
    {"backup", nullptr, .clusters = SCOPE_STORE, .fencing = FENCES_UNUSED},
    {"auth", "status", .clusters = SCOPE_REPORT},
    {"member user role token index shard", "list show", .clusters = SCOPE_REPORT},
    {"auth user role token index", nullptr, .clusters = SCOPE_STORE, .fencing = FENCES_READ},
    {"leader", "", .clusters = SCOPE_REPORT},
    {"member leader upgrade", nullptr, .clusters = SCOPE_CLUSTER, .fencing = FENCES_READ},

    {"archive", "withdraw", .clusters = SCOPE_STORE, .fencing = FENCES_READ},
    /* The archiver checks its endpoints once they answer. */
    {"archive", nullptr, .clusters = SCOPE_ANY, .fencing = FENCES_UNUSED},
    {"mirror", "status", .clusters = SCOPE_ANY, .asks_all = true},
    {"mirror", "lost", .clusters = SCOPE_STORE, .asks_all = true},
    /* The endpoints of start may include its target, and those of adopt include restored clusters. */
    {"mirror shard", "start adopt", .clusters = SCOPE_ANY, .fencing = FENCES_READ, .asks_all = true},
    {"shard", "move", .clusters = SCOPE_STORE, .fencing = FENCES_READ},
    {"shard", "retire disable", .clusters = SCOPE_CLUSTER, .fencing = FENCES_READ, .asks_all = true},
    {"mirror shard", nullptr, .clusters = SCOPE_STORE, .fencing = FENCES_READ, .asks_all = true},
    /* fault addresses the first endpoint, and import-etcd none of them. */
    {"fault", "list", .clusters = SCOPE_ANY},
    {"fault import-etcd", nullptr, .clusters = SCOPE_ANY, .fencing = FENCES_READ},
};
/* clang-format on */

static bool lists(const char *words, const char *word)
{
    for (size_t len; *words; words += len + (words[len] == ' ')) {
        len = strcspn(words, " ");
        if (strlen(word) == len && memcmp(words, word, len) == 0)
            return true;
    }
    return false;
}

const struct ctl_scope *ctl_scope_of(const char *command, int argc, const char *const *argv)
{
    static const struct ctl_scope strictest = {.clusters = SCOPE_CLUSTER, .fencing = FENCES_READ};
    for (const struct ctl_scope *s = scopes; s < scopes + sizeof(scopes) / sizeof(*scopes); s++)
        if (lists(s->commands, command) &&
            (!s->subcommands || (argc > 0 ? lists(s->subcommands, argv[0]) : !s->subcommands[0])))
            return s;
    return &strictest;
}

int ctl_ask_all(const struct ctl *c, const char *path, struct topology_answers **out,
                struct err *err)
{
    *out = topology_ask(c->client, path, (uint32_t)c->timeout_ms);
    return topology_answers_check(*out, c->scope->clusters, err);
}
