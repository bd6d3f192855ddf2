#include "lib/net/url_groups.h"

#include <stdio.h>
#include <string.h>

#include "lib/net/url_etcd.h"

/* ---- the URLs of one group ---- */

bool url_group_next(const char **rest, char url[LIMIT_URL_BYTES + 1])
{
    size_t len = strcspn(*rest, ",");
    snprintf(url, LIMIT_URL_BYTES + 1, "%.*s", (int)len, *rest);
    *rest += len + ((*rest)[len] == ',');
    return len > 0;
}

bool url_group_has(const char *urls, const char *url)
{
    char own[LIMIT_URL_BYTES + 1];
    while (url_group_next(&urls, own))
        if (strcmp(own, url) == 0)
            return true;
    return false;
}

bool url_group_add(char urls[URL_GROUP_BYTES], const char *url)
{
    char own[LIMIT_URL_BYTES + 1], longer[URL_GROUP_BYTES];
    struct url_etcd parts;
    const char *after = urls;
    if (!url_valid(url, nullptr) && !url_etcd_parse(url, &parts))
        return false;
    if (url_group_has(urls, url))
        return true;
    for (const char *rest = urls; url_group_next(&rest, own) && strcmp(own, url) < 0;)
        after = rest;
    int len = snprintf(longer, sizeof(longer), "%.*s%s%s%s%s", (int)(after - urls), urls,
                       urls[0] && !after[0] ? "," : "", url, after[0] ? "," : "", after);
    if (len >= URL_GROUP_BYTES)
        return false;
    memcpy(urls, longer, (size_t)len + 1);
    return true;
}

/* ---- groups ---- */

const struct url_group *url_groups_find(const struct url_groups *all, const char *urls)
{
    size_t len = strcspn(urls, ",");
    for (const struct url_group *g = all->list; len > 0 && g < all->list + URL_GROUPS_MAX; g++)
        if (strcspn(g->urls, ",") == len && memcmp(g->urls, urls, len) == 0)
            return g;
    return nullptr;
}

void url_groups_put(struct url_groups *all, const struct url_group *group)
{
    const struct url_group *known = url_groups_find(all, group->urls), *place = all->list;
    if (known && known->version >= group->version)
        return;
    for (const struct url_group *g = all->list; place->urls[0] && g < all->list + URL_GROUPS_MAX;
         g++)
        if (!g->urls[0] || g->version < place->version)
            place = g;
    all->list[(known ? known : place) - all->list] = *group;
}

static bool parse_group(const char *text, size_t len, struct url_group *out)
{
    char url[LIMIT_URL_BYTES + 1], given[URL_GROUP_BYTES];
    *out = (struct url_group){};
    if (len <= HEX64_BYTES || len - HEX64_BYTES >= sizeof(given) || text[HEX64_BYTES - 1] != '=' ||
        hex64_parse(text, HEX64_BYTES - 1, &out->version) != 0)
        return false;
    snprintf(given, sizeof(given), "%.*s", (int)(len - HEX64_BYTES), text + HEX64_BYTES);
    for (const char *rest = given; url_group_next(&rest, url);)
        url_group_add(out->urls, url);
    return strcmp(out->urls, given) == 0;
}

void url_groups_merge(struct url_groups *all, const char *text)
{
    struct url_group group;
    for (size_t len; *text != '\0'; text += len + (text[len] == ' ')) {
        len = strcspn(text, " ");
        if (parse_group(text, len, &group))
            url_groups_put(all, &group);
    }
}

int url_groups_append(struct buf *text, const struct url_group *group)
{
    char digits[HEX64_BYTES];
    return buf_printf(text, "%s=%s ", hex64(group->version, digits), group->urls);
}
