/* Entries that change no key; see filler.h. */
#include "lib/check/run/fault/filler.h"

#include <stdio.h>

#include "lib/net/http/http_client.h"
#include "lib/net/loop.h"

enum { IN_FLIGHT = 192, TIMEOUT_MS = 2000, REPLY_BYTES = 4096 };

struct filler {
    struct loop *loop;
    struct http_client *client;
    char url[LIMIT_URL_BYTES + sizeof("/kv/filler")];
    uint64_t left;
    unsigned in_flight;
};

static void answered(void *filler, const struct http_result *result);

static void send_more(struct filler *f)
{
    const struct http_call call = {.method = HTTP_DELETE,
                                   .url = f->url,
                                   .timeout_ms = TIMEOUT_MS,
                                   .reply_max = REPLY_BYTES,
                                   .idempotent = true};
    while (f->left > 0 && f->in_flight < IN_FLIGHT) {
        f->left--;
        f->in_flight++;
        http_client_call(f->client, &call, answered, f);
    }
}

static void answered(void *filler, const struct http_result *result)
{
    struct filler *f = filler;
    f->in_flight--;
    if (result->code != 0 || result->status >= 500)
        f->left = 0;
    send_more(f);
    if (f->in_flight == 0)
        loop_stop(f->loop);
}

void filler_send(const struct fleet_member *m, uint64_t count)
{
    const struct http_client_options options = {
        .connections_per_host = IN_FLIGHT, .connect_timeout_ms = TIMEOUT_MS, .direct = true};
    struct filler f = {.left = count};
    struct err err;
    snprintf(f.url, sizeof(f.url), "%s/kv/filler", m->url);
    if (loop_new(&f.loop, &err) != 0)
        return;
    if (http_client_new(f.loop, &options, &f.client, &err) == 0) {
        send_more(&f);
        if (f.in_flight > 0)
            loop_run(f.loop);
        http_client_free(f.client);
    }
    loop_free(f.loop);
}
