/*
 * Recorded histories as text, in three formats, into events (history.h). A parser is fed with what
 * has been read so far and takes whole lines, maps or objects from its front.
 *
 *     json     one JSON object a line, as raftkv-bench and raftkv-check write it; also objects that
 *              are spread over lines or stand in an array. If the first object has "f" instead of
 *              "op", the objects are Jepsen's operations
 *     jepsen   lines of a Jepsen log or its history.txt, "3\t:invoke\t:write\t4"
 *     edn      maps, in a vector or list or one after the other
 *
 * Among Jepsen's operations there are read, write and cas of a register, or of many (:value [KEY VALUE]),
 * and get, put, append and delete, where "" and absent are the same.
 */
#ifndef RAFTKV_HISTORY_PARSE_H
#define RAFTKV_HISTORY_PARSE_H

#include "lib/history/history.h"

enum history_format { HISTORY_AUTO, HISTORY_JSON, HISTORY_JEPSEN, HISTORY_EDN };

enum { HISTORY_UNIT_BYTES_MAX = 256 << 20 }; /* of a line or map */

struct history_parser {
    struct history *history;
    const char *name; /* of the file, for messages; borrowed */
    enum history_format format;
    uint32_t line;       /* of what comes next */
    char bracket;        /* EDN, JSON: the one that is open, or 0 */
    bool is_log;         /* Jepsen: lines that are no operations tell something else */
    bool spread;         /* JSON: objects may begin and end anywhere in a line */
    bool jepsen_objects; /* JSON: the objects are Jepsen's operations */
    struct buf scratch;  /* of one string */
};

/* HISTORY_AUTO: the first bytes that are no blanks tell. */
void history_parser_init(struct history_parser *p, struct history *h, const char *name,
                         enum history_format format);
void history_parser_release(struct history_parser *p);
/*
 * Takes what is whole in `bytes`; `used` tells how many bytes that was. `last`: nothing comes
 * after them, so everything is taken. ERR_BAD_REQUEST with "NAME:LINE: what".
 */
int history_parse(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                  struct err *err);
const char *history_format_name(enum history_format format);

#endif
