#include "lib/member/host_list.h"

#include <stdio.h>
#include <string.h>

#include "lib/net/url.h"

static const char host_letters[] =
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:";

/* Returns the length of the host at the start of `text`, or 0 if the host is too long or has a
 * character outside `host_letters`. No other text can be a name in a certificate, and a pattern
 * must not pass for a host. */
static size_t host_bytes(const char *text)
{
    const size_t len = strspn(text, host_letters);
    return len <= LIMIT_URL_BYTES && (text[len] == '\0' || text[len] == ',') ? len : 0;
}

void host_list_remove(struct host_list *l, uint32_t position)
{
    l->count--;
    memmove(l->items + position, l->items + position + 1,
            (l->count - position) * sizeof(l->items[0]));
}

void host_list_add(struct host_list *l, const struct host_item *item)
{
    if (l->count == HOST_LIST_MAX)
        host_list_remove(l, 0);
    l->items[l->count++] = *item;
}

void host_list_add_url(struct host_list *l, raft_id id, const char *url)
{
    struct host_item item = {.id = id};
    if (url_host(url, item.host) && host_bytes(item.host) > 0)
        host_list_add(l, &item);
}

bool host_list_has_id(const struct host_list *l, raft_id id)
{
    for (uint32_t i = 0; i < l->count; i++)
        if (l->items[i].id == id)
            return true;
    return false;
}

bool host_list_has_host(const struct host_list *l, const char *host)
{
    for (uint32_t i = 0; i < l->count; i++)
        if (strcmp(l->items[i].host, host) == 0)
            return true;
    return false;
}

const char *host_list_encode(const struct host_list *l, char out[HOST_LIST_BYTES])
{
    char id[HEX64_BYTES];
    size_t len = 0;
    out[0] = '\0';
    for (uint32_t i = 0; i < l->count; i++)
        len += (size_t)snprintf(out + len, HOST_LIST_BYTES - len, "%s%s@%s", i > 0 ? "," : "",
                                hex64(l->items[i].id, id), l->items[i].host);
    return out;
}

void host_list_decode(const char *text, struct host_list *out)
{
    out->count = 0;
    while (text && out->count < HOST_LIST_MAX) {
        struct host_item item = {};
        const char *mark = strchr(text, '@');
        const size_t len = mark ? host_bytes(mark + 1) : 0;
        if (len == 0 || hex64_parse(text, (size_t)(mark - text), &item.id) != 0)
            return;
        memcpy(item.host, mark + 1, len);
        host_list_add(out, &item);
        text = mark[1 + len] == ',' ? mark + 2 + len : nullptr;
    }
}
