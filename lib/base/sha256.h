/* SHA-256 of data that arrives in pieces. */
#ifndef RAFTKV_BASE_SHA256_H
#define RAFTKV_BASE_SHA256_H

#include <stddef.h>
#include <stdint.h>

enum { SHA256_BYTES = 32 };

struct sha256;

struct sha256 *sha256_new(void);
void sha256_add(struct sha256 *s, const void *data, size_t len);
void sha256_finish(struct sha256 *s, uint8_t out[SHA256_BYTES]); /* and begins again */
void sha256_free(struct sha256 *s);                              /* accepts NULL */

#endif
