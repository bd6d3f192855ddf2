/*
 * Makes one call of lib/archive/bucket, and prints the name and the text of its error. SIGTERM interrupts the call.
 *
 *     bucket-call LOCATION put|get|delete|list NAME
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "lib/archive/bucket/bucket.h"
#include "lib/base/check.h"

enum { OBJECT_BYTES_MAX = 25 << 20 };

static volatile sig_atomic_t signalled;

static void on_signal(int number)
{
    signalled = number;
}

static bool is_signalled(void *self)
{
    (void)self;
    return signalled;
}

static int print_object(void *self, const char *name, uint64_t bytes, struct err *err)
{
    (void)self, (void)err;
    printf("%s %" PRIu64 "\n", name, bytes);
    return 0;
}

static int call(struct bucket *b, const char *verb, const char *name, struct buf *data,
                struct err *err)
{
    if (strcmp(verb, "list") == 0)
        return bucket_list(b, name, print_object, NULL, err);
    if (strcmp(verb, "delete") == 0)
        return bucket_delete(b, name, err);
    if (strcmp(verb, "put") == 0) {
        ASSERT(buf_reserve(data, data->max) == 0);
        return bucket_put(b, name, slice_of(data->data, fread(data->data, 1, data->max, stdin)),
                          err);
    }
    ASSERT(strcmp(verb, "get") == 0);
    int code = bucket_get(b, name, data, err);
    if (!code && data->len > 0)
        fwrite(data->data, 1, data->len, stdout);
    return code;
}

int main(int argc, char **argv)
{
    struct bucket *b;
    struct buf data;
    struct err err;
    ASSERT(argc == 4);
    signal(SIGTERM, on_signal);
    signal(SIGPIPE, SIG_IGN);
    buf_init(&data, OBJECT_BYTES_MAX);
    int code =
        bucket_open(&(struct bucket_options){.location = argv[1], .stop = is_signalled}, &b, &err);
    if (!code)
        code = call(b, argv[2], argv[3], &data, &err);
    if (code)
        fprintf(stderr, "%s: %s\n", err_name(code), err.text);
    bucket_close(b);
    buf_release(&data);
    return code != 0;
}
