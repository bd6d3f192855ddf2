/* Encodes and decodes the given names of members; see given_name.h. */
#include "lib/member/etcd/given_name.h"

#include <stdio.h>
#include <string.h>

#include "lib/net/url_list.h"

enum { TEXT_BYTES = (GIVEN_NAME_BYTES + 2) / 3 * 4 };
static_assert(1 + TEXT_BYTES / 2 <= LIMIT_URL_BYTES, "a half fits into an item");

bool given_name_valid(const char *name)
{
    size_t len = strlen(name);
    return len > 0 && len <= GIVEN_NAME_BYTES && utf8_valid(name, len);
}

void given_name_append(struct buf *list, uint64_t id, const char *name)
{
    char text[TEXT_BYTES], item[LIMIT_URL_BYTES + 1];
    if (!given_name_valid(name))
        return;
    const size_t half = base64_encoded_len(strlen(name)) / 2;
    base64_encode(text, name, strlen(name));
    for (size_t i = 0; i < 2; i++) {
        snprintf(item, sizeof(item), "%c%.*s", "<>"[i], (int)half, text + i * half);
        url_list_append(list, id, item);
    }
}

static bool decode(const char *first, const char *second, char name[GIVEN_NAME_BYTES + 1])
{
    char text[TEXT_BYTES + 1];
    size_t len = (size_t)snprintf(text, sizeof(text), "%s%s", first, second);
    if (len > TEXT_BYTES || base64_decode((uint8_t *)name, &len, text, len) != 0)
        return false;
    name[len] = '\0';
    return strlen(name) == len && given_name_valid(name);
}

bool given_name_next(const char **rest, uint64_t *id, char name[GIVEN_NAME_BYTES + 1])
{
    char before[LIMIT_URL_BYTES + 1] = "", item[LIMIT_URL_BYTES + 1];
    for (uint64_t before_id = 0; url_list_next_text(rest, id, item); before_id = *id) {
        if (before[0] == '<' && item[0] == '>' && before_id == *id &&
            decode(before + 1, item + 1, name))
            return true;
        snprintf(before, sizeof(before), "%s", item);
    }
    return false;
}
