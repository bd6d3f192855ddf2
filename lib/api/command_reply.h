/* The leader's reply to a transaction that a follower has forwarded, once it has been applied. */
#ifndef RAFTKV_API_COMMAND_REPLY_H
#define RAFTKV_API_COMMAND_REPLY_H

#include "lib/api/api.h"

/* Encodes `written`, `results` and `results_gone` of a response. */
int command_reply_encode(const struct api_response *response, struct buf *out);
/* Sets the same fields, of which `written` points to `storage`, and `results` into `in`. `steps` are
 * those of the request. Returns 0 or ERR_CORRUPT. */
int command_reply_decode(struct slice in, struct slice steps, struct apply_result *storage,
                         struct api_response *response);

/* A leader refuses a forwarded command with this text if its own flags allow no long transaction. */
#define COMMAND_LONG_REFUSAL                                                                       \
    "the leader allows no transaction above 1,024 operations or 16 MiB; give all members the "     \
    "same "                                                                                        \
    "--max-txn-ops and --max-request-bytes"

#endif
