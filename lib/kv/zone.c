/* The names of zones, and the preferred one in a state's header. */
#include "lib/kv/zone.h"

#include <bsd/sys/endian.h>
#include <string.h>

bool zone_valid(struct slice name)
{
    return name.len <= LIMIT_ZONE_BYTES && member_name_valid((const char *)name.data, name.len);
}

const char *zone_preferred(const struct state_header *h, char out[LIMIT_ZONE_BYTES + 1])
{
    for (size_t i = 0; i < STATE_ZONE_WORDS; i++)
        le64enc(out + i * sizeof(uint64_t), h->preferred_zone[i]);
    out[LIMIT_ZONE_BYTES] = '\0';
    return out;
}

void zone_prefer(struct state_header *h, struct slice name)
{
    uint8_t padded[LIMIT_ZONE_BYTES] = {};
    if (name.len > 0)
        memcpy(padded, name.data, name.len);
    for (size_t i = 0; i < STATE_ZONE_WORDS; i++)
        h->preferred_zone[i] = le64dec(padded + i * sizeof(uint64_t));
}
