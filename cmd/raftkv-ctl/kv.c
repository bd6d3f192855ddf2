/* The put, get and delete commands. Keys and values are the unmodified bytes of the arguments. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/limits.h"

/* Versions are log indexes, and integers in JSON stay below 2^53. */
#define VERSION_MAX ((UINT64_C(1) << 53) - 1)

static const char condition_help[] = "only if the key has version N";

/* Reports a failed put or delete, and returns the exit status. A failed condition is described
 * here, so that the message is the same with nodes of every release. `expected` is 0 for
 * --if-absent. */
static int write_failed(const struct ctl *c, int code, struct err *err, const char *key,
                        const char *result, uint64_t expected)
{
    const struct client_reply *r = &c->reply;
    char shown[SHOWN_KEY_BYTES];
    if (code != ERR_PRECONDITION_FAILED || !r->has_version)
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
        .min = 1,
        .max = VERSION_MAX,
    },
    {
        .name = "if-absent",
        .type = OPT_FLAG,
        .value = &put_absent,
        .help = "only if the key does not exist",
    },
};

static int put(struct ctl *c, const char *key, struct slice value)
{
    struct err err;
    enum command_condition condition = put_version > 0 ? CONDITION_VERSION
                                       : put_absent    ? CONDITION_ABSENT
                                                       : CONDITION_NONE;
    int code =
        client_put(c->client, slice_str(key), value, condition, put_version, &c->reply, &err);
    if (code != 0)
        return write_failed(c, code, &err, key, "not written", put_version);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%" PRIu64 "\n", c->reply.version);
    return EXIT_DONE;
}

static int run_put(struct ctl *c, int argc, const char *const *argv)
{
    const char *file = put_file;
    if (put_file && argc == 2)
        return command_usage(c->command, "VALUE and --file cannot be combined");
    if (put_absent && put_version > 0)
        return command_usage(c->command, "--if-absent and --if-version cannot be combined");
    if (argc == 1 && !file)
        return command_usage(
            c->command, "the value is missing; give VALUE, - for standard input, or --file FILE");
    if (argc == 2 && strcmp(argv[1], "-") == 0 && !operand_is_literal(argv[1]))
        file = "-";
    if (!file) {
        struct stat input;
        bool piped = fstat(STDIN_FILENO, &input) == 0 && S_ISFIFO(input.st_mode);
        if (piped && strcmp(argv[1], "-") == 0)
            ctl_note("put: after --, - is stored as a literal dash; use --file - to read standard "
                     "input");
        return put(c, argv[0], slice_str(argv[1]));
    }

    struct err err;
    struct buf value;
    buf_init(&value, LIMIT_VALUE_BYTES_CEILING + 1);
    int code = ctl_read_file(file, &value, &err);
    int status = code == 0
                     ? put(c, argv[0], slice_of(value.data ? value.data : (uint8_t *)"", value.len))
                     : ctl_failed(c, code, &err, NULL);
    buf_release(&value);
    return status;
}

const struct ctl_command put_command = {
    .command =
        {
            .name = "put",
            .usage = "[options] KEY VALUE | KEY - | KEY --file FILE",
            .summary = "store a value under a key, and print its version",
            .footer = "A VALUE of - reads standard input. After --, all arguments are literal, "
                      "including -,\n"
                      "so in scripts use put -- \"$key\" \"$value\".\n\n"
                      "  raftkv-ctl put greeting hello\n"
                      "  raftkv-ctl put page - <index.html\n",
            .options = put_options,
            .option_count = sizeof(put_options) / sizeof(put_options[0]),
            .operands_min = 1,
            .operands_max = 2,
        },
    .run = run_put,
};

/* ---- get ---- */

static int run_get(struct ctl *c, int argc, const char *const *argv)
{
    (void)argc;
    struct err err;
    char shown[SHOWN_KEY_BYTES];
    bool raw = c->output == OUTPUT_TEXT;
    int code = client_get(c->client, slice_str(argv[0]), raw, &c->reply, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, shown_key(argv[0], shown));
    if (!raw) {
        ctl_print_body(c);
        return EXIT_DONE;
    }
    if (c->reply.body.len > 0)
        fwrite(c->reply.body.data, 1, c->reply.body.len, stdout);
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
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_get,
};

/* ---- delete ---- */

static uint64_t delete_version;
static bool delete_must_exist;

static const struct opt delete_options[] = {
    {
        .name = "if-version",
        .type = OPT_UINT,
        .value = &delete_version,
        .argument = "N",
        .help = condition_help,
        .min = 1,
        .max = VERSION_MAX,
    },
    {
        .name = "must-exist",
        .type = OPT_FLAG,
        .value = &delete_must_exist,
        .help = "exit with status 1 if a key did not exist",
    },
};

/* Stops at the first key that cannot be deleted, without trying the remaining keys. */
static int run_delete(struct ctl *c, int argc, const char *const *argv)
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
    }
    return status;
}

const struct ctl_command delete_command = {
    .command =
        {
            .name = "delete",
            .usage = "[options] KEY…",
            .summary = "delete keys, each in a separate write",
            .footer = "Deleting a missing key is not an error. The command stops at the first "
                      "failure.\n\n"
                      "  raftkv-ctl delete greeting page\n",
            .options = delete_options,
            .option_count = sizeof(delete_options) / sizeof(delete_options[0]),
            .operands_min = 1,
            .operands_max = -1,
        },
    .run = run_delete,
};
