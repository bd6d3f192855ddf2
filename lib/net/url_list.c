#include "lib/net/url_list.h"

#include <string.h>

#include "lib/net/url_etcd.h"

int url_list_append(struct buf *list, uint64_t id, const char *url)
{
    char digits[HEX64_BYTES];
    return buf_printf(list, "%s%s=%s", list->len > 0 ? "," : "", hex64(id, digits), url);
}

bool url_list_next_text(const char **rest, uint64_t *id, char text[LIMIT_URL_BYTES + 1])
{
    const size_t digits = HEX64_BYTES - 1;
    while (**rest != '\0') {
        const char *item = *rest;
        size_t len = strcspn(item, ",");
        *rest += len + (item[len] == ',');
        if (len <= digits || len >= URL_LIST_ITEM_BYTES || item[digits] != '=' ||
            hex64_parse(item, digits, id) != 0)
            continue;
        memcpy(text, item + digits + 1, len - digits - 1);
        text[len - digits - 1] = '\0';
        return true;
    }
    return false;
}

bool url_list_next(const char **rest, uint64_t *id, char url[LIMIT_URL_BYTES + 1])
{
    struct url_etcd parts;
    while (url_list_next_text(rest, id, url))
        if (url_etcd_parse(url, &parts) || url_valid(url, nullptr))
            return true;
    return false;
}
