/* The mirror command, which manages a standby cluster; see raftkv-sites(7). */
#include "cmd/raftkv-ctl/mirror/mirror.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/version_jump.h"

enum { WAIT_MAX_MS = 7 * 24 * 60 * 60 * 1000, PROMOTION_BYTES = 64 };

struct mirror_options mirror_options = {
    .to_login = {.lead = "to-", .variable = "RAFTKV_TO_PASSWORD", .prompt = "Target's password of"},
    .wait_ms = MIRROR_WAIT_FOREVER,
};

static const struct opt options[] = {
    {
        .name = "to",
        .type = OPT_STRING,
        .value = &mirror_options.to,
        .argument = "URL,URL",
        .help = "with start: endpoints of the empty cluster that becomes the standby",
    },
    {
        .name = "wait",
        .type = OPT_DURATION,
        .value = &mirror_options.wait_ms,
        .argument = "DUR",
        .help = "with start: how long to wait for the copy; 0s does not wait",
        .max = WAIT_MAX_MS,
        .fallback = "no limit",
    },
    {
        .name = "source-urls",
        .type = OPT_STRING,
        .value = &mirror_options.source_urls,
        .argument = "URL,URL",
        .help = "with start: fixed addresses at which the standby reaches the primary",
    },
    {
        .name = "standby-urls",
        .type = OPT_STRING,
        .value = &mirror_options.standby_urls,
        .argument = "URL,URL",
        .help = "with start: fixed addresses at which the primary reaches the standby",
    },
    {
        .name = "to-token-file",
        .type = OPT_STRING,
        .value = &mirror_options.to_token_file,
        .argument = "FILE",
        .help = "with start: authenticate to the standby with the token in this file",
    },
    {
        .name = "to-user",
        .type = OPT_STRING,
        .value = &mirror_options.to_login.user,
        .argument = "NAME",
        .help = "with start: authenticate to the standby as this user",
    },
    {
        .name = "to-password-file",
        .type = OPT_STRING,
        .value = &mirror_options.to_login.password_file,
        .argument = "FILE",
        .help = "that user's password (default: RAFTKV_TO_PASSWORD, or a prompt)",
    },
    {
        .name = "above-version",
        .type = OPT_UINT,
        .value = &mirror_options.above_version,
        .argument = "N",
        .help = "with promote: a version that the former primary cannot have passed",
        .max = JUMP_VERSION_MAX - 1,
        .fallback = "by the clock",
    },
    {
        .name = "batches",
        .type = OPT_FLAG,
        .value = &mirror_options.batches,
        .help = "with lost: print each version as one line of input for batch",
    },
};

/* Requests a change, and prints the response if JSON is wanted. */
static int change(struct ctl *c, const struct site *site, enum client_change how, const char *path,
                  struct slice body, struct api_mirror *after, struct err *err)
{
    int code = client_change(site->client, how, path, body, &c->reply, err);
    code = mirror_decode(code, &c->reply, after, err);
    if (code == 0 && c->output == OUTPUT_JSON)
        ctl_print_body(c);
    if (code == 0 || c->reply.outcome != OUTCOME_UNKNOWN)
        return code;
    return err_reword(err, code, err, "%s; see raftkv-ctl mirror status before you repeat it",
                      err->text);
}

/* ---- switch and stop ---- */

static int switch_roles(struct ctl *c, struct sites *s, struct err *err)
{
    struct site *source;
    struct api_mirror after;
    char id[HEX128_BYTES];
    int code = sites_choose(s, ROLE(SOURCE) | ROLE(SEALED), "a primary", &source, err);
    code = code ? code
                : change(c, source, CLIENT_POST, "/mirror/switch", slice_str("{}"), &after, err);
    if (code == 0 && c->output == OUTPUT_TEXT)
        printf("cluster %s at %s is now the primary, and cluster %s is its standby\n",
               hex128(after.side.partner, id), after.urls, source->id);
    return code;
}

static int confirm_stop(const struct site *source, struct err *err)
{
    if (source->mirror.side.role == MIRROR_PROMOTED)
        return confirm(err, "cluster %s will never tell the former primary of its promotion",
                       source->id);
    return confirm(err,
                   "the mirror of cluster %s cannot be resumed; a new standby needs a full copy "
                   "into an empty cluster",
                   source->id);
}

static int stop(struct ctl *c, struct sites *s, struct err *err)
{
    struct site *source;
    struct api_mirror after;
    char id[HEX128_BYTES];
    int code =
        sites_choose(s, ROLE(SOURCE) | ROLE(SEALED) | ROLE(PROMOTED), "a primary", &source, err);
    code = code ? code : confirm_stop(source, err);
    code = code ? code
                : change(c, source, CLIENT_DELETE, "/mirror", slice_of(nullptr, 0), &after, err);
    if (code != 0)
        return code;
    hex128(source->mirror.side.partner, id);
    if (c->output == OUTPUT_TEXT)
        printf("cluster %s no longer has a partner\n", source->id);
    fflush(stdout);
    if (source->mirror.side.role == MIRROR_PROMOTED)
        ctl_note("mirror stop: cluster %s has not learned of the promotion, and may take writes if "
                 "it returns; do not start its nodes with their data",
                 id);
    return 0;
}

/* ---- promote ---- */

/* The standby makes the same check, but it may be cut off from a source that this machine reaches. */
static int check_source_is_gone(const struct sites *s, const struct site *standby, struct err *err)
{
    for (const struct site *site = s->list; site < s->list + s->count; site++)
        if (site->has_leader && mirror_owns(site->mirror.side.role) &&
            mirror_bound(standby->mirror.cluster, &standby->mirror.side, site->mirror.cluster,
                         &site->mirror.side))
            return err_set(
                err, ERR_CONFLICT,
                "the primary still answers at %.200s; use raftkv-ctl mirror switch, which "
                "loses nothing, or stop the primary's nodes first",
                (const char *)site->endpoints.data);
    return 0;
}

static int confirm_promotion(const struct site *standby, struct err *err)
{
    const struct api_mirror *m = &standby->mirror;
    char lag[MIRROR_SPAN_BYTES];
    fprintf(stderr,
            "The standby %s has all writes up to version %" PRIu64 ".\n"
            "Its lag is %s. Any later writes of the primary are lost to it,\n"
            "although they may have been acknowledged. Locks that they granted can be\n"
            "granted again. The primary takes writes until it learns of the promotion.\n",
            standby->id, m->side.version, mirror_lag(m, lag));
    return confirm_always(err, "the standby becomes the primary, and the mirror ends");
}

static void print_promoted(const struct site *site, const struct api_mirror *m)
{
    printf("cluster %s is now the primary, with the writes up to version %" PRIu64 "\n", site->id,
           m->side.parted);
}

/* Returns whether an earlier run, which may have been interrupted, has done all that this one asks for. */
static bool report_earlier_promotion(const struct ctl *c, struct sites *s)
{
    struct site *site;
    struct err ignored;
    if (sites_choose(s, ROLE(PROMOTED) | ROLE(STANDBY), "promoted", &site, &ignored) != 0 ||
        site->mirror.side.role != MIRROR_PROMOTED ||
        site->mirror.side.version <= mirror_options.above_version)
        return false;
    if (c->output == OUTPUT_JSON)
        mirror_print_json(&site->mirror);
    else
        print_promoted(site, &site->mirror);
    return true;
}

static void warn_of_lead(kv_version version)
{
    const kv_version minute = UINT64_C(60000) * JUMP_VERSIONS_PER_MS,
                     clock = version_jump_clock(clock_wall_ms(), version);
    if (version > clock + minute)
        ctl_note("mirror promote: the versions are ahead of the version clock for the next %" PRIu64
                 " minutes; until then, give any recovery an --above-version well above %" PRIu64,
                 (version - clock) / minute + 1, version);
}

static int promote(struct ctl *c, struct sites *s, struct err *err)
{
    struct site *standby;
    struct api_mirror after;
    if (report_earlier_promotion(c, s))
        return 0;
    int code = sites_choose(s, ROLE(STANDBY), "a standby with a complete copy", &standby, err);
    if (code != 0)
        return code;
    if (!standby->has_leader)
        return err_set(err, ERR_NO_LEADER, "the standby has no leader (%.200s)",
                       (const char *)standby->endpoints.data);
    code = check_source_is_gone(s, standby, err);
    code = code ? code : confirm_promotion(standby, err);
    struct buf body;
    buf_init(&body, PROMOTION_BYTES);
    api_mirror_promotion_encode(mirror_options.above_version, &body);
    code = code ? code
                : change(c, standby, CLIENT_POST, "/mirror/promote", slice_of(body.data, body.len),
                         &after, err);
    buf_release(&body);
    if (code == 0)
        warn_of_lead(after.side.version);
    if (code == 0 && c->output == OUTPUT_TEXT)
        print_promoted(standby, &after);
    return code;
}

/* ---- the command ---- */

static const struct verb {
    const char *name;
    int (*run)(struct ctl *c, struct sites *s, struct err *err);
} verbs[] = {{"start", mirror_start},  {"status", mirror_status},
             {"switch", switch_roles}, {"promote", promote},
             {"stop", stop},           {"lost", mirror_lost}};

static const char *flaw_of(const struct verb *verb)
{
    const struct mirror_options *o = &mirror_options;
    const struct auth_login *login = &o->to_login;
    if (verb->run != mirror_start &&
        (o->to || o->source_urls || o->standby_urls || o->to_token_file || login->user ||
         login->password_file || o->wait_ms != MIRROR_WAIT_FOREVER))
        return "--to, --wait and the options for addresses and credentials can be used only with "
               "start";
    if (verb->run == mirror_start && !o->to)
        return "start needs --to, with the endpoints of an empty cluster";
    if (o->to_token_file && login->user)
        return "give either --to-token-file, or --to-user and its password";
    if (login->password_file && !login->user)
        return "--to-password-file needs --to-user";
    if (o->above_version > 0 && verb->run != promote)
        return "--above-version can be used only with promote";
    return o->batches && verb->run != mirror_lost ? "--batches can be used only with lost"
                                                  : nullptr;
}

static int run_verb(struct ctl *c, const struct verb *verb)
{
    const char *flaw = flaw_of(verb);
    struct err err;
    if (flaw)
        return command_usage(c->command, "%s", flaw);
    struct sites *sites = mem_zalloc(sizeof(*sites));
    int code = sites_find(c, sites, &err);
    code = code ? code : verb->run(c, sites, &err);
    int status = code == 0 ? EXIT_DONE : ctl_failed(c, code, &err, verb->name);
    sites_release(sites);
    mem_free(sites);
    return status;
}

static int run_mirror(struct ctl *c, int, const char *const *argv)
{
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++)
        if (strcmp(argv[0], verbs[i].name) == 0)
            return run_verb(c, &verbs[i]);
    return command_usage(
        c->command, "unknown subcommand '%.64s'; use start, status, switch, promote, stop or lost",
        argv[0]);
}

const struct ctl_command mirror_command = {
    .command =
        {
            .name = "mirror",
            .usage = "[options] start | status | switch | promote | stop | lost",
            .summary = "keep a standby cluster at another site, and change over to it",
            .footer = "The endpoints may include both clusters. switch exchanges their roles and "
                      "loses nothing.\n"
                      "promote is for a primary that is gone, and may lose writes, which lost "
                      "prints once that cluster\n"
                      "is back. raftkv-sites(7) has the procedures.\n\n"
                      "promote and stop end the mirror, which" CONFIRM_HELP "\n"
                      "  raftkv-ctl --endpoints a1,a2,a3 mirror start --to b1,b2,b3\n",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_mirror,
    .need = NEEDS_ONE_READY,
};
