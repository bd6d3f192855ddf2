/*
 * A bundle is a request in which a follower forwards several writes to the leader. Only members send
 * it. Decoding is safe on any input, and borrows from it.
 *
 *     request = { flags u8, length u32, a command as in the log }…
 *     reply   = { position u8, length u32, result }…               in the order in which the writes have ended
 *     result  = 0 u8, index u64, as in command_reply.h  |  1 u8, an error as in shard_codec.h  |  2 u8
 *
 * The last result says that the write has changed nothing and has returned too much, so it must be sent again alone.
 * Integers are little endian. The only flag is 1, for api_request.via_etcd.
 */
#ifndef RAFTKV_SERVER_BUNDLE_CODEC_H
#define RAFTKV_SERVER_BUNDLE_CODEC_H

#include "lib/server/shard/shard_codec.h"

enum {
    BUNDLE_WRITES = 32,
    BUNDLE_WRITE_BYTES = 64 << 10, /* a larger command gains nothing from sharing a request */
    BUNDLE_BYTES = BUNDLE_WRITES * (BUNDLE_WRITE_BYTES + 5),
    BUNDLE_RESULTS_BYTES = 64 << 10, /* of a branch that returns rows */
};

/* Returns whether a bundle may hold the command. It may not if a branch both changes something and returns rows, whose
 * size nobody knows beforehand. A queue and a session are changed by every branch. */
bool bundle_admits(const struct command *c);
/* Returns whether the results of such a command are too large for a bundle. */
bool bundle_excludes(const struct command *c, const struct api_response *response);

/* Appends a put, delete, batch or API_COMMAND of at most BUNDLE_WRITE_BYTES. */
void bundle_write_append(const struct api_request *q, struct buf *out);
/* Decodes the next write, and advances `*rest`. It sets the arguments, the session and caller.who of `q`, which
 * points to `storage`. Returns false at the end and at a malformed write; only in the former case is `*rest` empty. */
bool bundle_write_next(struct slice *rest, struct api_request *q, struct command *storage);

/* A `response` of NULL asks to send the write alone. Returns false, and leaves `out` as it was, if the result does not
 * fit. */
bool bundle_result_append(unsigned position, const struct api_response *response, struct buf *out);
/* Finds the result of each position. Those that are missing, or follow a malformed one, are empty. */
void bundle_results_split(struct slice reply, struct slice results[BUNDLE_WRITES]);
bool bundle_result_is_alone(struct slice result);
/* The caller passes `out` to shard_response_release, also after a failure. */
bool bundle_result_decode(const struct api_request *q, struct slice result,
                          struct decoded_response *out);

#endif
