/*
 * Sends a series of requests without waiting for each response; see import.h.
 *
 * A pass sends the requests that have not succeeded yet, in order. It stops sending at the first failure,
 * and the next pass has half as many calls in flight. Each success allows one more again.
 */
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/import/import.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/grpc_channel.h"

enum {
    STREAM_RENEWALS = 128, /* a member works on this many of one stream at once */
    ANSWER_BYTES = 64 << 10,
    PAUSE_US = 50 * 1000,
};

struct sender {
    struct import_side *side;
    const struct import_series *series;
    size_t per_call;
    bool *done;          /* for each request */
    size_t first;        /* all calls before the one that begins here are done */
    uint64_t failing_us; /* the time of the first failure since the last success, or 0 */
    bool reordered;      /* in this pass, a request has come too early */
    struct err trouble;  /* of this pass: a failure that may be temporary */
    struct buf message, body;
};

/* The ordinary client finds a member that serves, and logs in if necessary. */
static int connect_channel(struct sender *s, struct err *err)
{
    struct import_side *side = s->side;
    const struct etcd_range_request q = {.key = slice_str(IMPORT_MARK), .count_only = true};
    struct client_reply reply;
    client_reply_init(&reply);
    buf_clear(&s->message);
    etcd_rpc_encode(&etcd_range_request_message, &q, &s->message);
    int code = client_etcd_call(side->client, ETCD_RPC_RANGE, false,
                                slice_of(s->message.data, s->message.len), &reply, err);
    const struct grpc_channel_options o = {.url = reply.endpoint,
                                           .tls = side->tls,
                                           .header = client_etcd_authorization(side->client),
                                           .silence_ms = side->timeout_ms,
                                           .answer_bytes_max = ANSWER_BYTES};
    if (code == 0) {
        grpc_channel_open(&o, &side->channel, &s->trouble);
    } else if (!client_denied(code) && !reply.shut_out) { /* the member may be restarting */
        s->trouble = *err;
        code = 0;
    }
    client_reply_release(&reply);
    return code;
}

static size_t call_end(const struct sender *s, size_t first)
{
    return MIN(first + s->per_call, s->series->count);
}

/* Returns false if all requests of the call are done. */
static bool start_call(struct sender *s, size_t first)
{
    buf_clear(&s->body);
    for (size_t i = first; i < call_end(s, first); i++) {
        if (s->done[i])
            continue;
        etcd_rpc_begin(&s->message);
        s->series->ask(s->series->argument, i, &s->message);
        etcd_rpc_end(&s->message);
        ASSERT(buf_append(&s->body, s->message.data, s->message.len) == 0);
    }
    if (s->body.len > 0)
        grpc_channel_call(s->side->channel, etcd_rpc_path(s->series->method),
                          slice_of(s->body.data, s->body.len), first);
    return s->body.len > 0;
}

static int deliver(struct sender *s, size_t i, const struct etcd_rpc_reply *reply, struct err *err)
{
    int code = s->series->told(s->series->argument, i, reply, err);
    s->done[i] = code == 0;
    s->reordered |= code == ERR_AGAIN;
    if (code == 0) {
        s->failing_us = 0;
        s->side->window = MIN(s->side->window + 1, s->side->window_max);
    }
    return code == ERR_AGAIN ? 0 : code;
}

/* Handles the end of a call, in which request `i` is the first one without a response. */
static int take_failure(struct sender *s, size_t i, const struct grpc_answer *answer,
                        struct err *err)
{
    struct api_error e;
    if (answer->status == 0)
        return import_malformed(err);
    if (s->series->harmless && strcmp(answer->text, s->series->harmless) == 0)
        return deliver(s, i, nullptr, err);
    etcd_rpc_error(answer->status, answer->text, &e);
    if (!e.retryable && e.code != ERR_UNAUTHENTICATED)
        return err_caused(err, e.code, e.cause, "%s", e.message);
    err_caused(&s->trouble, e.code, e.cause, "%s", e.message);
    return 0;
}

static int take_answer(struct sender *s, const struct grpc_answer *answer, struct err *err)
{
    struct slice rest = slice_of(answer->body.data, answer->body.len);
    struct etcd_rpc_reply reply;
    int code = 0;
    for (size_t i = answer->tag; i < call_end(s, answer->tag) && code == 0; i++) {
        if (s->done[i])
            continue;
        if (!etcd_rpc_open(rest, &reply))
            return take_failure(s, i, answer, err);
        if (reply.header.cluster_id != s->side->cluster)
            return err_set(err, ERR_WRONG_CLUSTER, "the reply comes from another cluster");
        const uint8_t *end = reply.message.data + reply.message.len;
        rest = slice_of(end, rest.len - (size_t)(end - rest.data));
        code = deliver(s, i, &reply, err);
    }
    return code;
}

static int run_pass(struct sender *s, struct err *err)
{
    const struct grpc_answer *answer;
    size_t next = s->first, in_flight = 0;
    int code = s->side->channel ? 0 : connect_channel(s, err);
    while (code == 0) {
        size_t window = MIN(s->side->window, IMPORT_RENEWALS / s->per_call);
        for (; next < s->series->count && in_flight < window && !s->reordered && !s->trouble.code;
             next += s->per_call)
            in_flight += start_call(s, next);
        if (in_flight == 0 || grpc_channel_wait(s->side->channel, &answer, &s->trouble) != 0)
            break;
        in_flight--;
        code = take_answer(s, answer, err);
    }
    if (code != 0 || s->trouble.code != 0) {
        grpc_channel_free(s->side->channel);
        s->side->channel = nullptr;
    }
    return code;
}

static int prepare_retry(struct sender *s, struct err *err)
{
    if (s->failing_us == 0)
        s->failing_us = clock_now_us();
    else if (clock_now_us() - s->failing_us > (uint64_t)s->side->timeout_ms * 1000)
        return s->trouble.code ? err_copy(err, s->trouble.code, &s->trouble)
                               : err_set(err, ERR_CONFLICT, "it has lost a write of the import");
    if (s->trouble.code != 0)
        usleep(PAUSE_US);
    s->side->window = (s->side->window + 1) / 2;
    while (s->done[s->first])
        s->first++;
    s->first -= s->first % s->per_call;
    s->reordered = false;
    s->trouble.code = 0;
    return 0;
}

int import_series(struct import_side *side, const struct import_series *series, struct err *err)
{
    if (series->count == 0)
        return 0;
    ASSERT(side->writable || series->method == ETCD_RPC_TIME_TO_LIVE);
    struct sender s = {.side = side,
                       .series = series,
                       .per_call = series->method == ETCD_RPC_RENEW ? STREAM_RENEWALS : 1,
                       .done = mem_calloc(series->count + 1, sizeof(*s.done))};
    buf_init(&s.message, 2 * API_ETCD_BYTES);
    buf_init(&s.body, 2 * API_ETCD_BYTES);
    int code = run_pass(&s, err);
    while (code == 0 && (s.reordered || s.trouble.code != 0)) {
        code = prepare_retry(&s, err);
        code = code ? code : run_pass(&s, err);
    }
    buf_release(&s.message);
    buf_release(&s.body);
    mem_free(s.done);
    return import_told(side, code, err);
}
