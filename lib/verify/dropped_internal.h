/* The list of what a salvage drops, as lines of text and as JSON. */
#ifndef RAFTKV_VERIFY_DROPPED_INTERNAL_H
#define RAFTKV_VERIFY_DROPPED_INTERNAL_H

#include <stdio.h>

#include "lib/base/json_writer.h"
#include "lib/store/salvage/salvage.h"
#include "lib/verify/salvage.h"

struct dropped_list {
    const struct salvage_options *options;
    const struct finding_sink *sink;
    struct json_writer json; /* its file may be NULL */
    size_t count;
    bool incomplete;
};

int dropped_list_open(struct dropped_list *l, struct err *err); /* its first two fields are set */
void dropped_list_add(void *list, const struct dropped *d);
/* Returns `code`, or an error of the JSON file. That file is deleted if either is not 0. */
int dropped_list_close(struct dropped_list *l, int code, struct err *err);

#endif
