/* Parses the fences of a RaftKV-If header; see fence.h. */
#include "lib/api_http/fence.h"

#include <string.h>

#include "lib/base/opt.h"
#include "lib/net/http/http_server.h"

static int bad_fence(struct slice text, struct err *err)
{
    return err_set(err, ERR_BAD_REQUEST,
                   "RaftKV-If: '%.*s' must be KEY=VERSION, with the key percent-encoded",
                   text.len < 80 ? (int)text.len : 80, (const char *)text.data);
}

/* Returns the next element of a list without the blanks around it. `*at` is NULL after the last. */
static struct slice next_element(const char **at)
{
    const char *from = *at + strspn(*at, " \t");
    size_t len = strcspn(from, ",");
    *at = from[len] ? from + len + 1 : nullptr;
    while (len > 0 && (from[len - 1] == ' ' || from[len - 1] == '\t'))
        len--;
    return slice_of(from, len);
}

int fence_parse(const char **list, uint8_t *space, struct api_fence *fence, struct err *err)
{
    const struct slice text = next_element(list);
    const uint8_t *equals = memrchr(text.data, '=', text.len);
    char digits[DECIMAL_BYTES] = "";
    struct buf key;
    if (!equals || equals == text.data)
        return bad_fence(text, err);
    size_t key_len = (size_t)(equals - text.data), digits_len = text.len - key_len - 1;
    if (digits_len < sizeof(digits))
        memcpy(digits, equals + 1, digits_len);
    buf_init(&key, key_len);
    bool good = opt_parse_uint(digits, &fence->version) == 0 &&
                target_decode(slice_of(text.data, key_len), false, &key, err) == 0;
    if (good)
        fence->key = slice_of(memcpy(space, key.data, key.len), key.len);
    buf_release(&key);
    return good ? 0 : bad_fence(text, err);
}
