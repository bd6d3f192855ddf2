/* Checksums and encodings; see hash.h. */
#include "lib/base/hash.h"

#include <endian.h>
#include <isa-l.h>
#include <nettle/base64.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "lib/base/err.h"

uint32_t crc32c(uint32_t crc, const void *data, size_t len)
{
    enum { PIECE = 1 << 30 }; /* ISA-L takes an int */
    /* ISA-L does not invert the CRC at the start or the end, and its input pointer is not const. */
    union {
        const void *in;
        unsigned char *out;
    } at = {.in = data};
    crc = ~crc;
    while (len > 0) {
        size_t piece = len < PIECE ? len : PIECE;
        crc = crc32_iscsi(at.out, (int)piece, crc);
        at.out += piece;
        len -= piece;
    }
    return ~crc;
}

struct digest digest_bytes(const void *data, size_t len, uint64_t seed)
{
    XXH128_hash_t hash = XXH3_128bits_withSeed(data, len, seed);
    return (struct digest){.hi = hash.high64, .lo = hash.low64};
}

struct digest digest_add(struct digest a, struct digest b)
{
    return (struct digest){.hi = a.hi + b.hi, .lo = a.lo + b.lo};
}

struct digest digest_sub(struct digest a, struct digest b)
{
    return (struct digest){.hi = a.hi - b.hi, .lo = a.lo - b.lo};
}

bool digest_equal(struct digest a, struct digest b)
{
    return a.hi == b.hi && a.lo == b.lo;
}

uint64_t hash64(const void *data, size_t len, uint64_t seed)
{
    return XXH3_64bits_withSeed(data, len, seed);
}

size_t decimal(uint64_t v, char out[DECIMAL_BYTES])
{
    size_t len = 1;
    for (uint64_t rest = v; rest >= 10; rest /= 10)
        len++;
    out[len] = '\0';
    for (size_t at = len; at-- > 0; v /= 10)
        out[at] = (char)('0' + v % 10);
    return len;
}

char *hex64(uint64_t v, char out[HEX64_BYTES])
{
    static const char digits[] = "0123456789abcdef";
    for (int i = 0; i < 16; i++)
        out[i] = digits[v >> (60 - 4 * i) & 15];
    out[16] = '\0';
    return out;
}

char *hex128(struct digest d, char out[HEX128_BYTES])
{
    hex64(d.hi, out);
    hex64(d.lo, out + 16);
    return out;
}

/* The value of each hexadecimal digit plus one; 0 for other characters. */
static const uint8_t hex_digits[256] = {
    ['0'] = 1,  ['1'] = 2,  ['2'] = 3,  ['3'] = 4,  ['4'] = 5,  ['5'] = 6,  ['6'] = 7,  ['7'] = 8,
    ['8'] = 9,  ['9'] = 10, ['a'] = 11, ['b'] = 12, ['c'] = 13, ['d'] = 14, ['e'] = 15, ['f'] = 16,
    ['A'] = 11, ['B'] = 12, ['C'] = 13, ['D'] = 14, ['E'] = 15, ['F'] = 16,
};

int hex64_parse(const char *s, size_t len, uint64_t *v)
{
    if (len != HEX64_BYTES - 1)
        return ERR_BAD_REQUEST;
    uint64_t value = 0;
    for (size_t i = 0; i < len; i++) {
        unsigned digit = hex_digits[(uint8_t)s[i]];
        if (digit == 0)
            return ERR_BAD_REQUEST;
        value = value << 4 | (digit - 1);
    }
    *v = value;
    return 0;
}

int hex128_parse(const char *s, size_t len, struct digest *d)
{
    struct digest parsed;
    if (len != HEX128_BYTES - 1 || hex64_parse(s, 16, &parsed.hi) < 0 ||
        hex64_parse(s + 16, 16, &parsed.lo) < 0)
        return ERR_BAD_REQUEST;
    *d = parsed;
    return 0;
}

size_t base64_encoded_len(size_t len)
{
    return (len + 2) / 3 * 4;
}

void base64_encode(char *out, const void *data, size_t len)
{
    if (len)
        base64_encode_raw(out, len, data);
}

/* The value of each character at each of the four positions in a group, so that decoding takes
 * one lookup and one OR per character. NO marks invalid characters with a bit that no group
 * uses. */
#define NO UINT32_C(0x80000000)
/* clang-format off */
#define SEXTETS(X) \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(62), X(NO), X(NO), X(NO), X(63), \
    X(52), X(53), X(54), X(55), X(56), X(57), X(58), X(59), \
    X(60), X(61), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(0), X(1), X(2), X(3), X(4), X(5), X(6), \
    X(7), X(8), X(9), X(10), X(11), X(12), X(13), X(14), \
    X(15), X(16), X(17), X(18), X(19), X(20), X(21), X(22), \
    X(23), X(24), X(25), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(26), X(27), X(28), X(29), X(30), X(31), X(32), \
    X(33), X(34), X(35), X(36), X(37), X(38), X(39), X(40), \
    X(41), X(42), X(43), X(44), X(45), X(46), X(47), X(48), \
    X(49), X(50), X(51), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), \
    X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO), X(NO),
#define FIRST(v)  ((v) == NO ? NO : (v) << 18)
#define SECOND(v) ((v) == NO ? NO : (v) << 12)
#define THIRD(v)  ((v) == NO ? NO : (v) << 6)
#define FOURTH(v) (v)
static const uint32_t places[4][256] = {
    {SEXTETS(FIRST)}, {SEXTETS(SECOND)}, {SEXTETS(THIRD)}, {SEXTETS(FOURTH)},
};
/* clang-format on */

/* Nettle's decoder is seven times slower than this one. OpenSSL's is slower too, is not strict, and would make
 * raftkv-ctl load libcrypto. */
int base64_decode(uint8_t *out, size_t *out_len, const char *text, size_t len)
{
    if (len % 4)
        return ERR_BAD_REQUEST;
    if (len == 0) {
        *out_len = 0;
        return 0;
    }
    const uint8_t *in = (const uint8_t *)text;
    const uint8_t *last = in + len - 4;
    size_t padding = last[3] != '=' ? 0 : last[2] != '=' ? 1 : 2;
    uint8_t *to = out;
    uint32_t bad = 0;
    for (; in < last; in += 4, to += 3) {
        uint32_t group = places[0][in[0]] | places[1][in[1]] | places[2][in[2]] | places[3][in[3]];
        bad |= group;
        /* This writes one extra byte, which the next group overwrites. */
        group = htobe32(group << 8);
        memcpy(to, &group, sizeof(group));
    }
    uint32_t group = places[0][last[0]] | places[1][last[1]];
    if (padding < 2)
        group |= places[2][last[2]];
    if (padding < 1)
        group |= places[3][last[3]];
    bad |= group;
    if (bad & NO || group & ((UINT32_C(1) << 8 * padding) - 1)) /* or unused bits are set */
        return ERR_BAD_REQUEST;
    for (size_t i = 0; i < 3 - padding; i++)
        *to++ = (uint8_t)(group >> (16 - 8 * i));
    *out_len = (size_t)(to - out);
    return 0;
}

/* Returns the length of the character at `s`, or 0 if it is malformed (RFC 3629, section 4). */
static size_t utf8_character(const uint8_t *s, size_t len)
{
    uint8_t low = 0x80, high = 0xbf; /* the valid range of the second byte */
    size_t size;
    if (s[0] < 0x80)
        return 1;
    if (s[0] >= 0xc2 && s[0] <= 0xdf) {
        size = 2;
    } else if (s[0] >= 0xe0 && s[0] <= 0xef) {
        size = 3;
        if (s[0] == 0xe0)
            low = 0xa0; /* overlong */
        if (s[0] == 0xed)
            high = 0x9f; /* surrogates */
    } else if (s[0] >= 0xf0 && s[0] <= 0xf4) {
        size = 4;
        if (s[0] == 0xf0)
            low = 0x90; /* overlong */
        if (s[0] == 0xf4)
            high = 0x8f; /* above U+10FFFF */
    } else {
        return 0;
    }
    if (len < size || s[1] < low || s[1] > high)
        return 0;
    for (size_t i = 2; i < size; i++)
        if ((s[i] & 0xc0) != 0x80)
            return 0;
    return size;
}

bool utf8_valid(const void *data, size_t len)
{
    const uint8_t *s = data;
    while (len > 0) {
        uint64_t eight;
        if (len >= sizeof(eight)) {
            memcpy(&eight, s, sizeof(eight));
            if (!(eight & UINT64_C(0x8080808080808080))) {
                s += sizeof(eight);
                len -= sizeof(eight);
                continue;
            }
        }
        size_t size = utf8_character(s, len);
        if (size == 0)
            return false;
        s += size;
        len -= size;
    }
    return true;
}
