/* Reads etcd's flags from their three sources; see flags.h. */
#include "lib/node/etcd/flags.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "lib/base/check.h"
#include "lib/base/duration.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/printable.h"
#include "lib/base/text_file.h"
#include "lib/base/yaml_file.h"

#define EXPERIMENTAL "experimental-"
#define VARIABLE     "ETCD_"
#define DIGITS       "0123456789"

enum { NOTES_BYTES = 64 << 10, CONFIG_BYTES = 256 << 10, NAME_BYTES = 96 };

/* ---- values ---- */

/* Returns the position of `text` in a list that is separated by commas, or -1. */
static int position_in(const char *words, const char *text)
{
    for (int at = 0; *words; at++) {
        size_t len = strcspn(words, ",");
        if (len == strlen(text) && memcmp(words, text, len) == 0)
            return at;
        words += len + (words[len] == ',');
    }
    return -1;
}

/* In both lists, the words for false and true alternate. */
static bool parse_bool(const char *text, bool yaml, int64_t *value)
{
    int at = position_in("0,1,f,t,F,T,false,true,False,True,FALSE,TRUE", text);
    if (at < 0 && yaml)
        at = position_in("n,y,N,Y,no,yes,No,Yes,NO,YES,off,on,Off,On,OFF,ON", text);
    *value = at % 2;
    return at >= 0;
}

bool flags_parse_bool(const char *text, bool *value)
{
    int64_t number;
    bool valid = parse_bool(text, false, &number);
    *value = number == 1;
    return valid;
}

/* As in Go, 0x begins a hexadecimal number and 0 an octal one. A flag has no fraction and no exponent. */
static bool parse_integer(const char *text, bool yaml, int64_t *value)
{
    return (yaml || !strpbrk(text, strpbrk(text, "xX") ? "." : ".eE")) &&
           yaml_file_whole_number(text, value);
}

/* etcd's counts have no sign, so the largest one, which stands for no limit, exceeds ours. */
static bool parse_count(const char *text, bool yaml, int64_t *value)
{
    uint64_t large;
    if (parse_integer(text, yaml, value))
        return *value >= 0;
    *value = INT64_MAX;
    return opt_parse_uint(text, &large) == 0;
}

/* etcd's logger ignores the case of a level. */
static bool parse_word(const struct flag *flag, const char *text, int64_t *value)
{
    char word[NAME_BYTES];
    snprintf(word, sizeof(word), "%s", *text ? text : flag->usual);
    for (char *c = word; *c && flag == &flag_table[FLAG_LOG_LEVEL]; c++)
        *c = (char)tolower((unsigned char)*c);
    *value = position_in(flag->words, word);
    return *value >= 0;
}

bool flags_parse_duration(const char *text, int64_t *ns)
{
    const bool negative = *text == '-';
    uint64_t size;
    if (!duration_parse_ns(text + (negative || *text == '+'), &size) || size > INT64_MAX)
        return false;
    *ns = negative ? -(int64_t)size : (int64_t)size;
    return true;
}

static bool parse(const struct flag *flag, const char *text, bool yaml, int64_t *value)
{
    switch (flag->type) {
    case FLAG_BOOL: return parse_bool(text, yaml, value);
    case FLAG_COUNT: return parse_count(text, yaml, value);
    case FLAG_INTEGER: return parse_integer(text, yaml, value);
    case FLAG_DURATION:
        return (yaml && parse_integer(text, true, value)) || flags_parse_duration(text, value);
    case FLAG_WORD: return parse_word(flag, text, value);
    case FLAG_TEXT: break;
    }
    return true;
}

static const char *expected(const struct flag *flag)
{
    static const char *const forms[] = {[FLAG_TEXT] = "text",
                                        [FLAG_BOOL] = "true or false",
                                        [FLAG_COUNT] = "a number that is not negative",
                                        [FLAG_INTEGER] = "a number",
                                        [FLAG_DURATION] = "a duration such as 5s or 1h30m",
                                        [FLAG_WORD] = "one of "};
    return forms[flag->type];
}

/* Sets a flag from its text. `spelling` is the name by which the user has given the flag. */
static int assign(struct flags *f, const struct flag *flag, const char *spelling, const char *text,
                  bool yaml, struct err *err)
{
    size_t row = (size_t)(flag - flag_table);
    int64_t value = 0;
    char shown[sizeof(f->shown_name)];
    mem_free(f->text[row]);
    f->text[row] = mem_strdup(text);
    if (row == FLAG_NAME)
        printable_quote(slice_str(text), f->shown_name, sizeof(f->shown_name));
    for (char *c = f->text[row]; (c = strpbrk(c, "\r\n")) != nullptr;)
        *c = ' '; /* a list in YAML may span lines */
    if (!parse(flag, f->text[row], yaml, &value))
        return err_set(err, ERR_USAGE, "invalid value %s for %s: it must be %s%s",
                       printable_quote(slice_str(text), shown, sizeof(shown)), spelling,
                       expected(flag), flag->words ? flag->words : "");
    f->number[row] = value;
    return 0;
}

static int64_t usual_number(const struct flag *flag)
{
    int64_t value = 0;
    bool valid = !flag->usual || parse(flag, flag->usual, false, &value);
    ASSERT(valid);
    return value;
}

void flags_init(struct flags *f)
{
    *f = (struct flags){.help = false};
    buf_init(&f->notes, NOTES_BYTES);
    buf_init(&f->narrowed, NOTES_BYTES);
    for (size_t row = 0; row < flag_count; row++)
        f->number[row] = usual_number(&flag_table[row]);
}

void flags_release(struct flags *f)
{
    for (size_t row = 0; row < flag_count; row++)
        mem_free(f->text[row]);
    buf_release(&f->notes);
    buf_release(&f->narrowed);
}

const char *flags_text(const struct flags *f, size_t row)
{
    return f->text[row] && f->text[row][0] ? f->text[row] : flag_table[row].usual;
}

bool flags_changed(const struct flags *f, size_t row)
{
    const struct flag *flag = &flag_table[row];
    const char *text = flags_text(f, row);
    if (flag->type != FLAG_TEXT)
        return f->number[row] != usual_number(flag);
    return text && (!flag->usual || strcmp(text, flag->usual) != 0);
}

[[gnu::format(printf, 2, 0)]] static void add_line(struct buf *lines, const char *fmt, va_list ap)
{
    struct err line;
    err_vset(&line, ERR_USAGE, fmt, ap);
    buf_printf(lines, "%.*s\n", (int)strcspn(line.text, "\n"), line.text);
}

void flags_note(struct flags *f, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    add_line(&f->notes, fmt, ap);
    va_end(ap);
}

void flags_narrow(struct flags *f, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    add_line(&f->narrowed, fmt, ap);
    va_end(ap);
}

/* ---- names ---- */

typedef int comparison(const char *a, const char *b);

static bool is_named(const struct flag *flag, const char *name, comparison *compare)
{
    size_t skip = strlen(EXPERIMENTAL);
    return compare(name, flag->name) == 0 ||
           (flag->experimental && strncmp(name, EXPERIMENTAL, skip) == 0 &&
            compare(name + skip, flag->name) == 0);
}

static const struct flag *flag_named(const char *name)
{
    for (const struct flag *flag = flag_table; flag < flag_table + flag_count; flag++)
        if (is_named(flag, name, strcmp))
            return flag;
    return nullptr;
}

/* ---- the command line ---- */

/* Reads the flag at argv[*at] and its value. As in Go, a flag has one dash or two. */
static int read_argument(struct flags *f, int argc, char *const *argv, int *at, struct err *err)
{
    const char *word = argv[*at] + 1 + (argv[*at][1] == '-'), *value = strchr(word, '=');
    char spelling[NAME_BYTES];
    snprintf(spelling, sizeof(spelling), "--%.*s", (int)strcspn(word, "="), word);
    if (strcmp(spelling, "--help") == 0 || strcmp(spelling, "--h") == 0) {
        f->help = true;
        return 0;
    }
    const struct flag *flag = flag_named(spelling + 2);
    if (!flag)
        return err_set(err, ERR_USAGE, "flag provided but not defined: %s (see --help)", spelling);
    if (!value && flag->type != FLAG_BOOL && ++*at == argc)
        return err_set(err, ERR_USAGE, "flag needs an argument: %s", spelling);
    value = value ? value + 1 : flag->type == FLAG_BOOL ? "true" : argv[*at];
    return assign(f, flag, spelling, value, false, err);
}

bool flags_value_follows(const char *argument)
{
    const struct flag *flag = flag_named(argument + strspn(argument, "-"));
    return flag && flag->type != FLAG_BOOL;
}

int flags_read_arguments(struct flags *f, int argc, char *const *argv, struct err *err)
{
    int code = 0;
    for (int at = 1; code == 0 && !f->help && at < argc; at++) {
        bool last = strcmp(argv[at], "--") == 0;
        at += last;
        if (at == argc)
            break;
        if (last || argv[at][0] != '-' || argv[at][1] == '\0')
            return err_set(err, ERR_USAGE, "'%.100s' is not a valid flag (see --help)", argv[at]);
        code = read_argument(f, argc, argv, &at, err);
    }
    return code;
}

/* ---- the environment ---- */

static const struct flag *flag_of_variable(const char *variable)
{
    char name[NAME_BYTES];
    snprintf(name, sizeof(name), "%s", variable + strlen(VARIABLE));
    for (char *c = name; *c; c++) {
        if (*c == '-' || islower((unsigned char)*c))
            return nullptr;
        *c = (char)(*c == '_' ? '-' : tolower((unsigned char)*c));
    }
    return flag_named(name);
}

/* Images and charts set ETCD_VERSION to the number of a release, which is no request to print it. */
int flags_read_environment(struct flags *f, char *const *environment, struct err *err)
{
    bool by_flag[FLAGS_MAX];
    int code = 0;
    for (size_t row = 0; row < FLAGS_MAX; row++)
        by_flag[row] = f->text[row] != nullptr;
    for (char *const *e = environment; code == 0 && *e; e++) {
        const char *value = strchr(*e, '=');
        char variable[NAME_BYTES];
        if (strncmp(*e, VARIABLE, strlen(VARIABLE)) != 0 || !value || !value[1])
            continue;
        snprintf(variable, sizeof(variable), "%.*s", (int)(value - *e), *e);
        const struct flag *flag = flag_of_variable(variable);
        if (!flag || flag == &flag_table[FLAG_VERSION]) {
            flags_note(f, "the variable %s is ignored, because it names no setting", variable);
        } else if (by_flag[flag - flag_table]) {
            code = err_set(err, ERR_USAGE,
                           "the variable %s conflicts with the flag --%s; unset one of them",
                           variable, flag->name);
        } else {
            code = assign(f, flag, variable, value + 1, false, err);
        }
    }
    return code;
}

/* ---- the configuration file ---- */

/* etcd ignores the case of keys. It has this one setting both at the top and in a section. */
static bool has_place(const struct flag *flag, const char *section, const char *key)
{
    if (section)
        return flag->section && strcasecmp(section, flag->section) == 0 &&
               strcasecmp(key, flag->key) == 0;
    if (flag->section && flag != &flag_table[FLAG_PEER_SKIP_SAN] && flag->treatment == FLAG_USED)
        return false;
    return is_named(flag, key, strcasecmp) ||
           (!flag->section && flag->key && strcasecmp(key, flag->key) == 0);
}

/* etcd turns a number back into a text for the retention, which may also be a duration. */
static int assign_setting(struct flags *f, const struct flag *flag, const struct yaml_setting *s,
                          struct err *err)
{
    char digits[NAME_BYTES];
    int64_t number;
    if (s->flaw)
        return err_set(err, ERR_USAGE, "%s", s->flaw);
    if (flag == &flag_table[FLAG_COMPACTION_RETENTION] && s->value[strspn(s->value, DIGITS)] &&
        yaml_file_whole_number(s->value, &number)) {
        snprintf(digits, sizeof(digits), "%lld", (long long)number);
        return assign(f, flag, s->key, digits, true, err);
    }
    return *s->value ? assign(f, flag, s->key, s->value, true, err) : 0;
}

static int read_setting(void *flags, const struct yaml_setting *s, struct err *err)
{
    const char *section = s->section, *key = s->key;
    for (const struct flag *flag = flag_table; flag < flag_table + flag_count; flag++) {
        bool of_command =
            flag == &flag_table[FLAG_VERSION] || flag == &flag_table[FLAG_CONFIG_FILE];
        if (!of_command && has_place(flag, section, key))
            return assign_setting(flags, flag, s, err);
    }
    flags_note(flags,
               "the key %.100s%s%.100s of the configuration file is ignored, because it names no "
               "setting there",
               section ? section : "", section ? "." : "", key);
    return 0;
}

int flags_read_yaml(struct flags *f, struct slice text, struct err *err)
{
    return yaml_file_read(text, read_setting, f, err);
}

/* Discards the other settings, and names them. */
static void discard(struct flags *f, char *const *environment)
{
    for (size_t row = 0; row < flag_count; row++) {
        if (!f->text[row] || row == FLAG_CONFIG_FILE)
            continue;
        flags_note(f, "--%s is ignored, because the configuration file replaces all flags",
                   flag_table[row].name);
        mem_free(f->text[row]);
        f->text[row] = nullptr;
        f->number[row] = usual_number(&flag_table[row]);
    }
    for (char *const *e = environment; *e; e++) {
        if (strncmp(*e, VARIABLE, strlen(VARIABLE)) == 0 && !strstr(*e, VARIABLE "CONFIG_FILE="))
            flags_note(f, "%.*s is ignored, because the configuration file replaces all variables",
                       (int)strcspn(*e, "="), *e);
    }
}

static const char *config_path(const struct flags *f, char *const *environment)
{
    static const char prefix[] = VARIABLE "CONFIG_FILE=";
    const char *path = flags_text(f, FLAG_CONFIG_FILE);
    for (char *const *e = environment; !path && *e; e++)
        if (strncmp(*e, prefix, strlen(prefix)) == 0 && (*e)[strlen(prefix)])
            path = *e + strlen(prefix);
    return path;
}

int flags_read(struct flags *f, int argc, char *const *argv, char *const *environment,
               struct err *err)
{
    struct err detail = {};
    struct buf text;
    int code = flags_read_arguments(f, argc, argv, err);
    if (code != 0 || f->help || f->number[FLAG_VERSION])
        return code;
    const char *path = config_path(f, environment);
    if (!path)
        return flags_read_environment(f, environment, err);
    discard(f, environment);
    code = text_file_whole(path, CONFIG_BYTES, &text, &detail);
    code = code ? code : flags_read_yaml(f, slice_of(text.data, text.len), &detail);
    buf_release(&text);
    return code ? err_set(err, ERR_USAGE, "--config-file %s: %s", path, detail.text) : 0;
}

/* ---- help ---- */

void flags_help(struct buf *out)
{
    for (const struct flag *flag = flag_table; flag < flag_table + FLAGS_USED; flag++) {
        buf_printf(out, "  --%s%s%s\n          %s", flag->name, flag->words ? " " : "",
                   flag->words ? flag->words : "", flag->help);
        if (flag->usual && strcmp(flag->usual, "false") != 0)
            buf_printf(out, " (default: %s)", flag->usual);
        buf_append_str(out, "\n");
    }
}
