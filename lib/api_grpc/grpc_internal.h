/*
 * The private declarations of the gRPC front end.
 *
 *   grpc.c      the path of a call, and errors
 *   messages.c  the table of methods, and the responses of raftkv.proto
 *   requests.c  the requests of raftkv.proto
 *   watch.c     the stream of a watch
 *   indexes.c   the messages about indexes
 *   mirror.c    the status of a mirror
 *   shards.c    the map of the shards
 *   writers.c   the report on who writes most
 *   auth.c      the messages of AuthService
 *   health.c    the messages of grpc.health.v1
 *
 * Server reflection does not reach the server, and has a header of its own, reflection.h.
 *
 * UNAVAILABLE is used only for calls that had no effect, because client libraries retry such
 * calls automatically. A write that may have been applied ends with UNKNOWN or
 * DEADLINE_EXCEEDED, and has the trailer raftkv-outcome.
 */
#ifndef RAFTKV_API_GRPC_GRPC_INTERNAL_H
#define RAFTKV_API_GRPC_GRPC_INTERNAL_H

#include "lib/api_grpc/methods.h"
#include "lib/net/grpc/protobuf.h"

grpc_decoder grpc_decode_put, grpc_decode_delete, grpc_decode_get, grpc_decode_scan,
    grpc_decode_txn, grpc_decode_range, grpc_decode_lease, grpc_decode_watch;
api_watch_encoder grpc_encode_event;
extern const struct api_row_encoder grpc_rows;

int grpc_take_read_options(struct grpc_exchange *x, uint64_t consistency, uint64_t min_index,
                           struct err *err);
/* Takes the session and the fences. */
int grpc_take_write_options(struct grpc_exchange *x, struct slice message, struct slice client,
                            uint64_t seq, struct err *err);

grpc_decoder grpc_decode_index_change, grpc_decode_index_list;
grpc_encoder grpc_encode_indexes, grpc_encode_mirror, grpc_encode_shards, grpc_encode_writers;

struct slice grpc_cluster_id(struct digest id, char text[HEX128_BYTES]); /* empty for 0 */
/* Appends URLs that are separated by commas as the repeated field `number`. */
int grpc_put_urls(uint32_t number, const char *urls, struct buf *out);

void grpc_identify(struct grpc_exchange *x); /* fills in the caller */
void grpc_answer_error(const struct grpc_exchange *x, const struct api_error *e);
void grpc_serve_watch(struct server *server, struct grpc_call *call,
                      const struct grpc_method *method);

grpc_decoder grpc_decode_login, grpc_decode_auth_read, grpc_decode_auth_change;
grpc_encoder grpc_encode_auth_read, grpc_encode_auth_change;

grpc_decoder grpc_decode_health_check, grpc_decode_health_watch;
grpc_encoder grpc_encode_health;

#endif
