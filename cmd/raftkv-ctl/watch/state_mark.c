#include "cmd/raftkv-ctl/watch/state_mark.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/text_file.h"

#define MARK_SUFFIX ".state"
enum { MARK_BYTES = 2 * LIMIT_KEY_BYTES + 64 };

uint64_t state_mark_scope(const struct cursor_file *f, const struct client_origin *origin)
{
    const struct slice prefix = f->watched->range.prefix;
    return hash64(prefix.data, prefix.len, hash64(origin->ids, strlen(origin->ids), 0)) | 1;
}

static bool has_passed(const struct state_mark *m, uint64_t scope, struct slice key)
{
    return m->scope == scope && slice_compare(key, slice_of(m->key, m->key_len)) <= 0;
}

bool state_mark_covers(const struct state_mark *m, uint64_t scope, const struct reply_item *item)
{
    return has_passed(m, scope, slice_of(item->key.data, item->key.len)) &&
           item->version <= m->version;
}

void state_mark_advance(struct state_mark *m, uint64_t scope, uint64_t version, struct slice key)
{
    if (has_passed(m, scope, key) || key.len > sizeof(m->key))
        return;
    m->scope = scope;
    m->version = version;
    m->key_len = key.len;
    memcpy(m->key, key.data, key.len);
}

void state_mark_read(const struct cursor_file *f, struct state_mark *m)
{
    char path[PATH_MAX];
    struct buf text = {};
    struct err err;
    struct slice key;
    *m = (struct state_mark){};
    if (cursor_name_beside(f->path, MARK_SUFFIX, path, &err) == 0 && text_file_filled(path) &&
        text_file_whole(path, MARK_BYTES, &text, &err) == 0 && text.len > 0) {
        char *rest = (char *)text.data;
        const uint64_t scope = strtoull(rest, &rest, 10), version = strtoull(rest, &rest, 10);
        const bool has_key = *rest++ == ' ' && strchr(rest, '\n');
        if (has_key && cursor_parse_hex(strsep(&rest, "\n"), &key))
            state_mark_advance(m, scope, version, key);
    }
    buf_release(&text);
}

int state_mark_write(const struct cursor_file *f, const struct state_mark *m, struct err *err)
{
    char path[PATH_MAX];
    struct buf text;
    int code = cursor_name_beside(f->path, MARK_SUFFIX, path, err);
    if (code != 0 || m->scope == 0)
        return code != 0 || unlink(path) == 0 || errno == ENOENT
                   ? code
                   : err_errno(err, ERR_IO, errno, "cannot delete %s", path);
    buf_init(&text, MARK_BYTES);
    ASSERT(buf_printf(&text, "%" PRIu64 " %" PRIu64, m->scope, m->version) == 0 &&
           cursor_end_line(&text, slice_of(m->key, m->key_len)) == 0);
    code = cursor_replace_file(f->path, MARK_SUFFIX, MARK_SUFFIX "~", &text, err);
    buf_release(&text);
    return code;
}
