/*
 * Makes one call of lib/archive/bucket, and prints the name and the text of its error. SIGTERM interrupts the call.
 *
 *     bucket-call LOCATION put|get|delete|list NAME [UPLOAD_HEADER...]
 *     bucket-call LOCATION
 *
 * The second form sends no request. It prints the URL of the bucket, the region, and the id of the key or the URL of STS.
 *
 * These variables change the call:
 *
 *     STALL_MS   is `stall_ms`
 *     PAGE_REPEATS    allows a page to fail so often; each failure is printed, and so is the number of repetitions
 *     THREADS    makes the call in so many threads at once, each with a bucket of its own
 *     PACED      makes the call once for each line of the standard input, and prints "done" or "failed" after each
 */
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/archive/bucket/bucket.h"
#include "lib/archive/bucket/s3_config.h"
#include "lib/base/check.h"

enum { OBJECT_BYTES_MAX = 25 << 20, THREADS_MAX = 64 };

static atomic_int signalled;
static atomic_bool failed;

static void on_signal(int number)
{
    signalled = number;
}

static bool is_signalled(void *)
{
    return signalled;
}

static int print_object(void *, const char *name, uint64_t bytes, struct err *)
{
    printf("%s %" PRIu64 "\n", name, bytes);
    return 0;
}

static int call(struct bucket *b, const char *verb, const char *name, struct buf *data,
                struct err *err)
{
    if (strcmp(verb, "list") == 0)
        return bucket_list(b, name, print_object, nullptr, err);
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

static unsigned number_in(const char *variable)
{
    const char *text = getenv(variable);
    return text ? (unsigned)strtoul(text, nullptr, 10) : 0;
}

static bool repeats_page(void *, unsigned failures, const struct err *why)
{
    fprintf(stderr, "failure %u: %s\n", failures, why->text);
    return failures <= number_in("PAGE_REPEATS");
}

static void report(int code, const struct err *err)
{
    if (!code)
        return;
    fprintf(stderr, "%s: %s\n", err_name(code), err->text);
    failed = true;
}

static void *open_and_call(void *arguments)
{
    const char *const *argv = arguments;
    const struct bucket_options options = {.location = argv[1],
                                           .stop = is_signalled,
                                           .stall_ms = number_in("STALL_MS"),
                                           .upload_headers = argv + 4,
                                           .repeats_page =
                                               getenv("PAGE_REPEATS") ? repeats_page : nullptr};
    struct bucket *b;
    struct buf data;
    struct err err;
    char line[16];
    report(bucket_open(&options, &b, &err), &err);
    if (!b)
        return nullptr;
    buf_init(&data, OBJECT_BYTES_MAX);
    if (!getenv("PACED"))
        report(call(b, argv[2], argv[3], &data, &err), &err);
    while (getenv("PACED") && fgets(line, sizeof(line), stdin)) {
        int code = call(b, argv[2], argv[3], &data, &err);
        report(code, &err);
        puts(code ? "failed" : "done");
        fflush(stdout);
    }
    if (options.repeats_page)
        fprintf(stderr, "repetitions: %" PRIu64 "\n", bucket_repetitions(b));
    bucket_close(b);
    buf_release(&data);
    return nullptr;
}

static int print_address(const char *location)
{
    static struct s3_config c;
    struct err err;
    report(s3_config_init(&c, location, &err), &err);
    if (!failed)
        printf("%s %s %s%s\n", c.url, c.region, c.credentials.key_id, c.source.sts_url);
    return failed;
}

int main(int argc, char **argv)
{
    if (argc == 2)
        return print_address(argv[1]);
    pthread_t threads[THREADS_MAX];
    unsigned count = number_in("THREADS");
    ASSERT(argc >= 4 && count <= THREADS_MAX);
    signal(SIGTERM, on_signal);
    signal(SIGPIPE, SIG_IGN);
    for (unsigned i = 1; i < count; i++)
        ASSERT(pthread_create(&threads[i], nullptr, open_and_call, argv) == 0);
    open_and_call(argv);
    for (unsigned i = 1; i < count; i++)
        pthread_join(threads[i], nullptr);
    return failed;
}
