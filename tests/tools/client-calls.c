/*
 * Makes calls with one client of lib/client, so that they share its connections.
 *
 * usage: client-calls http|grpc|etcd ENDPOINTS
 *
 * Each line of standard input is "put KEY VALUE" or "get KEY". The answer is a line with "ok" and the
 * value, or with the name of the error and its message. The TLS files and the credentials come from the
 * environment.
 */
#include <stdio.h>
#include <string.h>

#include "lib/client/auth_options.h"
#include "lib/client/client.h"
#include "lib/client/tls_options.h"

static void call(struct client *c, const char *line)
{
    char key[64] = "", value[64] = "";
    struct client_reply reply;
    struct err err;
    client_reply_init(&reply);
    bool put = sscanf(line, "%*s %63s %63s", key, value) == 2;
    int code =
        put ? client_put(c, slice_str(key), slice_str(value), CONDITION_NONE, 0, &reply, &err)
            : client_get(c, slice_str(key), true, &reply, &err);
    if (code != 0)
        printf("%s %s\n", err_name(code), err.text);
    else if (put)
        printf("ok %s\n", value);
    else
        printf("ok %.*s\n", (int)reply.body.len, (const char *)reply.body.data);
    fflush(stdout);
    client_reply_release(&reply);
}

int main(int argc, char **argv)
{
    char line[256];
    struct client *c;
    struct err err;
    if (argc != 3)
        return 2;
    const struct client_options options = {.endpoints = argv[2],
                                           .timeout_ms = 30000,
                                           .protocol = strcmp(argv[1], "grpc") == 0 ? CLIENT_GRPC
                                                       : strcmp(argv[1], "etcd") == 0
                                                           ? CLIENT_ETCD
                                                           : CLIENT_HTTP};
    if (tls_options_start(options.endpoints, &err) != 0 ||
        auth_options_start(options.endpoints, &err) != 0 || client_new(&options, &c, &err) != 0) {
        fprintf(stderr, "client-calls: %s\n", err.text);
        return 2;
    }
    while (fgets(line, sizeof(line), stdin))
        call(c, line);
    client_free(c);
    return 0;
}
