#include "lib/client/fence_list.h"

#include <string.h>

#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api.h"
#include "lib/net/http/http_server.h"

static int take_item(const char *item, const char *source, fence_action *act, void *argument,
                     struct err *err)
{
    const char *equals = strrchr(item, '=');
    uint64_t version;
    struct buf key;
    int code;
    buf_init(&key, LIMIT_KEY_BYTES);
    if (!equals || opt_parse_uint(equals + 1, &version) != 0 || version > API_NUMBER_MAX ||
        target_decode(slice_of(item, (size_t)(equals - item)), false, &key, nullptr) != 0 ||
        key.len == 0)
        code =
            err_set(err, ERR_USAGE,
                    "%s: '%.64s' is not KEY=VERSION; in the key, write %%2C for a comma and %%25 "
                    "for a percent sign",
                    source, item);
    else
        code = act(argument, slice_of(key.data, key.len), version, err);
    buf_release(&key);
    return code;
}

int fence_list_each(const char *list, const char *source, fence_action *act, void *argument,
                    struct err *err)
{
    char *copy = mem_strdup(list), *rest = copy;
    int code = 0;
    for (const char *item; code == 0 && (item = strsep(&rest, ",")) != nullptr;)
        code = take_item(item, source, act, argument, err);
    mem_free(copy);
    return code;
}
