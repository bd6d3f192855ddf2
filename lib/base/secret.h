/*
 * Tokens, and the handling of secrets in memory.
 *
 * A token is "rkv_ID_SECRET": its id in decimal, and 32 random bytes in base64url without padding. Only
 * the SHA-256 of the text SECRET is stored. A fast hash suffices, because the input cannot be guessed.
 */
#ifndef RAFTKV_BASE_SECRET_H
#define RAFTKV_BASE_SECRET_H

#include <stddef.h>
#include <stdint.h>

enum {
    SECRET_HASH_BYTES = 32,
    SECRET_KEY_BYTES = 32,
    SECRET_TEXT_BYTES = 43,                                  /* of a token's SECRET */
    SECRET_TOKEN_BYTES = 4 + 20 + 1 + SECRET_TEXT_BYTES + 1, /* of a token, including the NUL */
};

/* Compares in a time that depends only on `len`. */
bool secret_equal(const void *a, const void *b, size_t len);
/* Clears memory in a way that the compiler does not omit. */
void secret_wipe(void *data, size_t len);
/* Takes at most 256 random bytes from the operating system. */
void secret_random(void *out, size_t len);
void secret_hash(const void *data, size_t len, uint8_t out[SECRET_HASH_BYTES]); /* SHA-256 */
/* HMAC-SHA-256 (RFC 2104). */
void secret_keyed_hash(const uint8_t key[SECRET_KEY_BYTES], const void *data, size_t len,
                       uint8_t out[SECRET_HASH_BYTES]);

/* The part of a token that exists before its id is known. */
struct secret_token {
    char text[SECRET_TEXT_BYTES];
    uint8_t hash[SECRET_HASH_BYTES];
};

void secret_token_init(struct secret_token *t);
void secret_token_format(const struct secret_token *t, uint64_t id, char out[SECRET_TOKEN_BYTES]);
/* Returns false unless the text has the form of a token. */
bool secret_token_parse(const char *text, size_t len, uint64_t *id,
                        uint8_t hash[SECRET_HASH_BYTES]);
/* Returns the offset of the SECRET of the first token within the text, or `len` if it has none. */
size_t secret_token_find(const void *text, size_t len);

#endif
