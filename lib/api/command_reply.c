/*
 * The reply has these little-endian fields, shown with their sizes in bytes:
 *
 *   flags 1 | status 23 | index 8 | version 8 | timestamp 8 | numbers 128 | results
 *
 * The status is the name of an error code, padded with NULs, because the numbers of internal codes
 * differ between releases.
 */
#include "lib/api/command_reply.h"

#include <bsd/sys/endian.h>
#include <stdio.h>
#include <string.h>

enum { FLAG_REPLAYED = 1, FLAG_HELD = 2, FLAG_RESULTS_GONE = 4, FLAGS = 7 };

enum {
    AT_STATUS = 1,
    AT_INDEX = 24,
    AT_VERSION = AT_INDEX + 8,
    AT_TIMESTAMP = AT_VERSION + 8,
    AT_NUMBERS = AT_TIMESTAMP + 8,
    AT_RESULTS = AT_NUMBERS + BATCH_EXISTED_BYTES,
};

int command_reply_encode(const struct api_response *response, struct buf *out)
{
    const struct apply_result *r = response->written;
    uint8_t head[AT_RESULTS] = {};
    head[0] = (uint8_t)((r->replayed ? FLAG_REPLAYED : 0) | (r->existed ? FLAG_HELD : 0) |
                        (response->results_gone ? FLAG_RESULTS_GONE : 0));
    snprintf((char *)head + AT_STATUS, AT_INDEX - AT_STATUS, "%s", err_name(r->status));
    le64enc(head + AT_INDEX, r->index);
    le64enc(head + AT_VERSION, r->version);
    le64enc(head + AT_TIMESTAMP, r->timestamp_ms);
    memcpy(head + AT_NUMBERS, r->batch_existed, BATCH_EXISTED_BYTES);
    int code = buf_append(out, head, sizeof(head));
    return code ? code : buf_append(out, response->results.data, response->results.len);
}

int command_reply_decode(struct slice in, struct slice steps, struct apply_result *storage,
                         struct api_response *response)
{
    if (in.len < AT_RESULTS || (in.data[0] & ~FLAGS) || in.data[AT_INDEX - 1] != 0)
        return ERR_CORRUPT;
    const char *status = (const char *)in.data + AT_STATUS;
    *storage = (struct apply_result){.index = le64dec(in.data + AT_INDEX),
                                     .status = err_by_name(status),
                                     .replayed = in.data[0] & FLAG_REPLAYED,
                                     .existed = in.data[0] & FLAG_HELD,
                                     .version = le64dec(in.data + AT_VERSION),
                                     .timestamp_ms = le64dec(in.data + AT_TIMESTAMP)};
    memcpy(storage->batch_existed, in.data + AT_NUMBERS, BATCH_EXISTED_BYTES);
    response->written = storage;
    response->results = slice_of(in.data + AT_RESULTS, in.len - AT_RESULTS);
    response->results_gone = in.data[0] & FLAG_RESULTS_GONE;
    if (strcmp(status, err_name(storage->status)) != 0)
        return ERR_CORRUPT;
    if (response->results_gone)
        return response->results.len == 0 ? 0 : ERR_CORRUPT;
    return txn_results_fit(steps, storage, response->results) ? 0 : ERR_CORRUPT;
}
