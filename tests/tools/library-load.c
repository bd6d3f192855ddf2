/*
 * The calls of libraftkv for `make bench-wide`.
 *
 *     library-load URL get|put|scan COUNT
 *
 * It gets or puts one key COUNT times, or reads the COUNT keys below "k/", and prints that number.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/public/raftkv.h"

static int put(raftkv *kv)
{
    static const char value[100] = "value";
    return raftkv_put(kv, "library", 7, value, sizeof(value), nullptr, nullptr);
}

static int get(raftkv *kv)
{
    raftkv_item *item = nullptr;
    const int status = raftkv_get(kv, "library", 7, nullptr, &item);
    raftkv_item_free(item);
    return status;
}

static int scan(raftkv *kv, long *count)
{
    raftkv_iter *iter = nullptr;
    const raftkv_item *item;
    int status = raftkv_scan(kv, "k/", 2, nullptr, &iter);
    while (status == RAFTKV_OK && (status = raftkv_iter_next(iter, &item)) == RAFTKV_OK)
        ++*count;
    raftkv_iter_free(iter);
    return status == RAFTKV_END ? RAFTKV_OK : status;
}

int main(int argc, char **argv)
{
    if (argc != 4)
        return 2;
    const long wanted = strtol(argv[3], nullptr, 10);
    long count = 0;
    raftkv *kv = raftkv_new();
    int status = raftkv_set_endpoints(kv, argv[1]);
    const bool scans = strcmp(argv[2], "scan") == 0;
    if (status == RAFTKV_OK)
        status = scans ? scan(kv, &count) : put(kv);
    for (; !scans && status == RAFTKV_OK && count < wanted; count++)
        status = strcmp(argv[2], "put") == 0 ? put(kv) : get(kv);
    if (status != RAFTKV_OK)
        fprintf(stderr, "library-load: %s\n", raftkv_message(kv));
    raftkv_free(kv);
    printf("%ld\n", count);
    return status != RAFTKV_OK || count != wanted;
}
