/*
 * Stores a key, and prints the keys that share its prefix. This is both C and C++.
 *
 *     cc hello.c -o hello $(pkg-config --cflags --libs raftkv)
 *     ./hello 127.0.0.1:5001 [CA_FILE]
 */
#include <raftkv.h>
#include <stdio.h>
#include <stdlib.h>

static int greet(raftkv *kv)
{
    raftkv_iter *iter = NULL;
    const raftkv_item *item;
    int status = raftkv_put(kv, "hello/c", 7, "world", 5, NULL, NULL);
    if (status == RAFTKV_OK)
        status = raftkv_scan(kv, "hello/", 6, NULL, &iter);
    while (status == RAFTKV_OK && (status = raftkv_iter_next(iter, &item)) == RAFTKV_OK)
        printf("%s = %s\n", raftkv_item_key(item, NULL), raftkv_item_value(item, NULL));
    raftkv_iter_free(iter);
    return status == RAFTKV_END ? RAFTKV_OK : status;
}

int main(int argc, char **argv)
{
    raftkv *kv = raftkv_new();
    int status = raftkv_set_endpoints(kv, argc > 1 ? argv[1] : NULL);
    if (status == RAFTKV_OK && argc > 2)
        status = raftkv_set_tls(kv, argv[2], NULL, NULL);
    if (status == RAFTKV_OK)
        status = raftkv_set_token(kv, getenv("RAFTKV_TOKEN"));
    if (status == RAFTKV_OK)
        status = greet(kv);
    if (status != RAFTKV_OK)
        fprintf(stderr, "hello: %s\n", raftkv_message(kv));
    raftkv_free(kv);
    return status == RAFTKV_OK ? 0 : 1;
}
