/* The fields of a line of the audit log. Each function appends to a JSON object that has begun. */
#ifndef RAFTKV_SERVER_AUDIT_INTERNAL_H
#define RAFTKV_SERVER_AUDIT_INTERNAL_H

#include "lib/api/api.h"

enum {
    AUDIT_TEXT_BYTES = 512,
    /* No further key is listed once a line has this size. With the texts that may follow, each byte of
     * which can take six, it stays below the 64 KiB of its buffer. */
    AUDIT_CHANGE_KEYS_BYTES = 48 << 10,
    AUDIT_REFUSAL_KEYS_BYTES = 1 << 10,
};

/* Appends the field NAME, or NAME_base64 if the text is not UTF-8. A text of more than AUDIT_TEXT_BYTES is
 * cut, and gets the field NAME_bytes with its length. */
void audit_text(struct buf *line, const char *name, struct slice text);
void audit_word(struct buf *line, const char *name, const char *word); /* it needs no escapes */
void audit_number(struct buf *line, const char *name, uint64_t number);
void audit_id(struct buf *line, const char *name, uint64_t id); /* as a decimal string */

/* Appends what a decoded request concerns, and what the response says about that. For a refusal, this
 * includes the keys that it would have read. */
void audit_subject(struct buf *line, const struct api_call *call,
                   const struct api_response *response, bool refusal);

#endif
