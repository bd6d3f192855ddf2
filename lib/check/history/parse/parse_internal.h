/* Helpers that the parsers share. */
#ifndef RAFTKV_HISTORY_PARSE_INTERNAL_H
#define RAFTKV_HISTORY_PARSE_INTERNAL_H

#include "lib/base/json_text.h"
#include "lib/check/history/parse/edn_internal.h"
#include "lib/check/history/parse/parse.h"

enum { PARSE_WHY_BYTES = 256 };

/* Each of these parses one line, map or object at the front of `bytes`, and sets `used` to its
 * length. `used` is 0 if the unit is incomplete, which never happens when `last` is true. */
int history_parse_json(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                       struct err *err);
int history_parse_jepsen(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                         struct err *err);
int history_parse_edn(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                      struct err *err);

/* The fields of a Jepsen event, as uninterpreted forms. A missing field has NULL `text.data`. */
struct parse_operation {
    struct edn_form process, type, f, key, value;
};

/* Adds the event to the history, unless its process is a keyword such as :nemesis. */
int parse_operation(struct history_parser *p, struct parse_operation *o, uint32_t line,
                    struct err *err);

/* Returns true if the JSON object has Jepsen's field "f" and not RaftKV's field "op". */
bool parse_is_jepsen_object(struct history_parser *p, struct slice text);
/* Adds the event in such an object to the history. */
int parse_jepsen_object(struct history_parser *p, struct slice text, uint32_t line,
                        struct err *err);

/* Returns true if the JSON object is a versioned record, which has "record" and not "process". */
bool parse_is_ledger_object(struct history_parser *p, struct slice text);
/* Adds such a record to the history's ledger. `ends` says that the file ends in this line. */
int parse_ledger_object(struct history_parser *p, struct slice text, uint32_t line, bool ends,
                        struct err *err);
/* Reads a string, optionally in base64, and interns it in `in`. */
bool parse_json_bytes(struct json_text *t, struct intern *in, bool base64, uint32_t *id);

/* Opens or closes the single vector, list or array that may enclose all maps or objects. */
int parse_bracket(struct history_parser *p, uint8_t c, uint32_t line, struct err *err);
uint32_t parse_count_lines(struct slice bytes);

/* Sets the message "NAME:LINE: …" and returns ERR_BAD_REQUEST. */
[[gnu::format(printf, 4, 5)]] int parse_fail(const struct history_parser *p, uint32_t line,
                                             struct err *err, const char *fmt, ...);
/* Adds the event to the history, and prefixes any error with file and line. */
int parse_event(struct history_parser *p, const struct history_event *e, struct err *err);

bool slice_is(struct slice s, const char *word);
bool parse_is_blank(uint8_t c);
/* Extracts the next line without trailing white space. Returns false if the line is incomplete. */
bool parse_line(struct slice bytes, bool last, struct slice *line, size_t *used);
/* Parses "invoke", "ok", "fail" or "info". */
bool parse_type(struct slice word, uint8_t *type);
/* Parses a decimal integer from 0 to `max`. */
bool parse_number(struct slice word, uint64_t max, uint64_t *number);
/* Parses one of Jepsen's operation names. Returns false for any other word. */
bool parse_function(struct slice word, uint8_t *kind);

#endif
