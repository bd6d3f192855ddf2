/* Options from the command line and a configuration file: refused by name, or within their range.
 * Likewise the file cluster.json. The first byte chooses. */
#include <stdio.h>

#include "lib/base/complete.h"
#include "lib/base/duration.h"
#include "lib/base/history_point.h"
#include "lib/base/mem.h"
#include "lib/base/moment.h"
#include "lib/base/opt.h"
#include "lib/json/api.h"
#include "lib/json/deployment.h"
#include "tests/fuzz/fuzz.h"

enum {
    ARGS_MAX = 32,
    PORT_MAX = 65535,
    DURATION_MIN = 10,
    DURATION_MAX = 60000,
    BYTES_MAX = 1 << 24
};

static const char *const modes[] = {"lease", "stale", nullptr};

static struct {
    bool flag, ask;
    const char *text;
    uint64_t port, duration, size;
    int mode;
} v;

static const struct opt options[] = {
    {"flag", 'f', OPT_FLAG, &v.flag, nullptr, "", 0, 0, nullptr, nullptr},
    {"port", 'p', OPT_UINT, &v.port, "N", "", 1, PORT_MAX, nullptr, nullptr},
    {"duration", 'd', OPT_DURATION, &v.duration, "DUR", "", DURATION_MIN, DURATION_MAX, nullptr,
     nullptr},
    {"size", 's', OPT_BYTES, &v.size, "SIZE", "", 1, BYTES_MAX, nullptr, nullptr},
    {"mode", 'm', OPT_WORD, &v.mode, nullptr, "", 0, 0, modes, nullptr},
    {"version", 'V', OPT_ASK, &v.ask, nullptr, "", 0, 0, nullptr, nullptr},
    /* Not from a file: such texts are kept as long as the process lives. */
    {"text", 't', OPT_STRING, &v.text, "TEXT", "", 0, 0, nullptr, nullptr},
};

enum { COUNT = sizeof(options) / sizeof(options[0]) };

static const struct opt_set on_line = {
    .program = "x", .usage = "", .summary = "", .options = options, .option_count = COUNT};
static const struct opt_set in_file = {
    .program = "x", .usage = "", .summary = "", .options = options, .option_count = COUNT - 1};

static void check_values(void)
{
    FUZZ_CHECK(v.port >= 1 && v.port <= PORT_MAX);
    FUZZ_CHECK(v.duration >= DURATION_MIN && v.duration <= DURATION_MAX);
    FUZZ_CHECK(v.size >= 1 && v.size <= BYTES_MAX);
    FUZZ_CHECK(v.mode == 0 || v.mode == 1);
}

/* Whatever was typed, the answer is lines of text. */
static void check_completion(int count, char **words)
{
    static const struct program_command key = {
        .name = "key", .usage = "[options] a ID | b [DIR…] | KEY --port N FILE"};
    static const struct program_command *const commands[] = {&key, nullptr};
    static const struct program program = {
        .options = options, .option_count = COUNT - 1, .commands = commands};
    char *answer = complete_answer(&program, count, words);
    for (const char *at = answer; *at; at++)
        FUZZ_CHECK(*at == '\n' || (at[1] && (*at == '\t' || (unsigned char)*at >= ' ')));
    mem_free(answer);
}

/* Arguments are cut at newlines. */
static void fuzz_line(struct slice text)
{
    char *line = mem_alloc(text.len + 1), *rest = line, *argv[ARGS_MAX + 1] = {line + text.len};
    const char *operands[ARGS_MAX + 1];
    int argc = 1, operand_count = 0;
    bool help, seen[COUNT] = {false};
    struct err err = {};
    if (text.len > 0)
        memcpy(line, text.data, text.len);
    line[text.len] = '\0';
    while (rest && argc <= ARGS_MAX)
        argv[argc++] = strsep(&rest, "\n");
    int code =
        opt_parse(&on_line, argc, argv, text.len % 2, operands, &operand_count, &help, seen, &err);
    if (code != 0)
        fuzz_check_error(code, ERR_USAGE, &err);
    FUZZ_CHECK(operand_count >= 0 && operand_count < argc);
    check_completion(argc - 1, argv + 1);
    mem_free(line);
}

static int assign(void *, const char *name, const char *text, struct err *err)
{
    return opt_assign(&in_file, name, text, "x", err);
}

static void fuzz_file(struct slice text)
{
    struct err err = {};
    int code = json_flat_object(text, assign, nullptr, &err);
    if (code != 0)
        fuzz_check_error(code, code == ERR_USAGE ? code : ERR_BAD_REQUEST, &err);
}

/* Both units agree, and the duration of a text that is written twice is twice as long. */
static void fuzz_duration(const char *text)
{
    char twice[256];
    uint64_t ms, ns, doubled;
    const bool valid = duration_parse_ms(text, &ms);
    if (!duration_parse_ns(text, &ns))
        return;
    FUZZ_CHECK(valid && ms == ns / 1000000 + (ns % 1000000 > 0));
    if (ns > 0 && ns <= UINT64_MAX / 2 &&
        snprintf(twice, sizeof(twice), "%s%s", text, text) < (int)sizeof(twice))
        FUZZ_CHECK(duration_parse_ns(twice, &doubled) && doubled == 2 * ns);
}

static void fuzz_past(struct slice text)
{
    char shown[HISTORY_POINT_TEXT_BYTES];
    uint64_t past, again;
    if (history_point_parse(text, &past))
        FUZZ_CHECK(history_point_parse(slice_str(history_point_text(past, shown)), &again) &&
                   again == past);
    char *typed = mem_zalloc(text.len + 1);
    if (text.len > 0)
        memcpy(typed, text.data, text.len);
    if (moment_parse(typed, UINT64_C(1700000000000), &past))
        FUZZ_CHECK(history_point_parse(slice_str(history_point_text(past, shown)), &again) &&
                   again == past);
    fuzz_duration(typed);
    mem_free(typed);
}

static int recode_deployment(struct slice text, struct buf *out, struct err *err)
{
    struct deployment *d = mem_zalloc(sizeof(*d));
    buf_init(out, DEPLOYMENT_FILE_BYTES);
    const int code = deployment_decode(text, d, err);
    FUZZ_CHECK(code != 0 || deployment_encode(d, out, err) == 0);
    deployment_release(d);
    mem_free(d);
    return code;
}

static void fuzz_deployment(struct slice text)
{
    struct buf first, second;
    struct err err = {};
    const int code = recode_deployment(text, &first, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    } else {
        FUZZ_CHECK(recode_deployment(slice_of(first.data, first.len), &second, &err) == 0);
        fuzz_check_same(&first, &second);
        buf_release(&second);
    }
    buf_release(&first);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    v.port = v.size = 1;
    v.duration = DURATION_MIN;
    switch (fuzz_choose(&data, &size)) {
    case 'l': fuzz_line(slice_of(data, size)); break;
    case 'f': fuzz_file(slice_of(data, size)); break;
    case 't': fuzz_past(slice_of(data, size)); break;
    case 'd': fuzz_deployment(slice_of(data, size)); break;
    default: return -1;
    }
    check_values();
    return 0;
}
