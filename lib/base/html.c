/* The common layout of HTML reports; see html.h. */
#include "lib/base/html.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/program.h"
#include "lib/base/version.h"

static const unsigned char html_page_css[] = {
#embed "page.css" suffix(, )
    0};
static const unsigned char html_report_css[] = {
#embed "html.css" suffix(, )
    0};

/* ---- text ---- */

/* Returns the length of the first character, or 0 if it cannot be displayed. */
static size_t character_bytes(const uint8_t *text, size_t left)
{
    if (text[0] < 0x80)
        return !iscntrl(text[0]) || text[0] == '\n' || text[0] == '\t';
    size_t bytes = text[0] >= 0xf0 ? 4 : text[0] >= 0xe0 ? 3 : 2;
    return bytes <= left && utf8_valid(text, bytes) ? bytes : 0;
}

void html_put_slice(FILE *out, struct slice text)
{
    static const char *const entities[UINT8_MAX + 1] = {
        ['&'] = "&amp;", ['<'] = "&lt;", ['>'] = "&gt;", ['"'] = "&quot;", ['\''] = "&#39;"};
    for (size_t at = 0; at < text.len;) {
        size_t bytes = character_bytes(text.data + at, text.len - at);
        const char *instead = bytes == 0 ? "?" : entities[text.data[at]];
        if (instead)
            fputs(instead, out);
        else
            fwrite(text.data + at, 1, bytes, out);
        at += instead ? 1 : bytes;
    }
}

void html_put(FILE *out, const char *text)
{
    html_put_slice(out, slice_str(text));
}

void html_between(FILE *out, const char *open, const char *text, const char *close)
{
    fputs(open, out);
    html_put(out, text);
    fputs(close, out);
}

void html_tile(FILE *out, const char *name, const char *fmt, ...)
{
    char figure[64];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(figure, sizeof(figure), fmt, ap);
    va_end(ap);
    html_between(out, "<div><dt>", name, "</dt>");
    html_between(out, "<dd>", figure, "</dd></div>\n");
}

/* ---- drafts, which fail only when memory runs out ---- */

FILE *html_draft_open(struct html_draft *d)
{
    d->file = open_memstream(&d->text, &d->bytes);
    ASSERT(d->file);
    return d->file;
}

char *html_draft_close(struct html_draft *d)
{
    ASSERT(fclose(d->file) == 0);
    return d->text;
}

void html_draft_put(struct html_draft *d, FILE *out)
{
    html_draft_close(d);
    html_put_slice(out, slice_of(d->text, d->bytes));
    free(d->text);
}

int html_draft_append(struct html_draft *d, struct buf *out)
{
    html_draft_close(d);
    int code = buf_append(out, d->text, d->bytes);
    free(d->text);
    return code;
}

/* ---- page layout ---- */

/* Prints the word, quoted if necessary so that a shell reads it as one word. */
static void print_word(FILE *out, const char *word)
{
    bool plain = word[0] != '\0';
    for (const char *c = word; *c; c++)
        plain = plain && (isalnum((unsigned char)*c) || strchr("%+,-./:=@_", *c));
    fputs(plain ? " " : " '", out);
    for (; *word; word++)
        if (*word == '\'')
            fputs("'\\''", out);
        else
            fputc(*word, out);
    fputs(plain ? "" : "'", out);
}

static void put_origin(FILE *out)
{
    char *const *words = program_arguments();
    time_t now = (time_t)(clock_wall_ms() / 1000);
    struct tm utc;
    char date[32];
    strftime(date, sizeof(date), "%Y-%m-%d %H:%M", gmtime_r(&now, &utc));
    fprintf(out, "<p class=\"dim\"><time>%s</time> UTC · RaftKV " RAFTKV_VERSION "</p>\n", date);
    if (!words)
        return;
    struct html_draft command;
    fputs(basename(words[0]), html_draft_open(&command));
    while (*++words)
        print_word(command.file, *words);
    fputs("<code id=\"command\">", out);
    html_draft_put(&command, out);
    fputs("</code>\n", out);
}

void html_begin(FILE *out, const struct html_page *page)
{
    static const char *const tones[] = {
        [HTML_GOOD] = "good", [HTML_UNSURE] = "warn", [HTML_BAD] = "bad"};
    fputs("<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n"
          "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
          "<meta http-equiv=\"Content-Security-Policy\" "
          "content=\"default-src 'none'; style-src 'unsafe-inline'\">\n<title>",
          out);
    html_put(out, page->title);
    if (page->verdict)
        html_between(out, ": ", page->verdict, "");
    fprintf(out, "</title>\n<style>\n%s%s%s</style></head><body>\n<header>", html_page_css,
            html_report_css, page->style ? page->style : "");
    html_between(out, "<h1>", page->title, "</h1>\n");
    if (page->verdict) {
        fprintf(out, "<strong id=\"verdict\" class=\"%s\"", tones[page->tone]);
        html_between(out, ">", page->verdict, "</strong>\n");
    }
    put_origin(out);
    fputs("</header><main>\n", out);
}

void html_end(FILE *out)
{
    fputs("</main></body></html>\n", out);
}
