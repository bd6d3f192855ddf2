/* Server reflection, grpc.reflection.v1 and v1alpha. It answers from the tables of descriptors.h, and
 * knows nothing about the node or its data. */
#ifndef RAFTKV_API_GRPC_REFLECTION_H
#define RAFTKV_API_GRPC_REFLECTION_H

#include "lib/net/grpc/grpc_server.h"

bool grpc_reflection_has(const char *method);
/* Takes over a call whose requests are streamed. */
void grpc_reflection_serve(struct grpc_call *call);
/* Initialises `out` with the response to one request. Returns ERR_TOO_LARGE or ERR_BAD_REQUEST if the
 * request cannot be read; a name that is not found gets a response. */
int grpc_reflection_answer(struct slice request, struct buf *out, struct err *err);

#endif
