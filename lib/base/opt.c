/* Options: parsing, environment and configuration values from one table. */
#include "lib/base/opt.h"

#include <ctype.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/buf.h"
#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/duration.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/base/moment.h"

enum { SHOWN_BYTES = 64 };

struct unit {
    const char *name;
    uint64_t factor;
};

/* The units in which messages show the range of a duration. */
static const struct unit durations[] = {{"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", 3600000}};
static const struct unit sizes[] = {{"", 1},
                                    {"B", 1},
                                    {"KiB", UINT64_C(1) << 10},
                                    {"MiB", UINT64_C(1) << 20},
                                    {"GiB", UINT64_C(1) << 30},
                                    {"TiB", UINT64_C(1) << 40}};

enum {
    DURATION_UNITS = sizeof(durations) / sizeof(durations[0]),
    SIZE_UNITS = sizeof(sizes) / sizeof(sizes[0]),
};

/* ---- numbers ---- */

/* Parses leading decimal digits, and sets *end to the first character after them. */
static int parse_digits(const char *text, uint64_t *value, const char **end)
{
    if (!isdigit((unsigned char)*text))
        return ERR_BAD_REQUEST;
    uint64_t v = 0;
    for (; isdigit((unsigned char)*text); text++)
        if (ckd_mul(&v, v, 10U) || ckd_add(&v, v, (unsigned)(*text - '0')))
            return ERR_BAD_REQUEST;
    *value = v;
    *end = text;
    return 0;
}

int opt_parse_uint(const char *text, uint64_t *value)
{
    const char *end;
    uint64_t v;
    if (parse_digits(text, &v, &end) < 0 || *end)
        return ERR_BAD_REQUEST;
    *value = v;
    return 0;
}

int opt_parse_duration(const char *text, uint64_t *value_ms)
{
    return duration_parse_ms(text, value_ms) ? 0 : ERR_BAD_REQUEST;
}

int opt_parse_bytes(const char *text, uint64_t *value)
{
    const char *end;
    uint64_t v;
    if (parse_digits(text, &v, &end) < 0)
        return ERR_BAD_REQUEST;
    for (size_t i = 0; i < SIZE_UNITS; i++) {
        if (strcmp(end, sizes[i].name) == 0 && !ckd_mul(&v, v, sizes[i].factor)) {
            *value = v;
            return 0;
        }
    }
    return ERR_BAD_REQUEST;
}

/* ---- values ---- */

/* Copies of strings whose source is temporary. Like argv, they live as long as the process. Each
 * text is stored only once, so reading a file again does not use more memory. */
static struct kept {
    struct kept *next;
    char *text;
} *kept_strings;

static const char *keep(const char *text)
{
    for (struct kept *k = kept_strings; k; k = k->next)
        if (strcmp(k->text, text) == 0)
            return k->text;
    struct kept *k = mem_alloc(sizeof(*k));
    *k = (struct kept){.next = kept_strings, .text = mem_strdup(text)};
    kept_strings = k;
    return k->text;
}

static bool is_list(const struct opt *o)
{
    return o->type == OPT_STRING && o->argument && strchr(o->argument, ',');
}

/* Keeps a list without the white space around its items: "a, b " becomes "a,b". */
static const char *keep_list(const char *text)
{
    char *list = mem_strdup(text), *to = list;
    for (const char *from = text; *from; from++) {
        size_t blanks = strspn(from, " \t\r\n");
        bool beside = to == list || to[-1] == ',' || from[blanks] == ',' || from[blanks] == '\0';
        if (blanks > 0 && beside)
            from += blanks - 1;
        else
            *to++ = *from;
    }
    *to = '\0';
    const char *kept = keep(list);
    mem_free(list);
    return kept;
}

static bool list_has(const char *list, const char *item)
{
    size_t len = strlen(item);
    for (const char *at = list;; at++) {
        size_t found = strcspn(at, ",");
        if (found == len && memcmp(at, item, len) == 0)
            return true;
        at += found;
        if (*at == '\0')
            return false;
    }
}

/* Appends the items of `text` that the option's list does not have yet. */
static int extend_list(const struct opt *o, const char *text, struct err *err)
{
    const char **list = o->value;
    char *more = mem_strdup(keep_list(text)), *rest = *more ? more : nullptr;
    size_t items = 1;
    struct buf all;
    buf_init(&all, strlen(*list) + 1 + strlen(more));
    ASSERT(buf_append_str(&all, *list) == 0);
    for (const char *item; (item = strsep(&rest, ",")) != nullptr;)
        if (!list_has(*list, item))
            ASSERT(buf_printf(&all, ",%s", item) == 0);
    for (size_t i = 0; i < all.len; i++)
        items += all.data[i] == ',';
    int code = 0;
    if (items > OPT_LIST_ITEMS_MAX)
        code = err_set(err, ERR_USAGE, "--%s: more than %d items", o->name, OPT_LIST_ITEMS_MAX);
    else
        *list = keep((const char *)all.data);
    buf_release(&all);
    mem_free(more);
    return code;
}

/* Truncates user input for a message. err_set then removes any control characters. */
static const char *shown(const char *text, char out[SHOWN_BYTES + 8])
{
    size_t len = strnlen(text, SHOWN_BYTES + 1);
    if (len <= SHOWN_BYTES) {
        memcpy(out, text, len + 1);
    } else {
        memcpy(out, text, SHOWN_BYTES);
        memcpy(out + SHOWN_BYTES, "…", sizeof("…"));
    }
    return out;
}

/* Appends a number in the largest unit that divides it. */
static void put_number(struct buf *b, uint64_t value, const struct unit *units, size_t count)
{
    size_t best = 0;
    for (size_t i = 1; i < count; i++)
        if (value && value % units[i].factor == 0 && units[i].factor > units[best].factor)
            best = i;
    buf_printf(b, "%llu%s", (unsigned long long)(value / units[best].factor),
               value ? units[best].name : "");
}

static void put_range(struct buf *b, const struct opt *o)
{
    const struct unit *units = o->type == OPT_DURATION ? durations : sizes;
    size_t count = o->type == OPT_DURATION ? DURATION_UNITS : o->type == OPT_BYTES ? SIZE_UNITS : 1;
    if (o->max) {
        buf_append_str(b, " from ");
        put_number(b, o->min, units, count);
        buf_append_str(b, " to ");
        put_number(b, o->max, units, count);
    } else if (o->min) {
        buf_append_str(b, " of at least ");
        put_number(b, o->min, units, count);
    }
}

/* Reports an invalid value, and says which values are allowed. */
static int bad_value(const struct opt *o, const char *where, const char *text, struct err *err)
{
    struct buf allowed;
    char value[SHOWN_BYTES + 8];
    buf_init(&allowed, ERR_TEXT_BYTES);
    switch (o->type) {
    case OPT_FLAG:
    case OPT_ASK: buf_append_str(&allowed, "neither true nor false"); break;
    case OPT_STRING: buf_append_str(&allowed, "not text"); break;
    case OPT_EACH: buf_printf(&allowed, "beyond the limit of %d values", OPT_LIST_ITEMS_MAX); break;
    case OPT_UINT:
        buf_append_str(&allowed, "not a whole number");
        put_range(&allowed, o);
        break;
    case OPT_DURATION:
        buf_append_str(&allowed, "not a duration (such as 500ms, 5s, 2m, 1h)");
        put_range(&allowed, o);
        break;
    case OPT_BYTES:
        buf_append_str(&allowed, "not a size (such as 64, 10KiB, 1MiB, 2GiB)");
        put_range(&allowed, o);
        break;
    case OPT_HISTORY_POINT:
        buf_append_str(&allowed,
                       "not " MOMENT_FORMS
                       "; a time at a change of summer time needs an offset, such as +02:00");
        break;
    case OPT_WORD:
        buf_append_str(&allowed, "not one of ");
        for (size_t i = 0; o->words[i]; i++)
            buf_printf(&allowed, "%s%s", i ? ", " : "", o->words[i]);
        break;
    }
    int code = err_set(err, ERR_USAGE, "%s: '%s' is %s", where, shown(text, value),
                       (const char *)allowed.data);
    buf_release(&allowed);
    return code;
}

static int parse_flag(const char *text, bool *value)
{
    static const char *const yes[] = {"true", "1", "yes", "on"};
    static const char *const no[] = {"false", "0", "no", "off"};
    for (size_t i = 0; i < sizeof(yes) / sizeof(yes[0]); i++) {
        if (strcmp(text, yes[i]) == 0 || strcmp(text, no[i]) == 0) {
            *value = strcmp(text, yes[i]) == 0;
            return 0;
        }
    }
    return ERR_BAD_REQUEST;
}

static int parse_number(const struct opt *o, const char *text, uint64_t *value)
{
    uint64_t v = 0;
    int code = o->type == OPT_UINT       ? opt_parse_uint(text, &v)
               : o->type == OPT_DURATION ? opt_parse_duration(text, &v)
                                         : opt_parse_bytes(text, &v);
    if (code < 0 || v < o->min || (o->max && v > o->max))
        return ERR_BAD_REQUEST;
    *value = v;
    return 0;
}

static int parse_past(const char *text, uint64_t *value)
{
    return moment_parse(text, clock_wall_ms(), value) && *value > 0 ? 0 : ERR_BAD_REQUEST;
}

static int parse_word(const struct opt *o, const char *text, int *value)
{
    for (int i = 0; o->words[i]; i++) {
        if (strcmp(text, o->words[i]) == 0) {
            *value = i;
            return 0;
        }
    }
    return ERR_BAD_REQUEST;
}

static int add_value(struct opt_each *each, const char *text)
{
    if (each->count == OPT_LIST_ITEMS_MAX)
        return ERR_BAD_REQUEST;
    each->values[each->count++] = text;
    return 0;
}

/* Sets the option's variable. `lasts` says that `text` lives as long as the process. */
static int assign(const struct opt *o, const char *text, bool lasts, const char *where,
                  struct err *err)
{
    int code = 0;
    switch (o->type) {
    case OPT_FLAG:
    case OPT_ASK: code = parse_flag(text, o->value); break;
    case OPT_STRING:
        *(const char **)o->value = is_list(o) ? keep_list(text) : lasts ? text : keep(text);
        break;
    case OPT_UINT:
    case OPT_DURATION:
    case OPT_BYTES: code = parse_number(o, text, o->value); break;
    case OPT_HISTORY_POINT: code = parse_past(text, o->value); break;
    case OPT_WORD: code = parse_word(o, text, o->value); break;
    case OPT_EACH: code = add_value(o->value, lasts ? text : keep(text)); break;
    }
    return code < 0 ? bad_value(o, where, text, err) : 0;
}

/* A later value may override a setting, but must not silently change what a command works on. */
static bool drops_subject(const struct opt *o, const char *text)
{
    static const char *const subjects[] = {"KEY", "PREFIX", "BACKUP_FILE", "PLAN_FILE", "CONTEXT"};
    uint64_t past;
    for (size_t i = 0;
         o->type == OPT_STRING && o->argument && i < sizeof(subjects) / sizeof(subjects[0]); i++)
        if (strcmp(o->argument, subjects[i]) == 0)
            return strcmp(*(const char **)o->value, text) != 0;
    return o->type == OPT_HISTORY_POINT && parse_past(text, &past) == 0 &&
           past != *(const uint64_t *)o->value;
}

int opt_give(const struct opt *o, const char *text, bool repeated, const char *where,
             struct err *err)
{
    if (repeated && is_list(o) && **(const char **)o->value != '\0')
        return extend_list(o, text, err);
    if (repeated && drops_subject(o, text))
        return err_set(err, ERR_USAGE, "%s can be given only once; run the command for each %s",
                       where, o->argument);
    return assign(o, text, true, where, err);
}

bool opt_takes_value(const struct opt *o)
{
    return o->type != OPT_FLAG && o->type != OPT_ASK;
}

const struct opt *opt_find(const struct opt_set *set, const char *name)
{
    for (size_t i = 0; i < set->option_count; i++)
        if (strcmp(set->options[i].name, name) == 0)
            return &set->options[i];
    return nullptr;
}

int opt_assign(const struct opt_set *set, const char *name, const char *text, const char *where,
               struct err *err)
{
    char value[SHOWN_BYTES + 8];
    const struct opt *o = opt_find(set, name);
    if (!o || o->type == OPT_ASK)
        return err_set(err, ERR_USAGE, "%s: unknown option '%s'", where, shown(name, value));
    char place[ERR_TEXT_BYTES / 2];
    snprintf(place, sizeof(place), "%s: %s", where, name);
    return assign(o, text, false, place, err);
}

/* ---- environment ---- */

static void environment_name(const struct opt_set *set, const struct opt *o,
                             char out[LIMIT_OPT_NAME_BYTES * 2])
{
    size_t at = 0;
    ASSERT(strlen(set->env_prefix) + strlen(o->name) < (size_t)LIMIT_OPT_NAME_BYTES * 2);
    for (const char *s = set->env_prefix; *s; s++)
        out[at++] = *s;
    for (const char *s = o->name; *s; s++)
        out[at++] = *s == '-' ? '_' : (char)toupper((unsigned char)*s);
    out[at] = '\0';
}

/* Kubernetes and Docker set variables that give the addresses of services. A service named
 * raftkv produces RAFTKV_PORT=tcp://10.0.0.7:5001, which is not meant as our option. */
static bool is_somebody_elses(const struct opt *o, const char *text)
{
    return o->type == OPT_UINT &&
           (strncmp(text, "tcp://", 6) == 0 || strncmp(text, "udp://", 6) == 0);
}

int opt_environment(const struct opt_set *set, bool *seen, struct err *err)
{
    if (!set->env_prefix)
        return 0;
    for (size_t i = 0; i < set->option_count; i++) {
        char name[LIMIT_OPT_NAME_BYTES * 2];
        if (set->options[i].type == OPT_ASK)
            continue; /* other tools often set RAFTKV_VERSION */
        environment_name(set, &set->options[i], name);
        const char *text = seen[i] ? nullptr : getenv(name);
        /* An environment file saved on Windows leaves a CR after each value, which is removed.
         * Empty values are ignored, because templates such as VARIABLE=${SETTING:-} produce
         * them. */
        size_t len = text ? strcspn(text, "\r") : 0;
        if (len == 0 || is_somebody_elses(&set->options[i], text))
            continue;
        len = strlen(text);
        char *value = mem_strdup(text);
        if (len > 0 && value[len - 1] == '\r')
            value[len - 1] = '\0';
        int code = assign(&set->options[i], value, false, name, err);
        mem_free(value);
        if (code < 0)
            return code;
        seen[i] = true;
    }
    return 0;
}

/* ---- command line ---- */

struct parser {
    const struct opt_set *set;
    int argc;
    char **argv;
    int next; /* the index of the argument after the current one */
    bool *seen;
    struct err *err;
};

/* `value` is the text after '=' or after the letter, or NULL. `as` is the option as it was
 * typed. */
static int take_option(struct parser *p, const struct opt *o, const char *value, const char *as)
{
    bool *seen = &p->seen[o - p->set->options], repeated = *seen;
    *seen = true;
    if (!opt_takes_value(o)) {
        if (value)
            return err_set(p->err, ERR_USAGE, "%s takes no value", as);
        *(bool *)o->value = true;
        return 0;
    }
    if (!value) {
        if (p->next >= p->argc)
            return err_set(p->err, ERR_USAGE, "%s needs a value (%s)", as,
                           o->argument ? o->argument : "VALUE");
        value = p->argv[p->next++];
    }
    return opt_give(o, value, repeated, as, p->err);
}

static int take_long(struct parser *p, const char *arg, bool *help)
{
    char name[LIMIT_OPT_NAME_BYTES], as[LIMIT_OPT_NAME_BYTES + 2], text[SHOWN_BYTES + 8];
    size_t len = strcspn(arg + 2, "=");
    const struct opt *o = nullptr;
    if (len < sizeof(name)) {
        memcpy(name, arg + 2, len);
        name[len] = '\0';
        if (strcmp(name, "help") == 0 && arg[2 + len] == '\0') {
            *help = true;
            return 0;
        }
        o = opt_find(p->set, name);
    }
    if (!o && opt_find(p->set, "token-file") && len < sizeof(name) &&
        (strcmp(name, "token") == 0 || strstr(name, "password")))
        return err_caused(
            p->err, ERR_USAGE, CAUSE_UNKNOWN_OPTION,
            "unknown option '--%s': a secret cannot be an argument; use --token-file or "
            "--password-file",
            name);
    if (!o)
        return err_caused(p->err, ERR_USAGE, CAUSE_UNKNOWN_OPTION,
                          "unknown option '%s' (see %s --help)", shown(arg, text), p->set->program);
    memcpy(as, "--", 2);
    memcpy(as + 2, name, len + 1);
    return take_option(p, o, arg[2 + len] == '=' ? arg + 2 + len + 1 : nullptr, as);
}

const struct opt *opt_find_letter(const struct opt_set *set, char letter)
{
    for (size_t i = 0; i < set->option_count; i++)
        if (set->options[i].letter == letter)
            return &set->options[i];
    return nullptr;
}

/* Handles short options: -a, -ab (two flags), -o value, and -ovalue. */
static int take_letters(struct parser *p, const char *arg, bool *help)
{
    for (const char *at = arg + 1; *at; at++) {
        const char as[] = {'-', *at, '\0'};
        const struct opt *o = opt_find_letter(p->set, *at);
        if (!o && *at == 'h') {
            *help = true;
            return 0;
        }
        if (!o) {
            char text[SHOWN_BYTES + 8];
            if (isdigit((unsigned char)arg[1]))
                return err_caused(p->err, ERR_USAGE, CAUSE_UNKNOWN_OPTION,
                                  "unknown option '%s'; if this is a value, put -- before it",
                                  shown(arg, text));
            return err_caused(p->err, ERR_USAGE, CAUSE_UNKNOWN_OPTION,
                              "unknown option '%s' (see %s --help)",
                              at == arg + 1 && at[1] ? shown(arg, text) : as, p->set->program);
        }
        if (opt_takes_value(o))
            return take_option(p, o, at[1] ? at + 1 : nullptr, as);
        int code = take_option(p, o, nullptr, as);
        if (code < 0)
            return code;
    }
    return 0;
}

static bool is_negative_operand(const struct opt_set *set, const char *arg)
{
    return set->negative_operands && isdigit((unsigned char)arg[1]) &&
           (arg[2] != '\0' || !opt_find_letter(set, arg[1]));
}

int opt_parse(const struct opt_set *set, int argc, char **argv, bool stop_at_operand,
              const char **operands, int *operand_count, bool *help, bool *seen, struct err *err)
{
    struct parser p = {.set = set, .argc = argc, .argv = argv, .next = 1, .seen = seen, .err = err};
    bool ended = false, none_seen[OPT_OPTIONS_MAX] = {false};
    int count = 0;
    ASSERT(set->option_count <= OPT_OPTIONS_MAX);
    if (!seen)
        p.seen = none_seen;
    *help = false;
    while (p.next < argc) {
        const char *arg = argv[p.next++];
        int code = 0;
        if (ended || arg[0] != '-' || arg[1] == '\0' || is_negative_operand(set, arg)) {
            ended = ended || stop_at_operand;
            operands[count++] = arg;
        } else if (strcmp(arg, "--") == 0) {
            ended = true;
        } else if (arg[1] == '-') {
            code = take_long(&p, arg, help);
        } else {
            code = take_letters(&p, arg, help);
        }
        if (code < 0)
            return code;
        if (*help)
            break;
    }
    *operand_count = count;
    return 0;
}
