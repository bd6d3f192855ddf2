/* The text of --help, made from the table of options. */
#include "lib/base/opt_help.h"

enum { HELP_COLUMN = 32 };

static void put_option(struct buf *b, char letter, const char *name, const char *argument)
{
    size_t start = b->len;
    if (letter)
        buf_printf(b, "  -%c, --%s", letter, name);
    else
        buf_printf(b, "      --%s", name);
    if (argument)
        buf_printf(b, " %s", argument);
    size_t width = 0; /* in characters, not bytes, because of texts such as "URL,…" */
    for (size_t i = start; i < b->len; i++)
        width += (b->data[i] & 0xc0) != 0x80;
    if (width + 2 > HELP_COLUMN) {
        buf_append_byte(b, '\n');
        width = 0;
    }
    buf_printf(b, "%*s", (int)(HELP_COLUMN - width), "");
}

static void put_words(struct buf *b, const struct opt *o)
{
    for (size_t i = 0; o->words[i]; i++)
        buf_printf(b, "%s%s", i ? "|" : "", o->words[i]);
}

void opt_help_list(struct buf *b, const struct opt *options, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct opt *o = &options[i];
        struct buf words;
        buf_init(&words, ERR_TEXT_BYTES);
        const char *argument = o->argument;
        if (o->type == OPT_WORD && !argument) {
            put_words(&words, o);
            argument = (const char *)words.data;
        }
        put_option(b, o->letter, o->name, opt_takes_value(o) ? argument : nullptr);
        buf_append_str(b, o->help);
        if (o->fallback)
            buf_printf(b, " (default: %s)", o->fallback);
        buf_append_byte(b, '\n');
        buf_release(&words);
    }
}

char *opt_help(const struct opt_set *set)
{
    struct buf b;
    buf_init(&b, 1 << 20);
    buf_printf(&b, "Usage: %s %s\n%s\n\nOptions:\n", set->program, set->usage, set->summary);
    opt_help_list(&b, set->options, set->option_count);
    put_option(&b, opt_find_letter(set, 'h') ? 0 : 'h', "help", nullptr);
    buf_append_str(&b, "show this help\n");
    if (set->footer)
        buf_printf(&b, "\n%s", set->footer);
    if (b.data[b.len - 1] != '\n')
        buf_append_byte(&b, '\n');
    return (char *)buf_take(&b, nullptr);
}
