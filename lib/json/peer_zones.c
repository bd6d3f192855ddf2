/* The headers in which members tell each other their zones. */
#include <stdio.h>
#include <string.h>

#include "lib/json/peer.h"
#include "lib/kv/zone.h"

const char *peer_zone_of(struct slice text, char zone[LIMIT_ZONE_BYTES + 1])
{
    size_t len = zone_valid(text) ? text.len : 0;
    if (len > 0)
        memcpy(zone, text.data, len);
    zone[len] = '\0';
    return zone;
}

void peer_zones_append(char list[PEER_ZONES_BYTES], raft_id id, const char *zone)
{
    char digits[HEX64_BYTES];
    size_t len = strlen(list);
    if (zone[0])
        snprintf(list + len, PEER_ZONES_BYTES - len, "%s%s=%s", len > 0 ? "," : "",
                 hex64(id, digits), zone);
}

const char *peer_zones_find(const char *list, raft_id id, char zone[LIMIT_ZONE_BYTES + 1])
{
    const size_t digits = HEX64_BYTES - 1;
    raft_id listed;
    for (size_t len; *list; list += len + (list[len] == ',')) {
        len = strcspn(list, ",");
        if (len > digits && list[digits] == '=' && hex64_parse(list, digits, &listed) == 0 &&
            listed == id)
            return peer_zone_of(slice_of(list + digits + 1, len - digits - 1), zone);
    }
    zone[0] = '\0';
    return zone;
}
