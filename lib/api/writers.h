/* The report on who writes most, and on how far the history reaches back; see GET /writers in raftkv-http(7). */
#ifndef RAFTKV_API_WRITERS_H
#define RAFTKV_API_WRITERS_H

#include "lib/kv/auth/auth.h"

enum writer_kind {
    WRITER_KEY,
    WRITER_PREFIX,
    WRITER_USER,
    WRITER_CLIENT, /* the address of a client of the leader */
    WRITER_FORWARDER, /* the address of a node that has forwarded writes without naming their clients */
    WRITER_KINDS
};
enum writer_measure { WRITER_BYTES, WRITER_WRITES, WRITER_MEASURES };
extern const char *const writer_kind_names[WRITER_KINDS];

enum {
    WRITER_NAME_BYTES = AUTH_NAME_BYTES,
    WRITER_GROUPS = 3, /* keys and prefixes, users, and addresses */
    WRITER_GROUP_ROWS = 10,
};

struct api_writer {
    uint64_t amounts[WRITER_MEASURES]; /* the true ones are not smaller */
    enum writer_kind kind;
    uint32_t name_len;
    uint8_t name[WRITER_NAME_BYTES];
};

static inline struct slice writer_name(const struct api_writer *w)
{
    return (struct slice){w->name, w->name_len};
}

/* The groups follow each other, and each begins with its heaviest writer. */
struct api_ranking {
    size_t count;
    struct api_writer rows[WRITER_GROUPS * WRITER_GROUP_ROWS];
};

struct api_history {
    uint64_t age_ms, bytes;             /* the age is 0 if it is not known */
    uint64_t age_limit_ms, bytes_limit; /* 0 is the age limit of a history that has none */
    bool is_short; /* its size has cut it to less than a quarter of its age limit */
};

struct api_writers {
    char cluster[HEX128_BYTES], leader[LIMIT_NAME_BYTES + 1];
    uint64_t period_ms; /* it ends now */
    uint64_t totals[WRITER_MEASURES];
    bool restricted; /* the caller sees only the names that its rights allow */
    struct api_ranking by[WRITER_MEASURES];
    struct api_history history;
};

#endif
