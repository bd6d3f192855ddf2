/* Followers, which give access to the state of lib/client/follower.h. */
#include <stdlib.h>

#include "lib/base/clock.h"
#include "lib/client/follower.h"
#include "lib/public/public_internal.h"

struct raftkv_follow {
    raftkv *kv; /* its own */
    struct buf prefix;
    struct follower state;
};

static int advance(raftkv_follow *f, uint64_t wait_ms)
{
    raftkv *kv = f->kv;
    const uint64_t now_us = clock_now_us();
    const uint64_t until_us =
        wait_ms < (UINT64_MAX - now_us) / 1000 ? now_us + wait_ms * 1000 : UINT64_MAX;
    int code = handle_connect(kv);
    code = code ? code : follower_next(&f->state, kv->client, until_us, &kv->reply, &kv->err);
    return code == ERR_AGAIN ? RAFTKV_TIMED_OUT : code;
}

static int disconnect(raftkv_follow *f)
{
    if (handle_is_stranded(f->kv))
        f->state.watch = nullptr;
    follower_disconnect(&f->state);
    return 0;
}

static int recover(raftkv_follow *f)
{
    disconnect(f);
    return handle_recover(f->kv);
}

static int begin(raftkv_follow *f, struct slice prefix, const raftkv_options *options)
{
    int code = check_bytes("prefix", prefix.data, prefix.len, LIMIT_KEY_BYTES, &f->kv->err);
    code = code ? code : options_check(options, OPTION(KEYS_ONLY), &f->kv->err);
    if (code != 0)
        return code;
    buf_append(&f->prefix, prefix.data, prefix.len);
    f->state.prefix = slice_of(f->prefix.data, f->prefix.len);
    f->state.no_values = options_have(options, RAFTKV_OPT_KEYS_ONLY);
    return advance(f, RAFTKV_FOREVER);
}

static int begin_guarded(raftkv_follow *f, struct slice prefix, const raftkv_options *options)
{
    RETURN_GUARDED(true, &f->kv->err, handle_end(f->kv, begin(f, prefix, options)), recover(f));
}

int raftkv_follow_open(raftkv *kv, const void *prefix, size_t prefix_len,
                       const raftkv_options *options, raftkv_follow **follow)
{
    OUTPUT(follow, nullptr);
    if (!kv)
        return RAFTKV_INVALID;
    if (!follow)
        return check_given("follow", follow, &kv->err);
    raftkv_follow *f = calloc(1, sizeof(*f));
    if (!f || !(f->kv = raftkv_copy(kv))) {
        free(f);
        return err_set(&kv->err, RAFTKV_NO_RESOURCES, "out of memory");
    }
    buf_init(&f->prefix, LIMIT_KEY_BYTES);
    f->kv->interrupt = &kv->interrupted;
    const int status = begin_guarded(f, slice_of(prefix, prefix_len), options);
    f->kv->interrupt = &f->kv->interrupted;
    kv->err = f->kv->err;
    if (status == RAFTKV_OK)
        *follow = f;
    else
        raftkv_follow_free(f);
    return status;
}

int raftkv_follow_next(raftkv_follow *follow, uint64_t wait_ms)
{
    if (!follow)
        return RAFTKV_INVALID;
    handle_begin(follow->kv);
    follower_forget_changes(&follow->state);
    RETURN_GUARDED(true, &follow->kv->err, handle_end(follow->kv, advance(follow, wait_ms)),
                   recover(follow));
}

uint64_t raftkv_follow_version(const raftkv_follow *follow)
{
    return follow ? follow->state.version : 0;
}

size_t raftkv_follow_count(const raftkv_follow *follow)
{
    return follow ? follow->state.count : 0;
}

const raftkv_item *raftkv_follow_item(const raftkv_follow *follow, size_t position)
{
    return follow && position < follow->state.count ? item_of(follow->state.items[position])
                                                    : nullptr;
}

const raftkv_item *raftkv_follow_get(const raftkv_follow *follow, const void *key, size_t key_len)
{
    return follow && key ? item_of(follower_find(&follow->state, slice_of(key, key_len))) : nullptr;
}

int raftkv_follow_change(const raftkv_follow *follow, size_t position, const raftkv_item **before,
                         const raftkv_item **after)
{
    const bool exists = follow && position < follow->state.change_count;
    OUTPUT(before, exists ? item_of(follow->state.changes[position].before) : nullptr);
    OUTPUT(after, exists ? item_of(follow->state.changes[position].after) : nullptr);
    return exists ? RAFTKV_OK : follow ? RAFTKV_END : RAFTKV_INVALID;
}

void raftkv_follow_interrupt(raftkv_follow *follow)
{
    if (follow)
        raftkv_interrupt(follow->kv);
}

const char *raftkv_follow_message(const raftkv_follow *follow)
{
    return raftkv_message(follow ? follow->kv : nullptr);
}

static int disconnect_guarded(raftkv_follow *f)
{
    RETURN_GUARDED(true, &f->kv->err, disconnect(f), 0);
}

void raftkv_follow_free(raftkv_follow *follow)
{
    if (!follow)
        return;
    disconnect_guarded(follow);
    follower_release(&follow->state);
    raftkv_free(follow->kv);
    buf_release(&follow->prefix);
    free(follow);
}
