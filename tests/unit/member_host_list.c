/* The lists of members' hosts: their text, which the file raftkv.removed has too, and their limit. */
#include <string.h>

#include "lib/member/host_list.h"
#include "tests/unit/tap.h"

static const char pinned[] = "00000000000000ab@db1.example,0000000000000002@::1";

static struct host_list list;
static char text[HOST_LIST_BYTES];

static void texts(void)
{
    static const char *const invalid[] = {"", "ab@db1", "00000000000000ab@", "00000000000000ab",
                                          "00000000000000ab@*.example"};
    host_list_add_url(&list, 0xab, "https://db1.example:5001");
    host_list_add_url(&list, 2, "https://[::1]:5001");
    ok(strcmp(host_list_encode(&list, text), pinned) == 0, "the text has ids and hosts");
    host_list_decode(pinned, &list);
    ok(host_list_has_id(&list, 0xab) && host_list_has_host(&list, "::1"), "it is decoded");
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        host_list_decode(invalid[i], &list);
        is_u64(list.count, 0, "an invalid item is not");
    }
}

static void limit(void)
{
    struct host_item item = {};
    memset(item.host, 'h', LIMIT_URL_BYTES);
    list.count = 0;
    for (item.id = 1; item.id <= HOST_LIST_MAX + 1; item.id++)
        host_list_add(&list, &item);
    host_list_decode(host_list_encode(&list, text), &list);
    is_u64(list.count, HOST_LIST_MAX, "a full list of the longest hosts fits into its text");
    is_u64(strlen(list.items[HOST_LIST_MAX - 1].host), LIMIT_URL_BYTES, "its last host is whole");
    is_u64(list.items[0].id, 2, "the oldest item is dropped");
}

int main(void)
{
    texts();
    limit();
    return done();
}
