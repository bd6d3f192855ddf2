/*
 * Helpers shared by lib/json, mostly for reading jansson's objects strictly.
 *
 * A reader remembers its first error and can still be called afterwards, so a decoder is a plain
 * list of fields with one check at the end. After an error, all results are zero or empty.
 */
#ifndef RAFTKV_JSON_JSON_INTERNAL_H
#define RAFTKV_JSON_JSON_INTERNAL_H

#include <jansson.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/json_writer.h"
#include "lib/base/limits.h"

/* A writer for the client API and the messages between members, whose integers every reader must get exactly. */
#define API_JSON_TO(out) JSON_TO(out, .exact = true)

/* ---- reading ---- */

/* How fields that the decoder did not read are treated. MEMBERS_EXACT rejects them, for requests
 * and peer messages. MEMBERS_MORE ignores them, for responses, which may come from a newer
 * release. */
enum json_rule { MEMBERS_EXACT, MEMBERS_MORE };

enum { JSON_MEMBERS_MAX = 32, JSON_WHERE_BYTES = 48 };

struct json_reader {
    const json_t *object;
    char where[JSON_WHERE_BYTES]; /* the path for messages: "", "index." or "members[2]." */
    int code;                     /* the first error */
    struct err *err;
    size_t read_count;
    const char *read[JSON_MEMBERS_MAX]; /* the names of the fields that were read; static strings */
};

/* Parses text whose root is an object that is nested no deeper than `depth_max` (1 means flat).
 * The depth is checked first, so that untrusted input cannot make the parser recurse deeply. The
 * caller releases `*root` with json_decref. */
int json_parse_object(struct slice text, unsigned depth_max, json_t **root, struct err *err);
/* Returns an upper bound on the values that parsing the text would allocate. */
size_t json_values_bound(struct slice text);

void json_reader_init(struct json_reader *r, const json_t *object, struct err *err);
/* Returns the first error. With MEMBERS_EXACT, a field that was not read is ERR_BAD_REQUEST. */
int json_reader_end(struct json_reader *r, enum json_rule rule);
/* Records ERR_BAD_REQUEST with the message "field 'WHEREname' …", unless there is an earlier
 * error. */
[[gnu::format(printf, 3, 4)]] int json_reader_fail(struct json_reader *r, const char *name,
                                                   const char *fmt, ...);

/* Returns a field of any type, or NULL if it is absent, which is an error if it is `required`. */
const json_t *json_read(struct json_reader *r, const char *name, bool required);
/* These return whether the field is present and valid. Otherwise *out is zero or empty. */
bool json_read_u64(struct json_reader *r, const char *name, bool required, uint64_t *out);
bool json_read_bool(struct json_reader *r, const char *name, bool required, bool *out);
/* The result is borrowed from the document. It is NUL-terminated, but may also contain NULs. */
bool json_read_string(struct json_reader *r, const char *name, bool required, struct slice *out);
bool json_text_is(struct slice text, const char *word);
/* Copies a string into `out` with a terminating NUL. A string that contains a NUL or is longer
 * than out_bytes - 1 is an error. */
bool json_read_text(struct json_reader *r, const char *name, bool required, char *out,
                    size_t out_bytes);
bool json_read_lease(struct json_reader *r, const char *name, bool required, uint64_t *out);
bool json_read_hex64(struct json_reader *r, const char *name, bool required, uint64_t *out);
bool json_read_hex128(struct json_reader *r, const char *name, bool required, struct digest *out);
/* Like json_read_text, but the text must be a valid name or URL of a member (kv/command.h). */
bool json_read_name(struct json_reader *r, const char *name, bool required,
                    char out[LIMIT_NAME_BYTES + 1]);
void json_read_zone(struct json_reader *r, const char *name, bool required,
                    char out[LIMIT_ZONE_BYTES + 1]); /* null is read as "" */
bool json_read_url(struct json_reader *r, const char *name, bool required,
                   char out[LIMIT_URL_BYTES + 1]);
/* Reads bytes from either the field `name` or the field `name_base64`; having both is an error.
 * Both names must be static strings. */
bool json_read_bytes(struct json_reader *r, const char *name, const char *name_base64,
                     bool required, size_t bytes_max, struct buf *out);
/* Joins an array of URLs with commas in `out`, which has MIRROR_URLS_BYTES, and returns their number. */
size_t json_read_urls(struct json_reader *r, const char *name, char *out);
const json_t *json_read_array(struct json_reader *r, const char *name, bool required);
/* Initialises `inner` to read the object in field `name`. Returns false if the field is absent,
 * null or not an object. */
bool json_read_object(struct json_reader *r, const char *name, bool required,
                      struct json_reader *inner);
/* Initialises `inner` to read element i of `array`, which is the value of field `name`. */
bool json_read_element(struct json_reader *r, const char *name, const json_t *array, size_t i,
                       struct json_reader *inner);
/* Ends an inner reader, and passes its error on to the outer one. */
void json_read_close(struct json_reader *r, struct json_reader *inner, enum json_rule rule);

#endif
