/* SHA-1, which the handshake of a WebSocket prescribes. It must not protect anything. */
#ifndef RAFTKV_BASE_SHA1_H
#define RAFTKV_BASE_SHA1_H

#include <stddef.h>
#include <stdint.h>

enum { SHA1_BYTES = 20 };

void sha1_of(const void *data, size_t len, uint8_t out[SHA1_BYTES]);

#endif
