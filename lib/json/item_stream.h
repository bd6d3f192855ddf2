/*
 * The input of raftkv-ctl load, which has any size and arrives in pieces. It is a sequence of JSON values, each an item,
 * an array of items, or an object with such an array in its field "items" or "kvs". An item is a line of a dump, or an
 * element of an export of etcd or Consul.
 */
#ifndef RAFTKV_JSON_ITEM_STREAM_H
#define RAFTKV_JSON_ITEM_STREAM_H

#include "lib/json/client_replies.h"

/* These end the first and the last line of a dump that has several. They are white space behind the item, so that each line
 * remains one object to every reader of JSON. */
constexpr char DUMP_FIRST_MARK[] = " \t \t";
constexpr char DUMP_LAST_MARK[] = "\t \t ";

/* Splits a text into items. Initialize it with item_stream_init. Only the fields before `text` are
 * for the caller. */
struct item_stream {
    uint64_t line, item_line; /* of the next byte, and of the first of the last item; from 1 */
    bool is_nested;           /* an item has been part of an array */
    bool is_partial;          /* the last object around items says that more were left out */
    uint64_t dumps_begun, dumps_ended; /* the numbers of those two marks */
    struct buf text;                   /* the item so far */
    struct buf frame;                  /* the value around the items so far, without them */
    unsigned depth;                    /* within `text` */
    enum { STREAM_OUTSIDE, STREAM_IN_ARRAY, STREAM_AFTER_ITEM, STREAM_AFTER_ARRAY } place;
    bool in_string, escaped, is_item;
    char blanks[sizeof(DUMP_FIRST_MARK)]; /* the spaces and tabs that the line ends with so far */
    size_t blanks_len;
};

void item_stream_init(struct item_stream *s, size_t item_bytes_max);
void item_stream_release(struct item_stream *s);
/* Takes bytes from `rest` up to the end of the next item, and sets `item` to its text, which is valid until the next
 * call. That is empty if `rest` ends first. Returns ERR_BAD_REQUEST or ERR_TOO_LARGE, which concern `item_line`. */
int item_stream_next(struct item_stream *s, struct slice *rest, struct slice *item,
                     struct err *err);
/* Fails if the input has ended within a value. */
int item_stream_end(struct item_stream *s, struct err *err);

enum item_origin { ITEM_OF_DUMP, ITEM_OF_ETCD, ITEM_OF_CONSUL, ITEM_OF_NOTHING };
constexpr size_t ITEM_FIELD_KINDS = 17;

/* An item that has been parsed. It refers to the item's text, and only item_stream.c uses its fields. */
struct item_fields {
    unsigned present;
    unsigned excluded;                   /* the origins that lack one of the fields */
    uint64_t names;                      /* those that have occurred, by their place in the table */
    const char *repeated;                /* one that has occurred twice, or NULL */
    struct slice text[ITEM_FIELD_KINDS]; /* of each value */
    char unknown[ITEM_OF_NOTHING][48]; /* for each excluded origin, the first field that it lacks */
    struct reply_item line;            /* the item as a line of a dump */
    struct err flaw;                   /* why it is no such line; its code is 0 if it is one */
};

/* Parses the text of an item. Fails if the text is not a JSON object. After a success, the caller
 * releases `f`. */
[[nodiscard]] int item_stream_parse(struct slice text, struct item_fields *f, struct err *err);
void item_fields_release(struct item_fields *f);

/* Returns the origin that the item's fields suggest. ITEM_OF_NOTHING is a page or an export without keys. */
enum item_origin item_stream_origin(const struct item_fields *f);
/* Decodes the item as one of that origin. After a success, the caller releases `item`, and must not
 * decode `f` again. An export may lack the value, and `has_value` is then false. A field that no
 * origin has is an error. Of an export's lease, or Consul's session, `item` shows only that there
 * is one. */
int item_stream_decode(struct item_fields *f, enum item_origin origin, struct reply_item *item,
                       struct err *err);

/* What an item states besides its key and value. A number that it does not state is 0. */
struct item_details {
    uint64_t ttl_ms;     /* from "ttl_ms", or else "ttl" */
    uint64_t expires_ms; /* when its lease ends, since 1970 */
    bool has_flags;      /* Consul's flags, other than 0 */
    bool fits_consul;    /* it has no field that an input of consul kv import cannot have */
    bool is_partial;     /* it is a page without keys, and more pages follow */
};
[[nodiscard]] int item_stream_details(const struct item_fields *f, struct item_details *details,
                                      struct err *err);

enum item_look : uint8_t { LOOKS_PLAIN, LOOKS_EITHER, LOOKS_BASE64 };
/* Judges whether a value is in base64. A short word such as "true" is valid base64, but is no evidence of it. */
enum item_look item_stream_look(struct slice value);

#endif
