/*
 * HTML reports: the page layout that they share, and the escaping of text. A report is a single
 * file without scripts, and its Content-Security-Policy forbids loading other resources. These
 * functions do not report write errors, so the caller must check ferror.
 */
#ifndef RAFTKV_BASE_HTML_H
#define RAFTKV_BASE_HTML_H

#include <stdio.h>

#include "lib/base/buf.h"

enum { HTML_COLOURS = 6 }; /* the CSS classes c0, c1, … */

enum html_tone { HTML_GOOD, HTML_UNSURE, HTML_BAD };

struct html_page {
    const char *title;
    const char *verdict; /* a word or two beside the title; NULL: none */
    enum html_tone tone; /* selects the verdict's colour */
    const char *style;   /* additional CSS for this kind of page; NULL: none */
};

/* Writes everything that precedes the content: title, verdict, date and the running command. */
void html_begin(FILE *out, const struct html_page *page);
void html_end(FILE *out);

/* Writes text, escaped for use in element content or in attributes. Invalid UTF-8, and control
 * characters other than newline and tab, are replaced by question marks. */
void html_put(FILE *out, const char *text);
void html_put_slice(FILE *out, struct slice text);
/* Writes escaped text between two pieces of markup. */
void html_between(FILE *out, const char *open, const char *text, const char *close);
/* Writes a labelled number in large type. Use it inside <dl class="tiles">. */
[[gnu::format(printf, 3, 4)]] void html_tile(FILE *out, const char *name, const char *fmt, ...);

/* A draft collects in memory what is printed to `file`. The struct must not move while it is
 * open. */
struct html_draft {
    FILE *file;
    char *text;
    size_t bytes;
};

FILE *html_draft_open(struct html_draft *d);
/* Closes the draft and returns its text, which the caller frees with free. */
char *html_draft_close(struct html_draft *d);
/* Both functions close the draft. html_draft_put writes it to a page as escaped text.
 * html_draft_append appends it to `out` unchanged, or returns ERR_TOO_LARGE. */
void html_draft_put(struct html_draft *d, FILE *out);
int html_draft_append(struct html_draft *d, struct buf *out);

#endif
