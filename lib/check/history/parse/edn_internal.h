/*
 * A reader for EDN, the data format of Clojure. It reads one form at a time: a symbol, keyword,
 * number, string or bracketed collection. The contents of a collection are returned as text,
 * which can be read in the same way.
 */
#ifndef RAFTKV_HISTORY_EDN_INTERNAL_H
#define RAFTKV_HISTORY_EDN_INTERNAL_H

#include <stdint.h>

#include "lib/base/buf.h"

struct edn_text {
    const uint8_t *at, *end;
    const char *why; /* the syntax error; NULL after a failure if the text ended too early */
};

enum edn_type { EDN_SYMBOL, EDN_KEYWORD, EDN_NUMBER, EDN_STRING, EDN_VECTOR, EDN_MAP, EDN_OTHER };

struct edn_form {
    enum edn_type type;
    struct slice text; /* without its colon, quotes, brackets or tag */
};

struct edn_text edn_text_of(struct slice text);
/* Sets `why` and returns false. */
bool edn_fail(struct edn_text *t, const char *why);
/* Skips white space, commas, comments, and forms that "#_" discards. */
bool edn_skip(struct edn_text *t);
/* Reads the next form. Returns false if there is none or it is malformed. */
bool edn_next(struct edn_text *t, struct edn_form *f);
/* Decodes the escapes in a string. `out` must be at least as long as `s`. */
bool edn_unescape(struct slice s, uint8_t *out, size_t *len);
/* Returns a number's canonical text, such as 1 for 1.0, 1N and 1.00M. */
struct slice edn_number(struct slice s);

#endif
