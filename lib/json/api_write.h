/* The parts of the client API that other documents contain. They go to a writer that the caller has begun. */
#ifndef RAFTKV_JSON_API_WRITE_H
#define RAFTKV_JSON_API_WRITE_H

#include "lib/base/json_writer.h"

struct api_error;
struct api_fault;
struct key_range;
struct reply_item;
struct row;

/* These write fields into the open object. */
void api_error_fields(struct json_writer *w, const struct api_error *e); /* the field "error" */
void api_item_fields(struct json_writer *w, const struct row *row, bool with_value);
void api_range_fields(struct json_writer *w, struct key_range range); /* omits an unbounded end */
void reply_item_fields(struct json_writer *w, const struct reply_item *item);

int api_fault_write(struct json_writer *w, const struct api_fault *f); /* a whole object */

#endif
