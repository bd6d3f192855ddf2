/* Encodes metrics in the Prometheus text format, version 0.0.4. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "lib/net/http/http_agent.h"
#include "lib/server/setup.h"

/* The upper bounds of the cumulative buckets, in µs. */
static const uint64_t edges_us[] = {100,   250,   500,    1000,   2500,    5000,   10000,
                                    25000, 50000, 100000, 250000, 1000000, 5000000};

enum { EDGES_MAX = 24 };

static void put_histogram(struct buf *out, const char *name, const char *labels,
                          const struct hist *h, const uint64_t *edges, size_t count)
{
    const char *comma = *labels ? "," : "";
    char sum[32]; /* printed exactly even after years, because rates come from small differences */
    for (size_t i = 0; i < count; i++) {
        buf_printf(out, "%s_bucket{%s%sle=\"%g\"} %llu\n", name, labels, comma,
                   (double)edges[i] / 1e6, (unsigned long long)hist_count_below(h, edges[i]));
    }
    buf_printf(out, "%s_bucket{%s%sle=\"+Inf\"} %llu\n", name, labels, comma,
               (unsigned long long)h->count);
    snprintf(sum, sizeof(sum), "%llu.%06u", (unsigned long long)(h->sum_us / 1000000),
             (unsigned)(h->sum_us % 1000000));
    if (*labels) {
        buf_printf(out, "%s_sum{%s} %s\n%s_count{%s} %llu\n", name, labels, sum, name, labels,
                   (unsigned long long)h->count);
    } else {
        buf_printf(out, "%s_sum %s\n%s_count %llu\n", name, sum, name,
                   (unsigned long long)h->count);
    }
}

void prometheus_histogram(struct buf *out, const char *name, const char *labels,
                          const struct hist *h)
{
    put_histogram(out, name, labels, h, edges_us, sizeof(edges_us) / sizeof(edges_us[0]));
}

static void put_doubling(struct buf *out, const struct api_sample *s, const char *labels)
{
    uint64_t edges[EDGES_MAX];
    size_t count = 0;
    for (; count < s->edges && count < EDGES_MAX; count++)
        edges[count] = (uint64_t)s->first_edge_us << count;
    put_histogram(out, s->name, labels, s->histogram, edges, count);
}

/* The values of labels are names, ids and versions, which need no escaping. */
static void put_sample(const struct api_sample *s, struct buf *out)
{
    char labels[sizeof(s->labels) + 128] = "";
    size_t len = 0;
    for (size_t i = 0; i < sizeof(s->labels) / sizeof(s->labels[0]) && s->labels[i].name; i++) {
        len += (size_t)snprintf(labels + len, sizeof(labels) - len, "%s%s=\"%s\"", i > 0 ? "," : "",
                                s->labels[i].name, s->labels[i].value);
    }
    if (s->histogram && s->edges > 0)
        put_doubling(out, s, labels);
    else if (s->histogram)
        prometheus_histogram(out, s->name, labels, s->histogram);
    else if (len > 0)
        buf_printf(out, "%s{%s} %.17g\n", s->name, labels, s->value);
    else
        buf_printf(out, "%s %.17g\n", s->name, s->value);
}

void prometheus_encode(const struct api_sample *samples, size_t count, struct buf *out)
{
    const char *previous = "";
    for (const struct api_sample *s = samples; s < samples + count; s++) {
        if (strcmp(s->name, previous) != 0)
            buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", s->name, s->help, s->name, s->kind);
        previous = s->name;
        if (!isnan(s->value))
            put_sample(s, out);
    }
}

void encode_metrics(const struct http_exchange *x, const struct api_response *response,
                    struct reply *reply)
{
    if (!http_agent_is_ours(x->http))
        setup_note_scrape(x->api->server);
    reply->content_type = PROMETHEUS_TYPE;
    prometheus_encode(response->metrics.samples, response->metrics.count, reply->body);
}
