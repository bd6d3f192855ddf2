/*
 * Reports as HTML pages: the frame that they share, and text that stays text. A report is one file
 * without scripts; its policy forbids it to load anything. The caller looks at ferror.
 */
#ifndef RAFTKV_BASE_HTML_H
#define RAFTKV_BASE_HTML_H

#include <stdio.h>

#include "lib/base/buf.h"

enum { HTML_COLOURS = 6 }; /* the classes c0, c1, … */

enum html_tone { HTML_GOOD, HTML_UNSURE, HTML_BAD };

struct html_page {
    const char *title;
    const char *verdict; /* a word or two beside the title; NULL: none */
    enum html_tone tone; /* of the verdict */
    const char *style;   /* CSS of this kind of page; NULL: none */
};

/* All up to the content: title, verdict, the date, and the command that runs. */
void html_begin(FILE *out, const struct html_page *page);
void html_end(FILE *out);

/* The text as it is to be read, in attributes too. Bytes that are no UTF-8, and control characters
 * but for newline and tab, become question marks. */
void html_put(FILE *out, const char *text);
void html_put_slice(FILE *out, struct slice text);
/* The same between two pieces of markup. */
void html_between(FILE *out, const char *open, const char *text, const char *close);
/* A figure in large type, inside of <dl class="tiles">. */
void html_tile(FILE *out, const char *name, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* Collects what is printed to `file`, in memory. It must not be moved while it is open. */
struct html_draft {
    FILE *file;
    char *text;
    size_t bytes;
};

FILE *html_draft_open(struct html_draft *d);
/* Each closes it. The first puts it into a page as text; the second appends it as it is, or returns
 * ERR_TOO_LARGE. */
void html_draft_put(struct html_draft *d, FILE *out);
int html_draft_append(struct html_draft *d, struct buf *out);

#endif
