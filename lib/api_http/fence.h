/* The syntax of the header RaftKV-If, which is a list of KEY=VERSION with percent-encoded keys. */
#ifndef RAFTKV_API_HTTP_FENCE_H
#define RAFTKV_API_HTTP_FENCE_H

#include "lib/api/api.h"

/* Parses the next element, and copies its key to `space`, which is as long as the list. `*list` is NULL
 * after the last element. */
int fence_parse(const char **list, uint8_t *space, struct api_fence *fence, struct err *err);

#endif
