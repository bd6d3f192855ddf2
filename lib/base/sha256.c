#include "lib/base/sha256.h"

#include <nettle/sha2.h>

#include "lib/base/mem.h"

struct sha256 {
    struct sha256_ctx context;
};

struct sha256 *sha256_new(void)
{
    struct sha256 *s = mem_alloc(sizeof(*s));
    sha256_init(&s->context);
    return s;
}

void sha256_add(struct sha256 *s, const void *data, size_t len)
{
    sha256_update(&s->context, len, data);
}

void sha256_finish(struct sha256 *s, uint8_t out[SHA256_BYTES])
{
    sha256_digest(&s->context, SHA256_BYTES, out);
}

void sha256_free(struct sha256 *s)
{
    mem_free(s);
}
