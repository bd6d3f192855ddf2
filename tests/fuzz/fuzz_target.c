/* Request targets: percent-encoding, queries, URLs. The first byte chooses. */
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/member/etcd/given_name.h"
#include "lib/net/http/http_client.h"
#include "lib/net/http/http_server.h"
#include "lib/net/url_etcd.h"
#include "lib/net/url_groups.h"
#include "lib/net/url_list.h"
#include "tests/fuzz/fuzz.h"

static void fuzz_decode(struct slice raw, bool plus_is_space)
{
    struct buf bytes, text, again;
    struct err err = {};
    buf_init(&bytes, LIMIT_KEY_BYTES);
    buf_init(&text, 3 * LIMIT_KEY_BYTES);
    buf_init(&again, LIMIT_KEY_BYTES);
    int code = target_decode(raw, plus_is_space, &bytes, &err);
    if (code == 0) {
        FUZZ_CHECK(bytes.len <= raw.len);
        FUZZ_CHECK(target_encode(slice_of(bytes.data, bytes.len), raw.len % 2, &text) == 0);
        FUZZ_CHECK(target_decode(slice_of(text.data, text.len), plus_is_space, &again, &err) == 0);
        fuzz_check_same(&bytes, &again);
    } else {
        fuzz_check_error(code, code == ERR_TOO_LARGE ? code : ERR_BAD_REQUEST, &err);
        FUZZ_CHECK(bytes.len == 0);
        FUZZ_CHECK(code != ERR_TOO_LARGE || raw.len > LIMIT_KEY_BYTES);
    }
    buf_release(&again);
    buf_release(&text);
    buf_release(&bytes);
}

static void fuzz_query(struct slice raw)
{
    struct query_parameter table[] = {{.name = "prefix"},  {.name = "start"}, {.name = "limit"},
                                      {.name = "reverse"}, {.name = "a"},     {.name = "a b"}};
    size_t count = sizeof(table) / sizeof(table[0]);
    struct err err = {};
    int code = query_parse(raw, table, count, &err);
    if (code != 0) {
        fuzz_check_error(code, code == ERR_TOO_LARGE ? code : ERR_BAD_REQUEST, &err);
        return;
    }
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        FUZZ_CHECK(table[i].seen || !table[i].has_value);
        FUZZ_CHECK(table[i].has_value || table[i].value.len == 0);
        bytes += table[i].value.len;
    }
    FUZZ_CHECK(bytes <= raw.len);
    query_release(table, count);
}

static void fuzz_url(struct slice raw)
{
    struct err err = {};
    char *url = mem_alloc(raw.len + 1);
    if (raw.len > 0)
        memcpy(url, raw.data, raw.len);
    url[raw.len] = '\0';
    if (url_valid(url, &err))
        FUZZ_CHECK(strlen(url) <= LIMIT_URL_BYTES && !strpbrk(url, " \"\r\n\\<>@?#"));
    else
        fuzz_check_error(ERR_BAD_REQUEST, ERR_BAD_REQUEST, &err);
    char item[LIMIT_URL_BYTES + 1];
    struct url_etcd parts;
    uint64_t id;
    for (const char *rest = url; url_list_next(&rest, &id, item);)
        FUZZ_CHECK((url_valid(item, nullptr) || url_etcd_parse(item, &parts)) &&
                   strstr(url, item) && !strpbrk(item, ", \r\n"));
    char name[GIVEN_NAME_BYTES + 1], again[GIVEN_NAME_BYTES + 1];
    for (const char *rest = url; given_name_next(&rest, &id, name);)
        FUZZ_CHECK(given_name_valid(name));
    struct buf list;
    buf_init(&list, (size_t)2 * URL_LIST_ITEM_BYTES);
    given_name_append(&list, 1, url);
    if (given_name_valid(url))
        FUZZ_CHECK(given_name_next(&(const char *){(const char *)list.data}, &id, again) &&
                   strcmp(url, again) == 0);
    buf_release(&list);
    struct url_groups *groups = mem_zalloc(sizeof(*groups));
    url_groups_merge(groups, url);
    for (const struct url_group *g = groups->list; g < groups->list + URL_GROUPS_MAX; g++)
        FUZZ_CHECK(!g->urls[0] || (url_groups_find(groups, g->urls) == g && strstr(url, g->urls) &&
                                   !strpbrk(g->urls, " \r\n")));
    mem_free(groups);
    mem_free(url);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    switch (fuzz_choose(&data, &size)) {
    case 'p': fuzz_decode(slice_of(data, size), false); break;
    case '+': fuzz_decode(slice_of(data, size), true); break;
    case 'q': fuzz_query(slice_of(data, size)); break;
    case 'u': fuzz_url(slice_of(data, size)); break;
    default: return -1;
    }
    return 0;
}
