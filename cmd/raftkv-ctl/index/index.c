/* The index command, which manages secondary indexes. Lookups are in scan.c. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/clock.h"
#include "lib/client/indexes.h"

enum { WAIT_MAX_MS = 24 * 60 * 60 * 1000 };
#define WAIT_NOT_GIVEN UINT64_MAX

static const char *const types[] = {[INDEX_STRING] = "string", [INDEX_NUMBER] = "number", nullptr};

static const char *prefix, *path;
static bool all_keys;
static int type = -1;
static uint64_t wait_ms = WAIT_NOT_GIVEN;

static const struct opt options[] = {
    {
        .name = "prefix",
        .type = OPT_STRING,
        .value = &prefix,
        .argument = "PREFIX",
        .help = "with create: index the keys that begin with PREFIX",
    },
    {
        .name = "all",
        .type = OPT_FLAG,
        .value = &all_keys,
        .help = "with create: index all keys instead of a prefix",
    },
    {
        .name = "path",
        .type = OPT_STRING,
        .value = &path,
        .argument = "POINTER",
        .help = "with create: where the field is in a value, such as /address/city",
    },
    {
        .name = "type",
        .type = OPT_WORD,
        .value = &type,
        .help = "with create: the type of the field",
        .words = types,
        .fallback = "string",
    },
    {
        .name = "wait",
        .type = OPT_DURATION,
        .value = &wait_ms,
        .argument = "DUR",
        .help = "with create: how long to wait until it is ready; 0s does not wait",
        .max = WAIT_MAX_MS,
        .fallback = "no limit",
    },
};

static struct index_definition definition_of(const struct reply_index *index)
{
    return (struct index_definition){slice_str(index->name),
                                     slice_of(index->prefix.data, index->prefix.len),
                                     slice_of(index->path.data, index->path.len), index->type};
}

/* ---- warnings ---- */

enum sample { SAMPLE_FAILED, SAMPLE_EMPTY, SAMPLE_FOUND };

static enum sample sample_keys(struct ctl *c, struct client_scan scan)
{
    struct api_page page;
    scan.limit = 1;
    scan.keys_only = true;
    if (client_scan(c->client, &scan, &c->reply, &page, nullptr) != 0)
        return SAMPLE_FAILED;
    bool empty = page.count == 0 && !page.next;
    api_page_release(&page);
    return empty ? SAMPLE_EMPTY : SAMPLE_FOUND;
}

/* Says why lookups may find less than the user expects. A read that fails only costs a warning. */
static void warn_about(struct ctl *c, const struct reply_index *index)
{
    const struct index_definition d = definition_of(index);
    char shown[SHOWN_KEY_BYTES];
    fflush(stdout);
    if (index->state == INDEX_READY &&
        sample_keys(c, (struct client_scan){.index = index->name}) == SAMPLE_EMPTY &&
        sample_keys(c, (struct client_scan){.prefix = d.prefix}) == SAMPLE_FOUND)
        ctl_note("index %s: it covers keys, but none of their values is JSON with a %s at %s; "
                 "check --path and --type",
                 index->name, types[d.type], shown_bytes(d.path, shown));
}

/* ---- create ---- */

struct progress {
    bool terminal, on_screen;
    bool counted;
    uint64_t keys; /* under the prefix; 0 if that is not known */
};

static void progress_show(struct ctl *c, struct progress *p, const struct reply_index *index)
{
    const struct client_range range = {.prefix = definition_of(index).prefix};
    if (!p->terminal)
        return;
    fprintf(stderr, "\r\033[Kbuilding %s: %" PRIu64, index->name, index->done);
    if (p->keys > index->done)
        fprintf(stderr, " of about %" PRIu64, p->keys);
    fputs(" keys", stderr);
    p->on_screen = true;
    if (!p->counted && client_count(c->client, &range, 0, &c->reply, nullptr) == 0)
        p->keys = c->reply.count;
    p->counted = true;
}

static void progress_clear(struct progress *p)
{
    if (p->on_screen)
        fputs("\r\033[K", stderr);
    p->on_screen = false;
}

static bool is_wanted(const struct reply_index *index, const struct index_definition *wanted)
{
    const struct index_definition d = definition_of(index);
    return index->state != INDEX_DROPPING && d.type == wanted->type &&
           slice_compare(d.prefix, wanted->prefix) == 0 && slice_compare(d.path, wanted->path) == 0;
}

/* Returns ERR_NOT_FOUND if the index has been dropped, and ERR_AGAIN if the node only lags. A node
 * that lags may not know the index yet, so only a linearizable read shows that it has been
 * dropped. */
static int confirm_dropped(struct ctl *c, const char *name, const struct index_definition *wanted,
                           struct err *err)
{
    const struct client_options how = {.endpoints = c->endpoints,
                                       .timeout_ms = (uint32_t)c->timeout_ms,
                                       .consistency = "linearizable"};
    struct reply_indexes found = {};
    struct client *client = nullptr;
    int code = client_new(&how, &client, err);
    code = code ? code : client_indexes(client, name, &c->reply, &found, err);
    if (code == 0 && is_wanted(found.list, wanted))
        code = err_set(err, ERR_AGAIN, "the node lags behind");
    else if (code == 0 || code == ERR_NOT_FOUND)
        code = err_set(err, ERR_NOT_FOUND, "the index was dropped before it was ready");
    c->reply.endpoint = nullptr;
    reply_indexes_release(&found);
    client_free(client);
    return code;
}

/* Reads the index that existed at `version`. Returns ERR_AGAIN if the node has not come that far,
 * which a stale read allows. */
static int poll_index(struct ctl *c, const char *name, const struct index_definition *wanted,
                      uint64_t version, struct reply_indexes *found, struct err *err)
{
    int code = client_indexes(c->client, name, &c->reply, found, err);
    if (code != 0 && code != ERR_NOT_FOUND)
        return code;
    bool lags = c->reply.has_index && c->reply.index < version;
    if (code == 0 && !lags && is_wanted(found->list, wanted))
        return 0;
    reply_indexes_release(found);
    return lags ? err_set(err, ERR_AGAIN, "%s lags behind", c->reply.endpoint)
                : confirm_dropped(c, name, wanted, err);
}

/* The cluster builds the index by itself, so the wait outlasts elections and outages. After a success
 * the caller releases `found`, whose JSON is the last reply. */
static int await_ready(struct ctl *c, const char *name, const struct index_definition *wanted,
                       struct reply_indexes *found, struct err *err)
{
    const uint64_t version = c->reply.version;
    const uint64_t deadline_us =
        wait_ms == WAIT_NOT_GIVEN ? UINT64_MAX : clock_now_us() + wait_ms * 1000;
    struct progress progress = {.terminal = isatty(STDERR_FILENO)};
    bool told = false;
    do {
        int code = poll_index(c, name, wanted, version, found, err);
        if (code == 0 && found->list->state == INDEX_BUILDING) {
            progress_show(c, &progress, found->list);
            reply_indexes_release(found);
            told = false;
            continue;
        }
        progress_clear(&progress);
        if (code == 0 || code == ERR_NOT_FOUND || client_denied(code))
            return code;
        if (!told && code != ERR_AGAIN)
            ctl_note("index %s: cannot read the progress, still trying: %s", name, err->text);
        told |= code != ERR_AGAIN;
    } while (poll_wait(deadline_us));
    progress_clear(&progress);
    c->reply.outcome = OUTCOME_UNKNOWN;
    return err_set(err, ERR_UNKNOWN,
                   "the index exists, but was not ready in time; the cluster continues to build "
                   "it, see raftkv-ctl index show %s",
                   name);
}

static int create(struct ctl *c, const char *name, struct err *err)
{
    const struct index_definition wanted = {slice_str(name), slice_str(all_keys ? "" : prefix),
                                            slice_str(path),
                                            type < 0 ? INDEX_STRING : (enum index_type)type};
    struct reply_indexes found = {};
    bool created;
    int code = client_index_create(c->client, &wanted, &c->reply, &created, err);
    if (code == 0 && wait_ms > 0)
        code = await_ready(c, name, &wanted, &found, err);
    if (code != 0)
        return code;
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%s%s\n", created ? "created" : "exists already", wait_ms > 0 ? ", ready" : "");
    if (found.count > 0)
        warn_about(c, found.list);
    reply_indexes_release(&found);
    return 0;
}

/* Returns why the options of create are incomplete, or NULL. */
static const char *create_flaw(void)
{
    if (!path || (!prefix && !all_keys))
        return "create needs --prefix PREFIX and --path POINTER";
    if (prefix && all_keys)
        return "--prefix and --all cannot be combined";
    /* An empty prefix usually comes from a variable that is not set. */
    return prefix && !prefix[0] ? "the prefix is empty; to index every key, use --all" : nullptr;
}

/* ---- the other subcommands ---- */

static int drop(struct ctl *c, const char *name, struct err *err)
{
    int code = client_index_drop(c->client, name, &c->reply, err);
    if (code == 0 && c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (code == 0)
        printf("dropped\n");
    return code;
}

static void print_table(const struct reply_indexes *all)
{
    static const char *const heads[] = {"NAME", "STATE", "TYPE", "TRUNCATED", "PREFIX", "PATH"};
    enum { COLUMNS = sizeof(heads) / sizeof(heads[0]) };
    struct table *t = table_new(COLUMNS);
    char shown[SHOWN_KEY_BYTES];
    for (size_t i = 0; i < COLUMNS; i++)
        table_cell(t, "%s", heads[i]);
    for (size_t i = 0; i < all->count; i++) {
        const struct reply_index *index = &all->list[i];
        const struct index_definition d = definition_of(index);
        table_cell(t, "%s", index->name);
        table_cell(t, "%s", index_state_names[index->state]);
        table_cell(t, "%s", types[d.type]);
        table_cell(t, "%" PRIu64, index->truncated);
        table_cell(t, "%s", shown_bytes(d.prefix, shown));
        table_cell(t, "%s", shown_bytes(d.path, shown));
    }
    table_print(t);
}

static void print_index(const struct reply_index *index)
{
    const struct index_definition d = definition_of(index);
    printf("name       %s\nid         %" PRIu64 "\nprefix     ", index->name, index->id);
    print_escaped(d.prefix);
    printf("\npath       ");
    print_escaped(d.path);
    printf("\ntype       %s\nstate      %s", types[d.type], index_state_names[index->state]);
    if (index->state != INDEX_READY)
        printf(", %" PRIu64 " %s", index->done,
               index->state == INDEX_BUILDING ? "keys done" : "entries removed");
    printf("\ntruncated  %" PRIu64 "\n", index->truncated);
}

/* Shows one index or, if `name` is NULL, all of them. */
static int show(struct ctl *c, const char *name, struct err *err)
{
    struct reply_indexes found;
    int code = client_indexes(c->client, name, &c->reply, &found, err);
    if (code != 0)
        return code;
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (name)
        print_index(found.list);
    else
        print_table(&found);
    if (name)
        warn_about(c, found.list);
    reply_indexes_release(&found);
    return 0;
}

static const struct verb {
    const char *name;
    bool named; /* it takes the name of an index */
    int (*run)(struct ctl *c, const char *name, struct err *err);
} verbs[] = {
    {"create", true, create}, {"list", false, show}, {"show", true, show}, {"drop", true, drop}};

static int run_verb(struct ctl *c, const struct verb *verb, int argc, const char *const *argv)
{
    const char *flaw = verb->run == create ? create_flaw() : nullptr;
    char shown[SHOWN_KEY_BYTES];
    struct err err, about;
    if (verb->named && argc == 1)
        return command_usage(c->command, "too few arguments; usage: %s NAME", verb->name);
    if (!verb->named && argc > 1)
        return command_usage(c->command, "unexpected argument %s; usage: %s",
                             shown_key(argv[1], shown), verb->name);
    if (verb->run != create &&
        (prefix || all_keys || path || type >= 0 || wait_ms != WAIT_NOT_GIVEN))
        flaw = "--prefix, --all, --path, --type and --wait can be used only with create";
    if (flaw)
        return command_usage(c->command, "%s", flaw);
    int code = verb->run(c, verb->named ? argv[1] : nullptr, &err);
    if (code == 0)
        return EXIT_DONE;
    if (verb->named)
        err_set(&about, 0, "%s %s", verb->name, shown_key(argv[1], shown));
    if (code == ERR_INDEX_EXISTS) /* it must not have the exit status of an outage */
        code = ERR_PRECONDITION_FAILED;
    return ctl_failed(c, code, &err, verb->named ? about.text : verb->name);
}

static int run_index(struct ctl *c, int argc, const char *const *argv)
{
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++)
        if (strcmp(argv[0], verbs[i].name) == 0)
            return run_verb(c, &verbs[i], argc, argv);
    return command_usage(c->command, "unknown subcommand '%.64s'; use create, list, show or drop",
                         argv[0]);
}

const struct ctl_command index_command = {
    .command =
        {
            .name = "index",
            .usage = "[options] create NAME | list | show INDEX | drop INDEX",
            .summary = "manage secondary indexes, which find keys by a field of their values",
            .footer = "The values must be JSON; raftkv-index(7) has the rules.\n\n"
                      "  raftkv-ctl index create by-email --prefix users/ --path /email\n"
                      "  raftkv-ctl find by-email ann@example.com\n",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_min = 1,
            .operands_max = 2,
        },
    .run = run_index,
};
