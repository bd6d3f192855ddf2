/* The keys that encrypt an archive. A key file has one on each line; the first encrypts, and all decrypt. */
#ifndef RAFTKV_ARCHIVE_KEYS_H
#define RAFTKV_ARCHIVE_KEYS_H

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/secret.h"

enum { ARCHIVE_KEYS_MAX = 256, ARCHIVE_KEY_TEXT_BYTES = 96 };

struct archive_key {
    uint32_t id; /* public, and derived from the secret; 0 only for the key of zeros */
    uint8_t secret[SECRET_KEY_BYTES];
};

struct archive_keys {
    size_t count;
    struct archive_key list[ARCHIVE_KEYS_MAX];
};

/* Writes a new random key as a line of a key file, without the newline. */
void archive_key_generate(char out[ARCHIVE_KEY_TEXT_BYTES]);
/* Errors are ERR_USAGE, and never quote the text. */
int archive_keys_parse(struct slice text, struct archive_keys *out, struct err *err);
/* If `path` is NULL, the only key is that of zeros, which stands for no encryption. */
int archive_keys_read(const char *path, struct archive_keys *out, struct err *err);
const struct archive_key *archive_keys_find(const struct archive_keys *keys, uint32_t id);

#endif
