/* The init command: its options, and what each of its forms changes in the plan; see init.h. */
#include "cmd/raftkv-ctl/init/init.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/context.h"
#include "lib/base/durable_file.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/net/tls/certs.h"
#include "lib/net/tls/tls.h"

#define PLAN_FILE "cluster.json"

static const char *archive, *credentials;
static struct opt_each variables, added, revoked;
static bool finish, renew, new_authority;
static uint64_t wait_ms = UINT64_C(120) * 1000;

/* clang-format off */
static const struct opt options[] = {
    {.name = "archive", .type = OPT_STRING, .value = &archive, .argument = "PLACE",
     .help = "keep an archive in s3://BUCKET/PREFIX, or in this directory of the archiver"},
    {.name = "archive-env", .type = OPT_EACH, .value = &variables, .argument = "NAME=VALUE",
     .help = "give the archiver this variable; may be repeated"},
    {.name = "archive-credentials", .type = OPT_STRING, .value = &credentials, .argument = "FILE",
     .help = "give the archiver this file of AWS credentials"},
    {.name = "finish", .type = OPT_FLAG, .value = &finish,
     .help = "enable authentication, and create the tokens and a context"},
    {.name = "wait", .type = OPT_DURATION, .value = &wait_ms, .argument = "DUR",
     .help = "how long --finish waits for the cluster", .max = UINT64_C(24) * 3600 * 1000, .fallback = "2m"},
    {.name = "add", .type = OPT_EACH, .value = &added, .argument = "NAME=ADDRESS",
     .help = "write the folder of a further node; may be repeated"},
    {.name = "revoke", .type = OPT_EACH, .value = &revoked, .argument = "NAME",
     .help = "revoke the certificates of a node that is no member; may be repeated"},
    {.name = "renew", .type = OPT_FLAG, .value = &renew,
     .help = "issue new keys and certificates for all nodes"},
    {.name = "new-authority", .type = OPT_FLAG, .value = &new_authority,
     .help = "take the next of the three steps that replace the authority"},
};
/* clang-format on */

/* ---- the directory and its plan ---- */

/* Returns whether the directory has only hidden files. An interrupted first command may have left
 * the plan's temporary file. */
static bool is_unused(const char *path)
{
    DIR *dir = opendir(path);
    bool unused = dir != nullptr;
    for (const struct dirent *entry; unused && (entry = readdir(dir)) != nullptr;)
        unused = entry->d_name[0] == '.';
    if (dir)
        closedir(dir);
    return unused;
}

/* Locks the directory until the process ends, and sets in->dir. With `may_create`, a missing
 * directory is created. */
static int open_directory(struct init *in, bool may_create, struct err *err)
{
    char path[PATH_MAX];
    if (may_create && !durable_mkdir(in->shown, 0700) && errno != EEXIST)
        return err_errno(err, ERR_USAGE, errno, "cannot create %s", in->shown);
    const int fd = realpath(in->shown, path) ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "%scannot open %s",
                         may_create ? "" : "a new cluster needs nodes as NAME=ADDRESS; ",
                         in->shown);
    flock(fd, LOCK_EX);
    return snprintf(in->dir, sizeof(in->dir), "%s", path) < (int)sizeof(in->dir)
               ? 0
               : err_set(err, ERR_USAGE, "the path of the directory is too long");
}

static int load_plan(struct init *in, bool *is_new, struct err *err)
{
    char path[PATH_MAX];
    struct buf text;
    *is_new = access(init_path(in, path, PLAN_FILE), F_OK) != 0;
    if (*is_new) {
        in->plan.id = random_id();
        snprintf(in->plan.name, sizeof(in->plan.name), "%s", strrchr(in->dir, '/') + 1);
        return is_unused(in->dir)
                   ? 0
                   : err_set(err, ERR_USAGE,
                             "%s has files, but no " PLAN_FILE "; name a new directory", in->shown);
    }
    buf_init(&text, DEPLOYMENT_FILE_BYTES);
    int code = init_read(path, &text, err);
    code = code ? code : deployment_decode(slice_of(text.data, text.len), &in->plan, err);
    code = code ? code : init_plan_check(&in->plan, err);
    buf_release(&text);
    return code == 0 ? 0 : err_reword(err, ERR_USAGE, err, "%s: %s", path, err->text);
}

static int save_plan(struct init *in, struct err *err)
{
    struct buf text;
    buf_init(&text, DEPLOYMENT_FILE_BYTES);
    int code = deployment_encode(&in->plan, &text, err);
    code = code ? code : init_put(in, ".", PLAN_FILE, slice_of(text.data, text.len), err);
    buf_release(&text);
    return code;
}

static bool replaces_trust(const char *json)
{
    return json && (strstr(json, "\"tls-ca\"") || strstr(json, "\"tls-crl\""));
}

int init_expected_trust(const char *ca, uint64_t *trust, struct err *err)
{
    static struct init in;
    char path[PATH_MAX];
    const char *name = ca && realpath(ca, path) ? strrchr(path, '/') : nullptr;
    if (!name || strcmp(name, "/ca.crt") != 0)
        return 0;
    snprintf(in.dir, sizeof(in.dir), "%.*s", (int)(name - path), path);
    if (access(init_path(&in, path, PLAN_FILE), F_OK) != 0)
        return 0;
    bool is_new;
    struct tls *tls = nullptr;
    int code = load_plan(&in, &is_new, err);
    bool replaced = replaces_trust(in.plan.options);
    for (size_t i = 0; i < in.plan.node_count; i++)
        replaced |= replaces_trust(in.plan.nodes[i].options);
    const struct tls_files files = {
        .ca = ca,
        .rules = {.revocations = init_path(&in, path, "%s/" CERTS_REVOKED, in.plan.nodes[0].name),
                  .revocations_option = "the directory of init"}};
    if (code == 0 && !replaced && (code = tls_new(&files, &tls, err)) == 0) {
        struct tls_status status;
        tls_status(tls, &status);
        *trust = status.trust;
    }
    tls_free(tls);
    deployment_release(&in.plan);
    return code;
}

/* ---- changes of the plan ---- */

enum addition : uint8_t { ADD_FOUNDER, ADD_JOINER, ADD_NOTHING };

static int add_node(struct deployment *plan, const char *text, enum addition addition,
                    struct err *err)
{
    struct deployment_node node = {.founder = addition == ADD_FOUNDER};
    const char *address = strchr(text, '=');
    if (!address || address - text > LIMIT_NAME_BYTES || strlen(address) > sizeof(node.address))
        return err_set(err, ERR_USAGE, "'%.80s' is not NAME=ADDRESS, or is too long", text);
    snprintf(node.name, sizeof(node.name), "%.*s", (int)(address - text), text);
    snprintf(node.address, sizeof(node.address), "%s", address + 1);
    const struct deployment_node *known = init_node_find(plan, node.name);
    if (known && strcmp(known->address, node.address) == 0)
        return 0;
    if (known)
        return err_set(err, ERR_USAGE,
                       "%s has the address %s; give another machine a new name, or if this one has "
                       "moved, edit " PLAN_FILE ", run init, install its folder, and run: "
                       "raftkv-ctl member add %s ADDRESS",
                       known->name, known->address, known->name);
    if (addition == ADD_NOTHING)
        return err_set(err, ERR_USAGE, "the cluster %s exists, and has no node %s; use --add",
                       plan->name, node.name);
    if (plan->node_count == DEPLOYMENT_NODES_MAX)
        return err_set(err, ERR_USAGE, "a cluster has at most %d nodes", DEPLOYMENT_NODES_MAX);
    plan->nodes[plan->node_count++] = node;
    return 0;
}

static int set_variable(struct deployment *plan, const char *prefix, const char *text,
                        struct err *err)
{
    char variable[DEPLOYMENT_TEXT_BYTES];
    if (snprintf(variable, sizeof(variable), "%s%s", prefix, text) >= (int)sizeof(variable))
        return err_set(err, ERR_USAGE, "a variable of the archiver is too long");
    size_t i = 0;
    while (i < plan->variable_count &&
           strncmp(plan->variables[i], variable, strcspn(variable, "=") + 1) != 0)
        i++;
    if (i == DEPLOYMENT_VARIABLES_MAX)
        return err_set(err, ERR_USAGE, "the archiver has too many variables");
    plan->variable_count += i == plan->variable_count;
    memcpy(plan->variables[i], variable, sizeof(variable));
    return 0;
}

static int take_arguments(struct deployment *plan, bool is_new, int argc, const char *const *argv,
                          struct err *err)
{
    int code = 0;
    for (int i = 1; code == 0 && i < argc; i++)
        code = add_node(plan, argv[i], is_new ? ADD_FOUNDER : ADD_NOTHING, err);
    if (code == 0 && is_new && (argc == 1 || finish || new_authority || revoked.count > 0))
        code = err_set(err, ERR_USAGE,
                       "a new cluster needs its nodes as NAME=ADDRESS, and no other step");
    for (size_t i = 0; code == 0 && i < added.count; i++)
        code = add_node(plan, added.values[i], ADD_JOINER, err);
    if (code == 0 && archive)
        code = set_variable(plan, INIT_ARCHIVE "=", archive, err);
    for (size_t i = 0; code == 0 && i < variables.count; i++)
        code = set_variable(plan, "", variables.values[i], err);
    if (code == 0 && credentials && !init_variable(plan, INIT_ARCHIVE))
        code = err_set(err, ERR_USAGE, "--archive-credentials needs --archive");
    if (code == 0 && credentials && access(credentials, R_OK) != 0)
        code = err_errno(err, ERR_USAGE, errno, "cannot read %s", credentials);
    return code ? code : init_plan_check(plan, err);
}

static bool has_formed(const struct deployment *plan)
{
    for (size_t i = 0; i < plan->node_count; i++)
        if (plan->nodes[i].founder)
            return false;
    return true;
}

static bool was_revoked(const struct deployment *plan, const char *name)
{
    for (const char *at = plan->revoked; at && *at; at += strspn(at, " ")) {
        const size_t len = strcspn(at, ": ");
        if (len == strlen(name) && strncmp(at, name, len) == 0)
            return true;
        at += strcspn(at, " ");
    }
    return false;
}

static int check_revocations(struct init *in, struct err *err)
{
    size_t count = 0;
    int code = 0;
    for (size_t i = 0; i < revoked.count; i++) {
        const bool exists = init_node_find(&in->plan, revoked.values[i]) != nullptr;
        if (!exists && !was_revoked(&in->plan, revoked.values[i]))
            return err_set(err, ERR_NOT_FOUND, "the cluster has had no node '%.80s'",
                           revoked.values[i]);
        count += exists;
    }
    if (count >= in->plan.node_count)
        return err_set(err, ERR_USAGE, "at least one node must remain");
    for (size_t i = 0; code == 0 && i < revoked.count; i++)
        if (init_node_find(&in->plan, revoked.values[i]))
            code = init_check_removed(in, revoked.values[i], err);
    return code;
}

static int revoke_node(struct init *in, const char *name, struct err *err)
{
    struct deployment *plan = &in->plan;
    struct deployment_node *n = init_node_find(plan, name);
    char path[PATH_MAX];
    struct buf names;
    size_t found;
    int code = certs_revoke(init_authority_path(in, INIT_OLDEST, "", "", path), name, &found, err);
    code =
        code ? code
             : certs_revoke(init_authority_path(in, INIT_NEWEST, "", "", path), name, &found, err);
    if (code != 0 || !n)
        return code;
    buf_init(&names, (size_t)2 * DEPLOYMENT_FILE_BYTES);
    buf_printf(&names, "%s%s%s:%016" PRIx64, plan->revoked ? plan->revoked : "",
               plan->revoked ? " " : "", name, random_id());
    mem_free(plan->revoked);
    plan->revoked = (char *)buf_take(&names, &found);
    mem_free(n->options);
    memmove(n, n + 1, (size_t)(plan->nodes + --plan->node_count - n) * sizeof(*n));
    return init_delete_folder(in, name, err);
}

static int advance_authority(struct init *in, struct err *err)
{
    const uint64_t step = in->plan.authority_step % INIT_AUTHORITY_STEPS;
    if (!has_formed(&in->plan))
        return err_set(err, ERR_USAGE,
                       "--new-authority needs a cluster that --finish has completed");
    int code = init_check_authority_step(in, err);
    if (code == 0 && step == 0)
        code = confirm_quietly(err, "this begins a replacement of the authority", false);
    if (code == 0 && step == 1)
        code = confirm(err,
                       "clients that lack the present %s/ca.crt, including the archiver and "
                       "Prometheus, can no longer connect once these folders are installed",
                       in->shown);
    in->plan.authority_step += code == 0;
    return code;
}

/* ---- the command ---- */

static void print_result(const struct init *in, const char *context_note)
{
    static const char *const authority_notes[INIT_AUTHORITY_STEPS] = {
        "The old authority ends with this installation. Then give ca.crt to the clients again.",
        "Step 1 of 3. Give ca.crt to all clients too, and then repeat --new-authority.",
        "Step 2 of 3. Then repeat --new-authority."};
    const bool json = in->ctl->output == OUTPUT_JSON;
    struct json_writer *w = JSON_TO(stdout);
    if (json)
        json_begin(w, "changed", JSON_OPEN_ARRAY);
    else
        fputs(in->changed.len > 0 ? "Copy these folders to their machines, and run install in each:"
                                  : "No folder has changed.",
              stdout);
    for (size_t at = 0; at < in->changed.len;) {
        const char *name = (const char *)in->changed.data + at;
        /* The installers of the archiver and of Prometheus need the tokens of --finish. */
        const bool is_service =
            strcmp(name, INIT_ARCHIVER) == 0 || strcmp(name, INIT_PROMETHEUS) == 0;
        if (json)
            json_write(w, name);
        else if (!is_service || has_formed(&in->plan))
            printf("\n  %s/%s", in->shown, name);
        at += strlen(name) + 1;
    }
    json_finish(w);
    putchar('\n');
    if (json)
        return;
    if (!has_formed(&in->plan))
        printf("When the nodes run, continue with --finish. Keep %s secret, and off the nodes.\n",
               in->shown);
    for (size_t i = 0; i < added.count; i++) {
        char url[LIMIT_URL_BYTES + 1];
        for (const struct deployment_node *n = in->plan.nodes;
             n < in->plan.nodes + in->plan.node_count; n++)
            if (strncmp(added.values[i], n->name, strlen(n->name)) == 0 &&
                added.values[i][strlen(n->name)] == '=')
                printf("Then run: raftkv-ctl member add %s %s\n", n->name, init_node_url(n, url));
    }
    if (revoked.count > 0)
        puts("A member refuses the revoked certificates only once it has installed its folder.");
    if (new_authority)
        puts(authority_notes[in->plan.authority_step % INIT_AUTHORITY_STEPS]);
    if (finish)
        printf("Authentication is enabled. %s %s.\n", context_note, in->plan.name);
}

static int provide_context(const struct init *in, bool *is_current, struct err *err)
{
    char ca[PATH_MAX];
    char token[PATH_MAX];
    struct buf endpoints;
    const int code = context_provide(in->plan.name, init_endpoints(&in->plan, 0, &endpoints),
                                     init_path(in, ca, "ca.crt"),
                                     init_path(in, token, "admin.token"), finish, is_current, err);
    buf_release(&endpoints);
    return code;
}

static int change(struct init *in, int argc, const char *const *argv, bool *is_current,
                  struct err *err)
{
    bool is_new = false;
    int code = open_directory(in, argc > 1, err);
    code = code ? code : load_plan(in, &is_new, err);
    if (code == 0)
        init_begin(in);
    code = code ? code : take_arguments(&in->plan, is_new, argc, argv, err);
    code = code ? code : check_revocations(in, err);
    for (size_t i = 0; code == 0 && i < revoked.count; i++)
        code = revoke_node(in, revoked.values[i], err);
    if (code == 0 && new_authority && in->plan.authority_step == in->first_step)
        code = advance_authority(in, err);
    if (code == 0 && finish)
        code = init_secure(in, wait_ms, err);
    for (size_t i = 0; code == 0 && finish && i < in->plan.node_count; i++)
        in->plan.nodes[i].founder = false;
    code = code ? code : save_plan(in, err);
    if (code == 0 && credentials)
        code = init_copy(in, credentials, INIT_ARCHIVER, "credentials", err);
    code = code ? code : init_write_folders(in, renew, err);
    if (code != 0 && is_new)
        rmdir(in->dir); /* it stays unless it is empty */
    return code || !has_formed(&in->plan) ? code : provide_context(in, is_current, err);
}

static int run(struct ctl *c, int argc, const char *const *argv)
{
    static struct init in;
    struct err err;
    bool is_current = false;
    if (finish + new_authority + (added.count + revoked.count > 0 || renew) > 1)
        return command_usage(c->command, "--finish and --new-authority are steps of their own");
    in.ctl = c;
    in.shown = argv[0];
    buf_init(&in.changed, DEPLOYMENT_FILE_BYTES);
    int code = change(&in, argc, argv, &is_current, &err);
    if (code == 0)
        print_result(&in, is_current ? "Commands now go to the context"
                                     : "Give commands the option --context");
    if (code == 0 && fflush(stdout) == 0 && !ferror(stdout))
        code = init_end(&in, &err);
    deployment_release(&in.plan);
    buf_release(&in.changed);
    return code == 0 ? EXIT_DONE : ctl_failed(c, code, &err, nullptr);
}

const struct ctl_command init_command = {
    .command = {.name = "init",
                .usage = "[options] DIR [NAME=ADDRESS...]",
                .summary = "write all files of a secured production cluster",
                .footer = "Each form can be repeated; see raftkv-production(7).\n\n"
                          "  raftkv-ctl init prod n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3 --archive "
                          "s3://backups/prod\n"
                          "  raftkv-ctl init prod --finish\n",
                .options = options,
                .option_count = sizeof(options) / sizeof(options[0]),
                .operands_min = 1,
                .operands_max = 1 + DEPLOYMENT_NODES_MAX},
    .run = run,
    .offline = true,
};
