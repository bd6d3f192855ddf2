/* The files of settings that raftkv-ctl sync reads. The first byte chooses the format. */
#include "cmd/raftkv-ctl/sync/settings_file.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const enum settings_format format = fuzz_choose(&data, &size) % (SETTINGS_ENV + 1);
    struct key_set keys = {.prefix = slice_str("p/")};
    struct err err = {};
    int code = settings_file_read(format, slice_of(data, size), &keys, &err);
    code = code ? code : key_set_finish(&keys, &err);
    if (code != 0) {
        fuzz_check_error(code, code == ERR_TOO_LARGE ? code : ERR_USAGE, &err);
        FUZZ_CHECK(slice_has_prefix(slice_str(err.text), slice_str("line ")));
    }
    for (size_t i = 0; code == 0 && i < keys.count; i++) {
        const struct slice key = keys.rows[i]->key;
        FUZZ_CHECK(slice_has_prefix(key, keys.prefix) && key.len > keys.prefix.len);
        FUZZ_CHECK(key.len <= LIMIT_KEY_BYTES && &key_set_find(&keys, key)->row == keys.rows[i]);
        FUZZ_CHECK(i == 0 || slice_compare(keys.rows[i - 1]->key, key) < 0);
    }
    key_set_release(&keys);
    return 0;
}
