/* raftkv-ctl certs: issues certificates (see lib/net/tls/certs.h), and says how to use them. */
#include "lib/net/tls/certs.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/net/tls/tls.h"

static const char *dir, *revoked;
static struct opt_each nodes, clients;
static uint64_t days = 365;
static bool replace;

static const struct opt options[] = {
    {
        .name = "dir",
        .type = OPT_STRING,
        .value = &dir,
        .argument = "DIR",
        .help = "directory of the authority and the new files",
    },
    {
        .name = "node",
        .type = OPT_EACH,
        .value = &nodes,
        .argument = "NAME[=HOST,…]",
        .help = "issue a node's certificate for these hosts; may be repeated",
    },
    {
        .name = "client",
        .type = OPT_EACH,
        .value = &clients,
        .argument = "NAME",
        .help = "issue a client's certificate; may be repeated",
    },
    {
        .name = "days",
        .type = OPT_UINT,
        .value = &days,
        .argument = "N",
        .help = "number of days for which the certificates are valid",
        .min = 1,
        .max = CERTS_DAYS_MAX,
        .fallback = "365",
    },
    {
        .name = "replace",
        .type = OPT_FLAG,
        .value = &replace,
        .help = "replace existing keys and certificates of these names",
    },
    {
        .name = "revoke",
        .type = OPT_STRING,
        .value = &revoked,
        .argument = "NAME",
        .help = "add all certificates of this name to the list " CERTS_REVOKED,
    },
};

/* ---- output ---- */

/* Prints an option and its file as words for a shell. */
static void print_option(const char *option, const char *name, const char *suffix)
{
    bool plain = true;
    for (const char *at = dir; *at; at++)
        plain = plain && (isalnum((unsigned char)*at) || strchr("/._-+", *at));
    printf(" %s %s", option, plain ? "" : "'");
    for (const char *at = dir; *at; at++) {
        if (*at == '\'')
            fputs("'\\'", stdout);
        putchar(*at);
    }
    printf("%s%s%s%s", plain ? "" : "'", dir[strlen(dir) - 1] == '/' ? "" : "/", name, suffix);
}

static void print_subject(const struct certs_subject *s)
{
    if (s->hosts)
        printf("\nnode %s, at %s:\n  raftkv-node", s->name, s->hosts);
    else
        printf("\nclient %s:\n  raftkv-ctl", s->name);
    print_option("--tls-ca", CERTS_AUTHORITY, ".crt");
    print_option("--tls-cert", s->name, ".crt");
    print_option("--tls-key", s->name, ".key");
    if (s->hosts && clients.count > 0)
        print_option("--tls-client-ca", CERTS_AUTHORITY, ".crt");
    putchar('\n');
}

static void print_text(const struct certs_options *o, const struct certs_result *r)
{
    char until[TLS_TIME_BYTES];
    if (r->new_authority)
        printf("Created an authority in %s. Keep ca.key secret; no node or client needs it.\n",
               dir);
    printf("Issued %zu certificate%s, valid until %s. Use these options:\n", o->subject_count,
           o->subject_count == 1 ? "" : "s", tls_time(r->until_s, until));
    for (size_t i = 0; i < o->subject_count; i++)
        print_subject(&o->subjects[i]);
}

static void print_json(const struct certs_options *o, const struct certs_result *r)
{
    char until[TLS_TIME_BYTES];
    struct json_writer *w = JSON_TO(stdout);
    json_begin(w, "new_authority", r->new_authority, "valid_until", tls_time(r->until_s, until),
               "certificates", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < o->subject_count; i++)
        json_write_object(w, "name", o->subjects[i].name, "role",
                          o->subjects[i].hosts ? "node" : "client");
    json_finish_line(w);
}

/* ---- the command ---- */

static int issue(const struct ctl *c, const struct certs_subject *subjects, size_t count)
{
    const struct certs_options o = {.dir = dir,
                                    .subjects = subjects,
                                    .subject_count = count,
                                    .days = (unsigned)days,
                                    .replace = replace};
    struct certs_result result;
    struct err err;
    if (certs_write(&o, &result, &err) != 0)
        return command_failed(c->command, &err);
    if (c->output == OUTPUT_JSON)
        print_json(&o, &result);
    else
        print_text(&o, &result);
    return EXIT_DONE;
}

static int revoke_name(const struct ctl *c)
{
    struct err err;
    size_t found = 0;
    int code = certs_revoke(dir, revoked, &found, &err);
    if (code == 0 && found == 0)
        code = err_set(&err, ERR_NOT_FOUND, "the authority in %s has no certificate of '%s'", dir,
                       revoked);
    if (code != 0)
        return command_failed(c->command, &err);
    if (c->output == OUTPUT_JSON)
        json_line(stdout, "revoked", revoked);
    else
        printf("Revoked the certificates of %s. Give every node the file " CERTS_REVOKED
               " as --tls-crl.\n",
               revoked);
    return EXIT_DONE;
}

/* Returns the hosts that a renewal keeps, which the caller frees. */
static char *former_hosts(const char *name)
{
    struct buf hosts;
    size_t len;
    buf_init(&hosts, LIMIT_HTTP_HEAD_BYTES);
    certs_hosts(dir, name, &hosts);
    if (hosts.len == 0)
        buf_append_str(&hosts, CERTS_LOCAL_HOSTS);
    return (char *)buf_take(&hosts, &len);
}

static int run(struct ctl *c, int, const char *const *)
{
    struct certs_subject subjects[2 * OPT_LIST_ITEMS_MAX];
    char *copies[2 * OPT_LIST_ITEMS_MAX];
    size_t copied = 0;
    size_t count = 0;
    if (!dir || !*dir)
        return command_usage(c->command, "--dir DIR is missing");
    if (revoked && (nodes.count + clients.count > 0 || replace))
        return command_usage(c->command, "--revoke cannot be combined with issuing certificates");
    if (revoked)
        return revoke_name(c);
    if (nodes.count + clients.count == 0)
        return command_usage(c->command, "name at least one --node or --client");
    struct err err;
    if (replace &&
        confirm(&err, "existing keys and certificates of these names in %s are overwritten", dir) !=
            0)
        return ctl_failed(c, ERR_USAGE, &err, nullptr);
    for (; count < nodes.count; count++) {
        char *hosts = copies[copied++] = mem_strdup(nodes.values[count]);
        subjects[count].name = strsep(&hosts, "=");
        if (!hosts)
            hosts = copies[copied++] = former_hosts(subjects[count].name);
        subjects[count].hosts = hosts;
    }
    for (size_t i = 0; i < clients.count; i++)
        subjects[count++] = (struct certs_subject){.name = clients.values[i]};
    int status = issue(c, subjects, count);
    for (size_t i = 0; i < copied; i++)
        mem_free(copies[i]);
    return status;
}

const struct ctl_command certs_command = {
    .command =
        {
            .name = "certs",
            .usage = "[options]",
            .summary = "issue TLS certificates for nodes and clients",
            .footer = "Writes NAME.crt and NAME.key, and creates the authority ca.crt and ca.key "
                      "unless DIR has one.\nA node without hosts keeps its former ones, or else "
                      "gets " CERTS_LOCAL_HOSTS ".\n\n"
                      "Replacing a key" CONFIRM_HELP,
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_max = 0,
        },
    .run = run,
    .offline = true,
};
