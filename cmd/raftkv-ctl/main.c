/*
 * raftkv-ctl, the command-line client. This file has the global options and the table of
 * commands; each group of commands has its own file.
 */
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/context.h"
#include "cmd/raftkv-ctl/startup.h"
#include "lib/client/auth_options.h"
#include "lib/client/context.h"
#include "lib/client/endpoints.h"
#include "lib/client/tls_options.h"
#include "lib/net/url.h"

enum { TIMEOUT_DEFAULT_MS = 5000, TIMEOUT_COMPLETE_MS = 500, TIMEOUT_MAX_MS = 60000 };

/* clang-format off */
static const struct program_command *const commands[] = {
    PROGRAM_HEADING("Commands for keys"),
    &put_command.command,
    &get_command.command,
    &delete_command.command,
    &scan_command.command,
    &ls_command.command,
    &du_command.command,
    &add_command.command,
    &batch_command.command,
    &txn_command.command,
    &find_command.command,
    &index_command.command,

    PROGRAM_HEADING("Commands for copying keys in and out"),
    &sync_command.command,
    &dump_command.command,
    &load_command.command,
    &import_etcd_command.command,

    PROGRAM_HEADING("Commands for configuration and coordination"),
    &watch_command.command,
    &env_command.command,
    &lock_command.command,
    &lease_command.command,

    PROGRAM_HEADING("Commands for the history"),
    &history_command.command,
    &diff_command.command,
    &undo_command.command,
    &revert_command.command,

    PROGRAM_HEADING("Commands for monitoring"),
    &status_command.command,
    &doctor_command.command,
    &health_command.command,
    &node_command.command,
    &top_command.command,

    PROGRAM_HEADING("Commands for setting up and operating a cluster"),
    &init_command.command,
    &member_command.command,
    &leader_command.command,
    &upgrade_command.command,
    &backup_command.command,
    &archive_command.command,
    &mirror_command.command,
    &shard_command.command,
    &fault_command.command,

    PROGRAM_HEADING("Commands for access"),
    &context_command.command,
    &auth_command.command,
    &user_command.command,
    &role_command.command,
    &token_command.command,
    &certs_command.command,
    nullptr,
};
/* clang-format on */

static const char *const outputs[] = {"text", "json", nullptr};
static const char *const modes[] = {"linearizable", "lease", "stale", nullptr};

const char *ctl_prefix;

static const char *endpoints;
static int output = OUTPUT_TEXT;
static uint64_t timeout_ms; /* 0 unless the user gives one */
static int consistency = -1;
static struct opt_each fences;

static const struct opt globals[] = {
    {
        .name = "endpoints",
        .type = OPT_STRING,
        .value = &endpoints_option,
        .argument = "URL,URL",
        .help = "nodes to contact, tried in this order",
        .fallback = URL_LOCAL,
    },
    CONTEXT_OPTION,
    {
        .name = "output",
        .letter = 'o',
        .type = OPT_WORD,
        .value = &output,
        .help = "output format",
        .words = outputs,
        .fallback = "text",
    },
    {
        .name = "timeout",
        .type = OPT_DURATION,
        .value = &timeout_ms,
        .argument = "DUR",
        .help = "time limit for each request, including retries",
        .min = 1,
        .max = TIMEOUT_MAX_MS,
        .fallback = "5s",
    },
    {
        .name = "consistency",
        .type = OPT_WORD,
        .value = &consistency,
        .help = "read consistency of get, scan and find (default: the node's)",
        .words = modes,
    },
    {
        .name = "if",
        .type = OPT_EACH,
        .value = &fences,
        .argument = "KEY=VERSION",
        .help = "write only while KEY has this version (0: is absent); repeatable",
    },
    {
        .name = "yes",
        .type = OPT_FLAG,
        .value = &confirm_yes,
        .help = "do not ask before a change that cannot be undone",
    },
    TLS_OPTIONS,
    AUTH_OPTIONS,
};

static const char footer[] =
    "The environment variable RAFTKV_ENDPOINTS is the default for --endpoints, RAFTKV_TLS_CA for\n"
    "--tls-ca, and so on.\n\n"
    "Exit codes: 0 success, 1 not found, 2 usage error, 3 condition failed, 4 unavailable and not\n"
    "applied, 5 outcome unknown, 6 not authorised, 7 limit exceeded, 8 too stale,\n"
    "9 older than the history, 70 internal error.\n";

/* clang-format off */
static const char *const meant[] = {
    "set", "put",                   "del", "delete",                "rm", "delete",
    "remove", "delete",             "log", "history",               "list", "scan",
    "keys", "scan",                 "members", "member list",       "incr", "add",
    "elect", "lock",                "export", "dump",               "import", "load",
    "users", "user list",           "roles", "role list",           "tokens", "token list",
    "whoami", "auth status",        "passwd", "user password",      "indexes", "index list",
    "shards", "shard list",         "split", "shard move",          "query", "find",
    "snapshot", "backup FILE",      "endpoint", "status",           "alarm", "doctor",
    "move-leader", "leader transfer", "make-mirror", "mirror start", "rollback", "revert",
    "--prefix", "use scan --prefix PREFIX to read several keys",
    "--from-key", "use scan --start KEY",
    "--count-only", "use scan --count",
    "--print-value-only", "get prints only the value",
    "--rev", "use --at, or --from with watch",
    "-w", "use -o json",
    "--write-out", "use -o json",
    "--cacert", "use --tls-ca",
    "--cert", "use --tls-cert and --tls-key",
    "--command-timeout", "use --timeout",
    nullptr};
/* clang-format on */

static int choose_cluster(struct err *err)
{
    int code = context_apply(&endpoints_option, &confirm_context, err);
    confirm_endpoints = endpoints = endpoints_option ? endpoints_option : URL_LOCAL;
    return code;
}

static int start_options(bool offline, struct err *err)
{
    static const char because[] = "this command contacts no node";
    int code = offline ? tls_options_refuse(because, err) : tls_options_start(endpoints, err);
    if (code != 0)
        return code;
    return offline ? auth_options_refuse(because, err) : auth_options_start(endpoints, err);
}

static int run_in_scope(struct ctl *c, const struct ctl_command *command, int argc,
                        const char *const *argv)
{
    struct err err;
    if (!c->client)
        return command->run(c, argc, argv);
    startup_await(c, command->need);
    int code =
        c->scope->asks_all ? 0 : topology_resolve(c->client, c->scope->clusters, &c->reply, &err);
    if (code == 0 && c->scope->fencing == FENCES_READ)
        code = ctl_fences_verify(c, &err);
    return code == 0 ? command->run(c, argc, argv) : ctl_failed(c, code, &err, nullptr);
}

static int run(const struct program_command *command, int argc, const char *const *argv)
{
    const struct ctl_command *of_ctl = (const struct ctl_command *)command;
    struct err err;
    const char *const prefix[] = {ctl_prefix, nullptr};
    if (ctl_prefix && command->operands_max == 1) {
        if (argc > 0)
            return command_usage(command, "PREFIX and --prefix cannot be combined");
        argc = 1;
        argv = prefix;
    }
    const struct ctl_scope *scope = ctl_scope_of(command->name, argc, argv);
    if (scope->fencing != FENCES_CARRIED && program_option_given("if"))
        return command_usage(command, "--if applies only to writes of keys and leases, so the "
                                      "cluster could not check it here");
    terminal_protect();
    if (of_ctl->prepare)
        of_ctl->prepare(argv);
    bool online = !of_ctl->online_subcommands && !of_ctl->offline;
    for (const char *const *name = of_ctl->online_subcommands; name && *name; name++)
        online |= strcmp(argv[0], *name) == 0;
    int code = !online ? 0 : choose_cluster(&err);
    struct ctl c = {.output = (enum ctl_output)output,
                    .endpoints = endpoints,
                    .timeout_ms = timeout_ms ? timeout_ms : TIMEOUT_DEFAULT_MS,
                    .timeout_given = timeout_ms > 0,
                    .reads_stale = consistency >= 0 && strcmp(modes[consistency], "stale") == 0,
                    .command = command,
                    .scope = scope};
    struct client_options options = {
        .endpoints = endpoints,
        .timeout_ms = (uint32_t)c.timeout_ms,
        .follows_progress = timeout_ms == 0,
        .consistency = of_ctl->reads_latest || scope->fencing == FENCES_READ ? modes[0]
                       : consistency < 0                                     ? nullptr
                                                                             : modes[consistency]};
    if (code == 0 && !of_ctl->stores_options && (online || of_ctl->offline))
        code = start_options(of_ctl->offline, &err);
    if (code == 0 && online)
        code = client_new(&options, &c.client, &err);
    if (code == 0 && online && c.timeout_given)
        endpoints_await(c.client);
    buf_init(&c.fences, LIMIT_HTTP_HEAD_BYTES);
    if (code == 0 && online)
        code = ctl_fences_start(&c, &fences, &err);
    if (code != 0)
        ctl_note("%s", err.text);
    client_reply_init(&c.reply);
    int status = code == 0 ? run_in_scope(&c, of_ctl, argc, argv) : err_exit_status(code);
    buf_release(&c.fences);
    client_reply_release(&c.reply);
    client_free(c.client);
    return status;
}

/* Shell completion. A user is waiting at the keyboard, so it uses stale reads, which any node
 * can answer, and a short timeout. */
static void complete(struct completion *to, const char *what)
{
    struct err err;
    if (choose_cluster(&err) != 0)
        return;
    struct ctl c = {.timeout_ms = timeout_ms ? timeout_ms : TIMEOUT_COMPLETE_MS};
    struct client_options options = {
        .endpoints = endpoints, .timeout_ms = (uint32_t)c.timeout_ms, .consistency = "stale"};
    if (tls_options_start(endpoints, &err) != 0 ||
        auth_options_start_quietly(endpoints, &err) != 0 ||
        client_new(&options, &c.client, &err) != 0)
        return;
    client_reply_init(&c.reply);
    ctl_complete(&c, to, what);
    client_reply_release(&c.reply);
    client_free(c.client);
}

int main(int argc, char **argv)
{
    static const struct program program = {
        .name = "raftkv-ctl",
        .summary = "Reads and writes keys, and administers a RaftKV cluster.",
        .env_prefix = "RAFTKV_",
        .options = globals,
        .option_count = sizeof(globals) / sizeof(globals[0]),
        .commands = commands,
        .footer = footer,
        .meant = meant,
        .run = run,
        .complete = complete,
    };
    return program_main(&program, argc, argv);
}
