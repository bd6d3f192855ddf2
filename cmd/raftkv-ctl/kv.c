/* The put, get and delete commands. Keys and values are the unmodified bytes of the arguments. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/delete_range.h"
#include "cmd/raftkv-ctl/lease/register.h"
#include "cmd/raftkv-ctl/undo/when.h"
#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/base/limits.h"
#include "lib/client/coordinate.h"
#include "lib/kv/lease/lease.h"

static const char condition_help[] = "only if the key has version N";

/* Reports a failed put or delete, and returns the exit status. `expected` is 0 for --if-absent. */
static int write_failed(const struct ctl *c, int code, struct err *err, const char *key,
                        const char *result, uint64_t expected)
{
    const struct client_reply *r = &c->reply;
    char shown[SHOWN_KEY_BYTES];
    if (code != ERR_PRECONDITION_FAILED || !r->has_version || reply_fence_failed(ctl_body(c)))
        return ctl_failed(c, code, err, shown_key(key, shown));
    if (expected == 0)
        err_set(err, code, "%s: key already exists (version %" PRIu64 ")", result, r->version);
    else if (r->version == 0)
        err_set(err, code, "%s: key does not exist, expected version %" PRIu64, result, expected);
    else
        err_set(err, code, "%s: version is %" PRIu64 ", expected %" PRIu64, result, r->version,
                expected);
    return ctl_failed(c, code, err, shown_key(key, shown));
}

/* ---- put ---- */

static const char *put_file;
static uint64_t put_version;
static bool put_absent;
static struct client_life put_life;

static const struct opt put_options[] = {
    {
        .name = "file",
        .type = OPT_STRING,
        .value = &put_file,
        .argument = "FILE",
        .help = "read the value from FILE (- for standard input)",
    },
    {
        .name = "if-version",
        .type = OPT_UINT,
        .value = &put_version,
        .argument = "N",
        .help = condition_help,
        .max = API_NUMBER_MAX,
    },
    {
        .name = "if-absent",
        .type = OPT_FLAG,
        .value = &put_absent,
        .help = "only if the key does not exist",
    },
    {
        .name = "ttl",
        .type = OPT_DURATION,
        .value = &put_life.ttl_ms,
        .argument = "DUR",
        .help = "delete the key after this long",
        .min = LEASE_TTL_MIN_MS,
        .max = LEASE_TTL_MAX_MS,
    },
    {
        .name = "lease",
        .type = OPT_UINT,
        .value = &put_life.lease,
        .argument = "LEASE",
        .help = "delete the key when this lease ends",
        .min = 1,
    },
};

static int put(struct ctl *c, const char *key, struct slice value, const char *const *command)
{
    if (command)
        return register_run(c, key, value, put_life.ttl_ms, command);
    struct err err;
    enum command_condition condition = put_version > 0 ? CONDITION_VERSION
                                       : put_absent    ? CONDITION_ABSENT
                                                       : CONDITION_NONE;
    int code =
        put_life.ttl_ms > 0 || put_life.lease > 0
            ? client_put_leased(c->client, slice_str(key), value, put_life, condition, put_version,
                                &c->reply, &err)
            : client_put(c->client, slice_str(key), value, condition, put_version, &c->reply, &err);
    if (code != 0)
        return write_failed(c, code, &err, key, "not written", put_version);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%" PRIu64 "\n", c->reply.version);
    return EXIT_DONE;
}

/* Returns whether standard input may have data that the caller has meant as the value. */
static bool input_is_redirected(void)
{
    struct stat input;
    return fstat(STDIN_FILENO, &input) == 0 && !S_ISCHR(input.st_mode);
}

/* Returns whether the input is an empty regular file. Any other input without data may be that of a
 * producer that has failed. */
static bool is_empty_file(const char *path)
{
    struct stat file;
    return (strcmp(path, "-") == 0 ? fstat(STDIN_FILENO, &file) : stat(path, &file)) == 0 &&
           S_ISREG(file.st_mode) && file.st_size == 0;
}

/* Returns the position of CMD, or 0. CMD follows the first -- after the operands of put, of which
 * there are `own`. An earlier -- only makes those operands literal. */
static int command_of_put(int own, int argc, const char *const *argv)
{
    const int plain = child_own_operands(argc, argv);
    if (argc > own && plain == own)
        return own;
    return argc > own + 1 && plain < own && strcmp(argv[own], "--") == 0 ? own + 1 : 0;
}

static int run_put(struct ctl *c, int argc, const char *const *argv)
{
    const char *file = put_file;
    const int own = put_file ? 1 : 2;
    const int position = command_of_put(own, argc, argv);
    const char *const *command = position > 0 ? argv + position : nullptr;
    argc = position > 0 ? own : argc;
    if (argc > 2 && !put_file && child_own_operands(argc, argv) == 1)
        return command_usage(c->command, "the value is missing before --; to run a command, give "
                                         "--ttl DUR KEY VALUE -- CMD");
    if (argc > 2)
        return command_usage(c->command, "unexpected argument \"%.64s\"; expected %s", argv[2],
                             c->command->usage);
    if (put_file && argc == 2)
        return command_usage(c->command, "VALUE and --file cannot be combined");
    if (put_absent && put_version > 0)
        return command_usage(c->command, "--if-absent and --if-version cannot be combined");
    put_absent |= put_version == 0 && program_option_given("if-version");
    if (put_life.ttl_ms > 0 && put_life.lease > 0)
        return command_usage(c->command, "--ttl and --lease cannot be combined");
    if (position > 0 && put_life.ttl_ms == 0)
        return command_usage(c->command, "a command after KEY and VALUE needs --ttl");
    if (position > 0 && (put_absent || put_version > 0))
        return command_usage(c->command, "a command cannot be combined with --if-absent or "
                                         "--if-version; to exclude others, use lock");
    if (argc == 1 && !file)
        return command_usage(
            c->command, "the value is missing; give VALUE, - for standard input, or --file FILE");
    if (argc == 2 && strcmp(argv[1], "-") == 0 && !operand_is_literal(argv[1]))
        file = "-";
    if (!file && strcmp(argv[1], "-") == 0 && input_is_redirected())
        return command_usage(c->command,
                             "after --, it is unclear whether - means standard input; give "
                             "--file - to store the input, or add </dev/null to store a dash");
    if (!file)
        return put(c, argv[0], slice_str(argv[1]), command);

    struct err err;
    struct buf value;
    buf_init(&value, LIMIT_VALUE_BYTES_CEILING + 1);
    int code = ctl_read_file(file, &value, &err);
    if (code == 0 && value.len == 0 && !is_empty_file(file))
        code = err_set(&err, ERR_USAGE,
                       "nothing was changed, because %s is empty; to store an empty value, give '' "
                       "as VALUE",
                       strcmp(file, "-") == 0 ? "standard input" : file);
    int status =
        code == 0
            ? put(c, argv[0], slice_of(value.data ? value.data : (uint8_t *)"", value.len), command)
            : ctl_failed(c, code, &err, nullptr);
    buf_release(&value);
    return status;
}

const struct ctl_command put_command = {
    .command =
        {
            .name = "put",
            .usage = "[options] KEY VALUE [-- CMD…] | KEY - | KEY --file FILE",
            .summary = "store a value under a key, and print its version",
            .footer =
                "A VALUE of - reads standard input, except after --. In scripts, use\n"
                "put -- \"$key\" \"$value\" or put --file - -- \"$key\".\n"
                "With --ttl and CMD, the key is kept while CMD runs, and deleted at the end.\n"
                "If the key exists with another value or TTL, it stays, and CMD is not run.\n\n"
                "  raftkv-ctl put greeting hello\n"
                "  raftkv-ctl put page - <index.html\n"
                "  raftkv-ctl put --ttl 10s svc/web/a 10.0.0.9:80 -- ./server\n",
            .options = put_options,
            .option_count = sizeof(put_options) / sizeof(put_options[0]),
            .operands_min = 1,
            .operands_max = -1,
        },
    .run = run_put,
};

/* ---- get ---- */

static uint64_t get_at;
static const char *get_default;

static const struct opt get_options[] = {
    {
        .name = "at",
        .type = OPT_HISTORY_POINT,
        .value = &get_at,
        .argument = "WHEN",
        .help = "read the value that the key had at this version or time",
    },
    {
        .name = "default",
        .type = OPT_STRING,
        .value = &get_default,
        .argument = "VALUE",
        .help = "print VALUE if the key does not exist",
    },
};

/* Replaces the reply by one with the default value. Version 0 means that the key is absent. */
static void use_default(struct buf *body, const char *key, bool raw)
{
    buf_clear(body);
    if (raw)
        ASSERT(buf_append_str(body, get_default) == 0);
    else
        ASSERT(json_write_object(JSON_TO(body), "key", json_bytes(slice_str(key)), "value",
                                 json_bytes(slice_str(get_default)), "version", 0U) == 0);
}

static int run_get(struct ctl *c, int, const char *const *argv)
{
    struct err err;
    char shown[SHOWN_KEY_BYTES];
    bool raw = c->output == OUTPUT_TEXT;
    const struct selection key = {.name = slice_str(argv[0]), .is_key = true};
    int code = when_resolve(c, &key, WHEN_TO_READ, &get_at, &err);
    code = code ? code : client_get_at(c->client, key.name, get_at, raw, &c->reply, &err);
    if (code == ERR_NOT_FOUND && get_default)
        use_default(&c->reply.body, argv[0], raw);
    else if (code != 0)
        return ctl_failed(c, code, &err, shown_key(argv[0], shown));
    if (!raw) {
        ctl_print_body(c);
        return EXIT_DONE;
    }
    terminal_print(ctl_body(c));
    if (isatty(STDOUT_FILENO))
        putchar('\n');
    return EXIT_DONE;
}

const struct ctl_command get_command = {
    .command =
        {
            .name = "get",
            .usage = "[options] KEY",
            .summary = "print the value of a key",
            .footer = "A newline is added only on a terminal. The exit status is 1 if the key does "
                      "not exist.\n\n"
                      "  greeting=$(raftkv-ctl get greeting)\n",
            .options = get_options,
            .option_count = sizeof(get_options) / sizeof(get_options[0]),
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_get,
};

/* ---- delete ---- */

static uint64_t delete_version;
static bool delete_must_exist, delete_all, delete_dry_run;
static const char *delete_prefix;

static const struct opt delete_options[] = {
    {
        .name = "if-version",
        .type = OPT_UINT,
        .value = &delete_version,
        .argument = "N",
        .help = condition_help,
        .min = 1,
        .max = API_NUMBER_MAX,
    },
    {
        .name = "must-exist",
        .type = OPT_FLAG,
        .value = &delete_must_exist,
        .help = "exit with status 1 if a key did not exist",
    },
    {
        .name = "prefix",
        .type = OPT_STRING,
        .value = &delete_prefix,
        .argument = "PREFIX",
        .help = "delete all keys that begin with PREFIX, and print their number",
    },
    {
        .name = "all",
        .type = OPT_FLAG,
        .value = &delete_all,
        .help = "delete every key, and print their number",
    },
    {
        .name = "dry-run",
        .type = OPT_FLAG,
        .value = &delete_dry_run,
        .help = "with --prefix or --all: print the keys, and delete nothing",
    },
};

/* Stops at the first key that cannot be deleted, without trying the remaining keys. */
static int delete_keys(struct ctl *c, int argc, const char *const *argv)
{
    enum command_condition condition = delete_version > 0 ? CONDITION_VERSION : CONDITION_NONE;
    char shown[SHOWN_KEY_BYTES];
    int status = EXIT_DONE;
    if (delete_version > 0 && argc > 1)
        return command_usage(c->command, "--if-version can be used with only one key");
    for (int i = 0; i < argc; i++) {
        struct err err;
        int code = client_delete(c->client, slice_str(argv[i]), condition, delete_version,
                                 &c->reply, &err);
        if (code != 0)
            return write_failed(c, code, &err, argv[i], "not deleted", delete_version);
        if (c->output == OUTPUT_JSON)
            ctl_print_body(c);
        else
            printf("%s\n", c->reply.deleted ? "deleted" : "not there");
        if (!c->reply.deleted && delete_must_exist) {
            ctl_note("%s %s: not found", c->command->name, shown_key(argv[i], shown));
            status = EXIT_NOT_FOUND;
        }
        if (!c->reply.deleted)
            delete_range_suggest(c, argv[i]);
    }
    return status;
}

static int run_delete(struct ctl *c, int argc, const char *const *argv)
{
    int ways = (argc > 0) + (delete_prefix != nullptr) + delete_all;
    if (ways == 0)
        return command_usage(c->command, "too few arguments; expected %s", c->command->usage);
    if (ways > 1)
        return command_usage(c->command, "KEY, --prefix and --all cannot be combined");
    if (argc > 0 && delete_dry_run)
        return command_usage(c->command, "--dry-run needs --prefix or --all");
    if (argc > 0)
        return delete_keys(c, argc, argv);
    if (delete_version > 0)
        return command_usage(c->command, "--if-version can be used with only one key");
    /* An empty prefix usually comes from a variable that is not set. */
    if (delete_prefix && !delete_prefix[0])
        return command_usage(c->command, "the prefix is empty; to delete every key, use --all");
    const char *prefix = delete_prefix ? delete_prefix : "";
    return delete_dry_run ? delete_range_dry_run(c, prefix, delete_must_exist)
                          : delete_range_run(c, prefix, delete_must_exist);
}

const struct ctl_command delete_command = {
    .command =
        {
            .name = "delete",
            .usage = "[options] KEY… | --prefix PREFIX | --all",
            .summary = "delete keys, or all keys with a prefix",
            .footer = "Deleting a missing key is not an error. The command stops at the first "
                      "failure.\n\n"
                      "A deletion with --prefix or --all" CONFIRM_HELP "\n"
                      "  raftkv-ctl delete greeting page\n",
            .options = delete_options,
            .option_count = sizeof(delete_options) / sizeof(delete_options[0]),
            .operands_max = -1,
        },
    .run = run_delete,
};
