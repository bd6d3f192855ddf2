/* The encoding of events in blocks, and the digests of format 3. Both are part of the format. */
#include <string.h>

#include "lib/store/state/kv_digest.h"
#include "tests/unit/tap.h"

#define BYTES(text) {(const uint8_t *)(text), sizeof(text) - 1}
#define HASH        "0123456789abcdef"
/* At version 5 and time 3, "ab" is created with the value "v". */
#define CREATE "\5\6\0\2ab\0\0\1\0\1v"
/* An event that writes "abcdefgh" over a row of the version before, whose value is abridged. */
#define ABRIDGED "\5\6\0\1k\24\1\2\0\10abcdefgh\1\0"

static const struct {
    const char *name;
    struct slice block;
    int events; /* -1: it is refused */
} blocks[] = {
    {"a creation", BYTES(CREATE), 1},
    {"a longer key at the same version", BYTES(CREATE "\0\0\2\1c\0\0\1\0\0"), 2},
    {"a delete with its former row", BYTES(CREATE "\1\1\2\0\7\1\1\0\1\0\1v"), 2},
    {"a large value", BYTES("\5\6\0\1k\0\2\3\11\x91\3\7" HASH), 1},
    {"no event", BYTES(""), -1},
    {"a byte too many", BYTES(CREATE "\1"), -1},
    {"a byte too few", BYTES("\5\6\0\2ab\0\0\1\0\1"), -1},
    {"version 0", BYTES("\0\6\0\1k\1"), -1},
    {"version 2^63", BYTES("\x80\x80\x80\x80\x80\x80\x80\x80\x80\1\6\0\1k\1"), -1},
    {"a number of 65 bits", BYTES("\5\x80\x80\x80\x80\x80\x80\x80\x80\x80\2\0\1k\1"), -1},
    {"a padded number", BYTES("\x85\0\6\0\1k\1"), -1},
    {"an empty key", BYTES("\5\6\0\0\1"), -1},
    {"a prefix that is too long", BYTES(CREATE "\1\0\3\0\1"), -1},
    {"a prefix that could be longer", BYTES(CREATE "\1\0\1\1b\1"), -1},
    {"a key twice at one version", BYTES(CREATE "\0\0\2\0\1"), -1},
    {"keys out of order", BYTES(CREATE "\0\0\1\1a\1"), -1},
    {"an unknown flag", BYTES("\5\6\0\1k\41"), -1},
    {"an abridged value", BYTES(ABRIDGED "\2\3\0\1\0\1X"), 1},
    {"an unchanged value", BYTES(ABRIDGED "\10\0\0\1\0\0"), 1},
    {"a head that could be longer", BYTES(ABRIDGED "\2\3\0\1\0\2cX"), -1},
    {"a tail that could be longer", BYTES(ABRIDGED "\2\3\0\1\0\2Xe"), -1},
    {"too little in common", BYTES(ABRIDGED "\2\2\0\1\0\1X"), -1},
    {"more in common than there is", BYTES(ABRIDGED "\5\4\0\1\0\1X"), -1},
    {"an abridged large value", BYTES(ABRIDGED "\2\3\0\1\0\x91\3\7" HASH), -1},
    {"no former value to abridge", BYTES("\5\6\0\1k\20\0\1\0\0"), -1},
    {"an abridged delete", BYTES("\5\6\0\1k\25\1\0\0\0\0\1\0\1v"), -1},
    {"a delete at step 65535", BYTES("\5\6\0\1k\11\xff\xff\3"), 1},
    {"a put at step 2", BYTES(CREATE "\0\0\2\1c\10\2\0\1\0\0"), 2},
    {"step 0 written out", BYTES("\5\6\0\1k\11\0"), -1},
    {"step 65536", BYTES("\5\6\0\1k\11\x80\x80\4"), -1},
    {"a put that expired", BYTES("\5\6\0\1k\2\0\1\0\0"), -1},
    {"no writes", BYTES("\5\6\0\1k\0\0\0\0\0"), -1},
    {"a creation at version 0", BYTES("\5\6\0\1k\0\5\1\0\0"), -1},
    {"a former row of the same version", BYTES("\5\6\0\1k\5\0\0\0\1\0\0"), -1},
    {"value id 0", BYTES("\5\6\0\1k\0\0\1\0\x91\3\0" HASH), -1},
};

/* Returns the number of events, or -1. What is accepted must be encoded to the same bytes. */
static int repack(struct slice block)
{
    static struct kv_unpacker unpacker;
    static struct kv_packer packer;
    uint8_t body[KV_BODY_BYTES_MAX];
    struct kv_event e;
    int code, count = 0;
    kv_unpacker_init(&unpacker, block);
    kv_packer_clear(&packer);
    for (; (code = kv_unpacker_next(&unpacker, &e)) == 0; count++)
        must(kv_packer_add(&packer, &e.now.row, slice_of(body, kv_body_encode(&e, body))));
    if (code != ERR_NOT_FOUND)
        return -1;
    must(slice_compare(slice_of(packer.block, packer.len), block) == 0);
    return count;
}

static void test_abridged(void)
{
    static struct kv_unpacker unpacker;
    struct kv_event e;
    kv_unpacker_init(&unpacker, (struct slice)BYTES(ABRIDGED "\2\3\0\1\0\1X"));
    must(kv_unpacker_next(&unpacker, &e) == 0);
    ok(slice_compare(e.former.row.value, slice_str("abXfgh")) == 0,
       "an abridged value is restored");
}

static void test_digests(void)
{
    const struct row old = {
        .key = BYTES("k"), .value = BYTES("v"), .version = 5, .timestamp_ms = 3};
    struct row completed = old, rewritten = old, leased = old;
    char hex[HEX128_BYTES];
    row_complete(&completed);
    rewritten.created = 4;
    rewritten.writes = 2;
    leased.lease = 9;
    const struct event event = {.row = rewritten, .former = {.key = old.key, .version = 4}};
    struct event later = event;
    later.step = 1;
    const struct {
        const char *name;
        struct digest digest;
        const char *hex;
    } all[] = {
        {"a row of format 2", kv_row_digest(&old), "8132d07f23457d2429e388e7455dcb93"},
        {"that row when completed", kv_row_digest(&completed), "8132d07f23457d2429e388e7455dcb93"},
        {"a row that was written twice", kv_row_digest(&rewritten),
         "310d23b718d9e4d56069344e1135b687"},
        {"a row with a lease", kv_row_digest(&leased), "31a090d7d8bcde8eae7ae1c608aeab06"},
        {"a system row", kv_system_digest(&old), "a2eb24508609c8fd8f9d7a46314a344d"},
        {"an event", kv_event_digest(&event), "1cb42e29937f319747baafb2938b7573"},
        {"that event at a later step", kv_event_digest(&later), "223601cbc80d89fbfac136a4e4a32684"},
    };
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        is_str(hex128(all[i].digest, hex), all[i].hex, "the digest of %s", all[i].name);
}

int main(void)
{
    for (size_t i = 0; i < sizeof(blocks) / sizeof(blocks[0]); i++)
        is_i64(repack(blocks[i].block), blocks[i].events, "a block with %s", blocks[i].name);
    test_abridged();
    test_digests();
    return done();
}
