/*
 * The envelope compresses, encrypts and authenticates each object of an archive. Numbers are little endian.
 *
 *   header       "RKVA", the length of the contents (4 bytes), and a random salt (32 bytes)
 *   ciphertext   one zstd frame with the contents, encrypted with AES-256-GCM
 *   tag          16 bytes
 *
 * The cipher's key is HKDF-SHA-256 of the archive's key, with that salt and the info "raftkv archive object". It is used
 * once, so the nonce is 12 zeros. The additional data is the header followed by the object's name.
 */
#ifndef RAFTKV_ARCHIVE_ENVELOPE_H
#define RAFTKV_ARCHIVE_ENVELOPE_H

#include "lib/archive/keys.h"

enum {
    ENVELOPE_CONTENTS_MAX = 132 << 20, /* an object of the log may have a long transaction */
    ENVELOPE_BYTES_MIN = 57,
    ENVELOPE_BYTES_MAX = 133 << 20,
};

/* Both replace what `out` holds. Its maximum must be ENVELOPE_BYTES_MAX and ENVELOPE_CONTENTS_MAX respectively. */
void envelope_seal(const struct archive_key *key, const char *name, struct slice contents,
                   struct buf *out);
/* Decrypts `sealed` in place, and decompresses nothing that is not authentic. The only error is ERR_CORRUPT. */
int envelope_open(const struct archive_key *key, const char *name, struct buf *sealed,
                  struct buf *out, struct err *err);

/* The second half of envelope_seal, with which tests can authenticate a frame that is invalid. */
void envelope_seal_frame(const struct archive_key *key, const char *name, struct slice frame,
                         uint32_t contents_len, struct buf *out);

#endif
