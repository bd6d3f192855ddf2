/*
 * Parses recorded histories into events (history.h). The caller passes the text that it has read
 * so far, and the parser consumes the complete lines, maps or objects at its front. There are
 * three formats:
 *
 *     json     One JSON object per line, as raftkv-bench and raftkv-check write it. Objects may
 *              also span lines or be elements of an array. If the first object has "f" instead
 *              of "op", the objects are Jepsen's operations. If it has "record", they are
 *              versioned records (ledger.h).
 *     jepsen   Lines of a Jepsen log or of its history.txt, such as "3\t:invoke\t:write\t4".
 *     edn      Maps, in a vector, in a list, or one after the other.
 *
 * Jepsen's operations are read, write and cas, on one register or on many (:value [KEY VALUE]),
 * and get, put, append and delete. In them, "" is the same as an absent value.
 */
#ifndef RAFTKV_HISTORY_PARSE_H
#define RAFTKV_HISTORY_PARSE_H

#include "lib/check/history/history.h"

enum history_format { HISTORY_AUTO, HISTORY_JSON, HISTORY_JEPSEN, HISTORY_EDN };

enum { HISTORY_UNIT_BYTES_MAX = 256 << 20 }; /* maximum size of one line or map */

struct history_parser {
    struct history *history;
    const char *name; /* file name for messages; borrowed */
    enum history_format format;
    uint32_t line;       /* line number of the next input */
    char bracket;        /* EDN and JSON: the open outer bracket, or 0 */
    bool is_log;         /* Jepsen: the file is a log, so lines other than operations are skipped */
    bool spread;         /* JSON: objects may begin and end anywhere in a line */
    bool jepsen_objects; /* JSON: the objects are Jepsen's operations */
    struct buf scratch;  /* buffer for decoding one string */
};

/* With HISTORY_AUTO, the format is detected from the first non-blank bytes. */
void history_parser_init(struct history_parser *p, struct history *h, const char *name,
                         enum history_format format);
void history_parser_release(struct history_parser *p);
/* Parses the complete units at the front of `bytes`, and sets `used` to their length. If `last`
 * is true, no more input follows and everything is consumed. Returns ERR_BAD_REQUEST with a
 * message of the form "NAME:LINE: reason". */
int history_parse(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                  struct err *err);
const char *history_format_name(enum history_format format);

#endif
