#include "lib/base/complete.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"

enum { OFFERS_BYTES = 4 << 20 };

struct line {
    const struct program *program;
    struct completion c;
    bool ended;                               /* "--" has ended the options */
    const struct opt *given[OPT_OPTIONS_MAX]; /* the options that have been given a value */
    size_t given_count;
};

/* ---- offers ---- */

static bool printable(struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.data[i];
        if (byte < ' ' || byte == 0x7f || (i > 0 && text.data[i - 1] == 0xc2 && byte < 0xa0))
            return false;
    }
    return utf8_valid(text.data, text.len);
}

void complete_offer(struct completion *c, struct slice text, const char *meaning)
{
    size_t typed = strlen(c->part);
    struct slice before = slice_of(c->word, (size_t)(c->part - c->word));
    if (text.len == 0 || text.len < typed || memcmp(text.data, c->part, typed) != 0 ||
        (text.data[0] == '-' && !c->dashes) || !printable(before) || !printable(text))
        return;
    buf_printf(&c->offers, "%.*s%.*s%s%s\n", (int)before.len, c->word, (int)text.len,
               (const char *)text.data, meaning ? "\t" : "", meaning ? meaning : "");
}

void complete_behind(struct completion *c, const char *separators)
{
    for (const char *at; (at = strpbrk(c->part, separators)) != nullptr;)
        c->part = at + 1;
}

/* Adds the candidates for a word of a usage line, such as "FILE", "KEY" or "transfer". */
static void offer_for(struct line *l, const char *what)
{
    if (islower((unsigned char)what[0]))
        complete_offer(&l->c, slice_str(what), nullptr);
    else if (strstr(what, "FILE") || strstr(what, ".json"))
        l->c.kind = "files";
    else if (strstr(what, "DIR"))
        l->c.kind = "directories";
    else if (l->program->complete)
        l->program->complete(&l->c, what);
}

/* ---- options ---- */

/* Returns option i, counting the command's options first and then the global ones, or NULL. */
static const struct opt *option_at(const struct line *l, size_t i)
{
    const struct program_command *command = l->c.command ? l->c.command : l->program->otherwise;
    size_t own = command ? command->option_count : 0;
    if (command && i < own)
        return &command->options[i];
    return i - own < l->program->option_count ? &l->program->options[i - own] : nullptr;
}

/* Finds the option that takes a value in a word such as "--name", "--name=value", "-o" or
 * "-vovalue". Sets `value` if the word includes one. */
static const struct opt *option_in(const struct line *l, const char *word, const char **value)
{
    bool by_name = word[1] == '-';
    for (const char *at = word + 1 + by_name; *at; at++) {
        size_t len = by_name ? strcspn(at, "=") : 1;
        const struct opt *o;
        for (size_t i = 0; (o = option_at(l, i)) != nullptr; i++) {
            bool same = by_name ? slice_compare(slice_of(at, len), slice_str(o->name)) == 0
                                : o->letter == *at;
            if (same && opt_takes_value(o)) {
                *value = at[len] ? at + len + by_name : nullptr;
                return o;
            }
        }
        if (by_name)
            break;
    }
    return nullptr;
}

static void offer_value(struct line *l)
{
    const struct opt *o = l->c.option;
    l->c.dashes = true;
    for (const char *const *word = o->words; word && *word; word++)
        complete_offer(&l->c, slice_str(*word), nullptr);
    if (!o->words && o->argument)
        offer_for(l, o->argument);
}

static void offer_options(struct line *l)
{
    const struct opt *o;
    char name[128];
    l->c.dashes = true;
    for (size_t i = 0; (o = option_at(l, i)) != nullptr; i++) {
        snprintf(name, sizeof(name), "--%s", o->name);
        if (o->type != OPT_ASK)
            complete_offer(&l->c, slice_str(name), o->help);
    }
    complete_offer(&l->c, slice_str("--help"), "show the help");
    if (!l->c.command)
        complete_offer(&l->c, slice_str("--version"), "show the version");
}

/* ---- operands ---- */

/* Returns the word that follows the operands typed so far in one form of a usage line, such as
 * "add KIND [NAME=VALUE…]", or NULL if there is none. */
static const char *next_in_form(const struct completion *c, char *form)
{
    int at = 0;
    for (char *what; (what = strtok_r(form, " []", &form)) != nullptr;) {
        char *repeats = strstr(what, "…");
        if (strncmp(what, "--", 2) == 0 && what[2])
            strtok_r(form, " []", &form);
        if (strncmp(what, "--", 2) == 0 || strcmp(what, "options") == 0)
            continue;
        if (repeats)
            *repeats = '\0';
        if (repeats || at == c->operand_count)
            return what;
        if (islower((unsigned char)what[0]) && strcmp(what, c->operands[at]) != 0)
            break;
        at++;
    }
    return nullptr;
}

/* Returns whether a form of a usage line begins with an option that has been given. */
static bool is_chosen(const struct line *l, const char *form)
{
    form += strspn(form, " ");
    if (strncmp(form, "--", 2) != 0)
        return false;
    const struct slice name = slice_of(form + 2, strcspn(form + 2, " "));
    for (size_t i = 0; i < l->given_count; i++)
        if (slice_compare(name, slice_str(l->given[i]->name)) == 0)
            return true;
    return false;
}

static void offer_forms(struct line *l, bool chosen)
{
    char *usage = mem_strdup(l->c.command->usage), *rest = usage;
    const char *offered = "";
    for (char *form; !l->c.kind && (form = strsep(&rest, "|")) != nullptr;) {
        const char *what = is_chosen(l, form) == chosen ? next_in_form(&l->c, form) : nullptr;
        if (what && strcmp(what, offered) != 0) {
            offer_for(l, what);
            offered = what;
        }
    }
    mem_free(usage);
}

/* Offers the completions of an operand. The form that an option has chosen comes first, because an
 * answer has either words or files. */
static void offer_operand(struct line *l)
{
    l->c.dashes = l->ended;
    offer_forms(l, true);
    if (l->c.offers.len == 0)
        offer_forms(l, false);
}

/* ---- the line ---- */

static void take_value(struct line *l, const struct opt *o, const char *value)
{
    bool repeated = false;
    for (size_t i = 0; i < l->given_count; i++)
        repeated = repeated || l->given[i] == o;
    if (!repeated && l->given_count < OPT_OPTIONS_MAX)
        l->given[l->given_count++] = o;
    opt_give(o, value, repeated, "", nullptr);
}

/* Processes a word that precedes the one being typed. Returns false if nothing can follow it. */
static bool take_word(struct line *l, const char *word)
{
    struct completion *c = &l->c;
    const char *value = nullptr;
    if (c->option) {
        value = word;
    } else if (!l->ended && strcmp(word, "--") == 0) {
        l->ended = true;
    } else if (!l->ended && word[0] == '-' && word[1]) {
        c->option = option_in(l, word, &value);
    } else if (c->command) {
        c->operands[c->operand_count++] = word;
    } else {
        c->command = program_find(l->program, word);
        l->ended = false;
        return c->command != nullptr;
    }
    if (c->option && value) {
        take_value(l, c->option, value);
        c->option = nullptr;
    }
    return true;
}

static void offer(struct line *l)
{
    struct completion *c = &l->c;
    bool dashed = !c->option && !l->ended && c->word[0] == '-';
    const char *value = nullptr;
    const struct opt *o = dashed ? option_in(l, c->word, &value) : nullptr;
    if (value) {
        c->option = o;
        c->part = value;
    }
    if (c->option) {
        offer_value(l);
    } else if (dashed) {
        offer_options(l);
    } else if (c->command) {
        offer_operand(l);
    } else {
        for (const struct program_command *const *p = l->program->commands; *p; p++)
            if ((*p)->name)
                complete_offer(c, slice_str((*p)->name), (*p)->summary);
        if (l->program->otherwise)
            offer_options(l);
    }
}

char *complete_answer(const struct program *program, int count, char **words)
{
    struct line l = {.program = program};
    struct opt_set globals = {.env_prefix = program->env_prefix,
                              .options = program->options,
                              .option_count = program->option_count};
    bool *seen = mem_calloc(program->option_count + 1, sizeof(*seen)), known = true;
    struct buf answer;
    opt_environment(&globals, seen, nullptr);
    mem_free(seen);
    l.c.word = l.c.part = count > 0 ? words[count - 1] : "";
    l.c.operands = mem_calloc((size_t)count + 1, sizeof(*l.c.operands));
    buf_init(&l.c.offers, OFFERS_BYTES);
    for (int i = 0; known && i < count - 1; i++)
        known = take_word(&l, words[i]);
    if (known)
        offer(&l);
    buf_init(&answer, OFFERS_BYTES + 16);
    buf_printf(&answer, "%s\n", l.c.kind ? l.c.kind : "words");
    buf_append(&answer, l.c.offers.data, l.c.offers.len);
    buf_release(&l.c.offers);
    mem_free(l.c.operands);
    return (char *)buf_take(&answer, nullptr);
}

bool complete_main(const struct program *program, int argc, char **argv)
{
    if (argc < 2 || strcmp(argv[1], COMPLETE_COMMAND) != 0)
        return false;
    char *answer = complete_answer(program, argc - 2, argv + 2);
    fputs(answer, stdout);
    mem_free(answer);
    return true;
}
