/* The import-etcd command, which copies the keys and leases of a running etcd; see import.h. */
#include "cmd/raftkv-ctl/import/import.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/prng.h"
#include "lib/client/auth_options.h"
#include "lib/client/tls_options.h"
#include "lib/kv/version_jump.h"
#include "lib/net/grpc/grpc_channel.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/tls/tls.h"
#include "lib/net/url.h"

/* The version can be advanced only once, so it leaves the source room for at least this many writes. */
enum { MARGIN = 1000 * 1000 * 1000 };
/* Calls in flight. The source gets fewer, because it still serves its clients. */
enum { SOURCE_CALLS = 256, TARGET_CALLS = 1000 };

static const char *target_address;
static bool repeat, allow_open_target;
static uint64_t above_version;
static struct tls_files source_files;
static struct auth_login source_login = {.lead = "source-",
                                         .variable = "RAFTKV_SOURCE_PASSWORD",
                                         .prompt = "Password of the source's user"};

#define SOURCE_FILE(option, field, text)                                                           \
    {                                                                                              \
        .name = (option),                                                                          \
        .type = OPT_STRING,                                                                        \
        .value = &source_files.field,                                                              \
        .argument = "FILE",                                                                        \
        .help = (text),                                                                            \
    }

static const struct opt options[] = {
    {
        .name = "to",
        .type = OPT_STRING,
        .value = &target_address,
        .argument = "ADDRESS",
        .help = "etcd port of one member of the target (required)",
    },
    {
        .name = "repeat",
        .type = OPT_ASK,
        .value = &repeat,
        .help = "continue an earlier import from SOURCE, and copy only the differences",
    },
    {
        .name = "above-version",
        .type = OPT_UINT,
        .value = &above_version,
        .argument = "N",
        .help = "a version that no earlier target can have passed",
        .max = (UINT64_C(1) << 52) - 1, /* the limit of POST /advance */
        .fallback = "by the clock",
    },
    {
        .name = "allow-open-target",
        .type = OPT_ASK,
        .value = &allow_open_target,
        .help = "copy a protected SOURCE even into a target that needs no credentials",
    },
    SOURCE_FILE("source-ca", ca, "trust the authorities in this file for SOURCE"),
    SOURCE_FILE("source-cert", cert, "certificate to present to SOURCE"),
    SOURCE_FILE("source-key", key, "private key of that certificate"),
    {
        .name = "source-user",
        .type = OPT_STRING,
        .value = &source_login.user,
        .argument = "NAME",
        .help = "authenticate to SOURCE as this user",
    },
    {
        .name = "source-password-file",
        .type = OPT_STRING,
        .value = &source_login.password_file,
        .argument = "FILE",
        .help = "that user's password (default: RAFTKV_SOURCE_PASSWORD, or a prompt)",
    },
};

/* ---- the two clusters ---- */

static int new_client(struct import *im, struct import_side *side, const char *addresses)
{
    const struct client_options o = {.endpoints = addresses,
                                     .timeout_ms = (uint32_t)im->c->timeout_ms,
                                     .follows_progress = true,
                                     .tls = side->tls,
                                     .protocol = CLIENT_ETCD,
                                     .etcd_cluster = side->cluster,
                                     .credentials = &side->credentials};
    url_default_tls(side->tls != nullptr);
    credentials_note_endpoints(&side->credentials, addresses);
    side->timeout_ms = o.timeout_ms;
    side->window = side->window_max = side->writable ? TARGET_CALLS : SOURCE_CALLS;
    client_free(side->client);
    side->client = nullptr;
    return client_new(&o, &side->client, &im->err);
}

/* Once the cluster's id is known, the client is replaced by one that accepts no other cluster. */
static int connect_side(struct import *im, struct import_side *side, const char *addresses)
{
    int code = new_client(im, side, addresses);
    code = code ? code : client_etcd_ping(side->client, &side->cluster, &im->err);
    code = code ? code : new_client(im, side, addresses);
    return import_told(side, code, &im->err);
}

static void release_side(struct import_side *side)
{
    grpc_channel_free(side->channel);
    client_free(side->client);
}

static int connect_both(struct import *im, const char *source)
{
    char id[HEX64_BYTES];
    int code = client_read(im->c->client, "/status", &im->c->reply, &im->err);
    if (code != 0)
        return err_prefix(&im->err, "the target");
    curl_setup_tls(nullptr); /* a source without TLS files must not get those of the target */
    code = connect_side(im, &im->target, target_address);
    if (code != 0)
        return code;
    if (strncmp(im->c->reply.cluster, hex64(im->target.cluster, id), HEX64_BYTES - 1) != 0)
        return err_set(&im->err, ERR_USAGE,
                       "--to %s is not a member of the cluster at --endpoints; are the source and "
                       "the target exchanged?",
                       target_address);
    if (source_files.ca || source_files.cert)
        code =
            import_told(&im->source, tls_new(&source_files, &im->source.tls, &im->err), &im->err);
    code = code ? code : connect_side(im, &im->source, source);
    if (code == 0 && im->source.cluster == im->target.cluster)
        return err_set(&im->err, ERR_USAGE, "the source and the target are the same cluster");
    return code;
}

static int look_at_source(struct import *im, int64_t *revision, uint64_t *keys)
{
    struct etcd_range_request q = import_all_keys();
    struct etcd_range_response response = {.count = 0};
    q.count_only = true;
    int code = import_range(im, &im->source, &q, &response);
    *revision = (int64_t)im->c->reply.index;
    *keys = (uint64_t)response.count;
    return code;
}

/* ---- guards ---- */

/* The value of the mark is the source's cluster id, the revision that was last read there, and the
 * version at which the target began. import_writes.c appends a number. */
struct mark {
    uint64_t cluster, revision, begins;
};

static bool mark_parse(struct slice value, struct mark *mark)
{
    char text[IMPORT_MARK_BYTES] = "", cluster[HEX64_BYTES], revision[20], begins[20];
    memcpy(text, value.data, value.len < sizeof(text) ? value.len : 0);
    return sscanf(text, "source=%16s revision=%19s begins=%19s", cluster, revision, begins) == 3 &&
           hex64_parse(cluster, strlen(cluster), &mark->cluster) == 0 &&
           opt_parse_uint(revision, &mark->revision) == 0 &&
           opt_parse_uint(begins, &mark->begins) == 0;
}

/* Fails if the source has authentication but the target serves anybody, because users and roles are
 * not copied. Only a request without credentials and without a certificate shows whether the target
 * is open. */
static int check_protection(struct import *im)
{
    if (allow_open_target || !(source_files.cert || client_etcd_authorization(im->source.client)))
        return 0;
    const struct etcd_range_request q = {.key = slice_str(IMPORT_MARK), .count_only = true};
    const struct tls_files authorities = {.ca = tls_options_files.ca};
    struct import_side stranger = {.cluster = im->target.cluster, .tls = im->target.tls};
    struct tls *anonymous = nullptr;
    struct buf message;
    buf_init(&message, LIMIT_KEY_BYTES);
    etcd_rpc_encode(&etcd_range_request_message, &q, &message);
    int code = tls_options_files.cert ? tls_new(&authorities, &anonymous, &im->err) : 0;
    stranger.tls = anonymous ? anonymous : stranger.tls;
    code = code ? code : new_client(im, &stranger, client_endpoint(im->target.client, 0));
    bool refused = false;
    if (code == 0) {
        code = client_etcd_call(stranger.client, ETCD_RPC_RANGE, false,
                                slice_of(message.data, message.len), &im->c->reply, &im->err);
        refused = client_denied(code) || im->c->reply.shut_out;
        im->c->reply.endpoint = nullptr; /* the string is freed with this client */
    }
    release_side(&stranger);
    tls_free(anonymous);
    buf_release(&message);
    if (code != 0)
        return refused ? 0 : import_told(&im->target, code, &im->err);
    return err_set(&im->err, ERR_CONFLICT,
                   "the source has authentication, but the target serves clients without "
                   "credentials; first run 'raftkv-ctl auth enable' there, or give "
                   "--allow-open-target");
}

static int check_unused(struct import *im)
{
    struct etcd_key_value kv;
    struct import_lease *leases = nullptr;
    size_t count = 0;
    int code = import_first(im, &im->target, import_all_keys(), &kv);
    code = code ? code : import_leases_list(im, &im->target, &leases, &count);
    mem_free(leases);
    if (code == 0 && (kv.key.len > 0 || count > 0))
        return err_set(&im->err, ERR_CONFLICT,
                       "the target has keys or leases%s; an import needs a new cluster",
                       repeat ? ", and no key \"" IMPORT_MARK "\" of an import to repeat" : "");
    return code;
}

/* A repetition deletes and overwrites, so the target must hold nothing but an older copy of this
 * source. etcd derives its cluster id from its configuration, so the id alone does not prove that. */
static int check_repeatable(struct import *im, const struct mark *mark)
{
    struct etcd_range_request q = import_all_keys();
    struct etcd_key_value kv;
    char shown[SHOWN_KEY_BYTES];
    if (mark->cluster != im->source.cluster)
        return err_set(&im->err, ERR_CONFLICT,
                       "the target was imported from cluster %" PRIx64
                       ", but the source is cluster %" PRIx64,
                       mark->cluster, im->source.cluster);
    if ((uint64_t)im->revision < mark->revision)
        return err_set(&im->err, ERR_CONFLICT,
                       "the source is at revision %" PRId64 ", but the target holds its revision "
                       "%" PRIu64 "; the source has been restored or replaced",
                       im->revision, mark->revision);
    if ((uint64_t)im->revision >= mark->begins)
        return err_set(&im->err, ERR_CONFLICT,
                       "the source has passed revision %" PRIu64
                       ", at which the target begins; import into a new cluster",
                       mark->begins);
    if (above_version >= mark->begins)
        return err_set(&im->err, ERR_CONFLICT,
                       "the target begins at version %" PRIu64
                       ", which is not above --above-version; import into a new cluster",
                       mark->begins);
    q.keys_only = true;
    q.min_mod_revision = im->mark_revision + 1;
    int code = import_first(im, &im->target, q, &kv);
    if (code == 0 && kv.key.len > 0)
        return err_set(&im->err, ERR_CONFLICT,
                       "the target is in use: its key %s was written after the last import, and "
                       "--repeat would discard that",
                       shown_bytes(kv.key, shown));
    return code;
}

/* Leaves `mark` as it is if the target has none. */
static int check_target(struct import *im, struct mark *mark)
{
    struct etcd_key_value kv;
    int code = import_first(im, &im->target,
                            (struct etcd_range_request){.key = slice_str(IMPORT_MARK)}, &kv);
    if (code != 0)
        return code;
    if (kv.key.len == 0 || !mark_parse(kv.value, mark))
        return check_unused(im);
    if (!repeat)
        return err_set(&im->err, ERR_CONFLICT,
                       "the target holds an earlier import; use --repeat to bring it up to date");
    im->mark_revision = kv.mod_revision;
    return check_repeatable(im, mark);
}

/* ---- the steps ---- */

/* Advances the target's version beyond the source's revision and `above_version`. The target of an
 * earlier import may have served clients, so the source's revision is not enough. */
static int advance(struct import *im, struct mark *mark)
{
    kv_version revision = (uint64_t)im->revision, above = (revision / MARGIN + 2) * MARGIN - 1;
    int code =
        version_jump_choose(clock_wall_ms(), revision,
                            above > above_version ? above : above_version, &mark->begins, &im->err);
    if (code != 0)
        return code;
    const char *body = JSON_SHORT("version", mark->begins);
    curl_setup_tls(im->target.tls);
    const uint64_t start_us = clock_now_us();
    do
        code = client_change(im->c->client, CLIENT_POST, "/advance", slice_str(body), &im->c->reply,
                             &im->err);
    while (import_retries(im, code, start_us));
    curl_setup_tls(nullptr);
    if (code != 0)
        err_prefix(&im->err, "the target");
    return code;
}

/* Checks both clusters, and then advances the version of a new target. Nothing is written unless
 * all checks pass. */
static int prepare(struct import *im, const char *source, struct mark *mark)
{
    int code = connect_both(im, source);
    code = code ? code : look_at_source(im, &im->revision, &im->keys);
    code = code ? code : check_protection(im);
    code = code ? code : check_target(im, mark);
    code = code ? code : import_keys_check(im);
    code = code ? code : import_leases_read(im);
    /* The checks take time, in which a client may have begun to use the target. */
    code = code ? code : check_target(im, mark);
    return code || im->mark_revision != 0 ? code : advance(im, mark);
}

static int start_keeper(struct import *im)
{
    im->renewing.cluster = im->target.cluster;
    int code = new_client(im, &im->renewing, target_address);
    return code ? code : import_renewer_start(im);
}

static int copy(struct import *im, const struct mark *mark, bool *changed)
{
    int64_t revision = 0;
    uint64_t keys;
    snprintf(im->mark, sizeof(im->mark),
             "source=%016" PRIx64 " revision=%" PRId64 " begins=%" PRIu64, im->source.cluster,
             im->revision, mark->begins);
    int code = import_write_mark(im);
    code = code || im->lease_count == 0 ? code : start_keeper(im);
    code = code ? code : import_leases_copy(im);
    code = code ? code : import_keys_copy(im);
    code = code ? code : import_keys_verify(im);
    code = code ? code : import_leases_finish(im, changed);
    code = code ? code : look_at_source(im, &revision, &keys);
    *changed |= revision != im->revision || im->orphans > 0;
    return import_renewer_stop(im, code);
}

static int report(const struct import *im, bool changed)
{
    uint64_t keys = im->keys - im->orphans;
    int64_t shortest_s = INT64_MAX;
    if (im->c->output == OUTPUT_JSON)
        json_line(stdout, "keys", keys, "leases", im->lease_count, "written", im->written,
                  "deleted", im->deleted, "source_revision", im->revision, "version",
                  im->mark_revision, "source_changed", changed);
    else
        printf("verified %" PRIu64 " keys and %zu leases of revision %" PRId64 "; wrote %" PRIu64
               " keys and deleted %" PRIu64 "; the target is at version %" PRId64 "\n",
               keys, im->lease_count, im->revision, im->written, im->deleted, im->mark_revision);
    fflush(stdout);
    for (size_t i = 0; i < im->lease_count; i++)
        if (im->leases[i].ttl_s < shortest_s)
            shortest_s = im->leases[i].ttl_s;
    if (im->lease_count > 0)
        ctl_note("import-etcd: leases now run on the target, and the shortest has %" PRId64
                 " s; if clients switch later than that, --repeat first restores what has expired",
                 shortest_s);
    if (!changed)
        return EXIT_DONE;
    ctl_note("import-etcd: the source has changed during the import, so the target is not current; "
             "stop the source's writers, and run the command again with --repeat");
    return err_exit_status(ERR_PRECONDITION_FAILED);
}

static int check_usage(struct import *im, const char *source)
{
    const char *flaw = nullptr;
    if (!target_address || strchr(target_address, ','))
        flaw = "--to must name the etcd port of one member of the target";
    else if (!source_files.cert != !source_files.key)
        flaw = "--source-cert and --source-key must be given together";
    else if ((source_files.ca || source_files.cert) && strstr(source, URL_PREFIX))
        flaw = "--source-ca and --source-cert have no effect on an address with " URL_PREFIX;
    else if (source_login.password_file && !source_login.user)
        flaw = "--source-password-file needs --source-user";
    else if (im->c->fences.len > 0)
        flaw = "an import cannot have fences (--if or RAFTKV_IF)";
    return flaw ? err_set(&im->err, ERR_USAGE, "%s", flaw) : 0;
}

/* Reports a failure, and returns the exit status. A refusal by the source gets its own advice,
 * because the usual advice concerns the credentials of the target. */
static int failed(const struct import *im, int code)
{
    struct err told;
    if (!im->source.denied)
        return ctl_failed(im->c, code, &im->err, nullptr);
    err_reword(&told, code, &im->err,
               "%s; give --source-user or --source-cert for a user with etcd's role root",
               im->err.text);
    return command_failed(im->c->command, &told);
}

static int run_import(struct ctl *c, int, const char *const *argv)
{
    struct import im = {.c = c,
                        .source.name = "source",
                        .target = {.name = "target",
                                   .tls = curl_setup_tls_of(nullptr),
                                   .credentials = credentials_usual,
                                   .writable = true},
                        .writes.number = random_id(),
                        .terminal = isatty(STDERR_FILENO)};
    struct mark mark = {};
    bool changed = false;
    im.renewing = im.target;
    buf_init(&im.writes.ops, 2 * API_ETCD_BYTES);
    int code = check_usage(&im, argv[0]);
    if (code == 0 && source_login.user)
        code = auth_options_login(&source_login, &im.source.credentials, &im.err);
    code = code ? code : prepare(&im, argv[0], &mark);
    bool began = code == 0;
    code = code ? code : copy(&im, &mark, &changed);
    import_progress_end(&im);
    int status = code == 0 ? report(&im, changed) : failed(&im, code);
    if (code != 0 && began)
        ctl_note("import-etcd: the target is incomplete; --repeat continues the import");

    release_side(&im.source);
    release_side(&im.target);
    release_side(&im.renewing);
    tls_free(im.source.tls);
    mem_free(im.leases);
    buf_release(&im.writes.ops);
    return status;
}

const struct ctl_command import_etcd_command = {
    .command =
        {
            .name = "import-etcd",
            .usage = "[options] --to ADDRESS SOURCE",
            .summary = "copy the keys and leases of a running etcd into a new cluster",
            .footer = "SOURCE lists etcd's client addresses, and is only read. The target is the "
                      "cluster at\n--endpoints. The exit status is 3 if the source has changed "
                      "meanwhile.\n\n"
                      "  raftkv-ctl import-etcd --to new1:2379 old1:2379\n"
                      "  (stop etcd's writers)\n"
                      "  raftkv-ctl import-etcd --to new1:2379 --repeat old1:2379\n",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_import,
};
