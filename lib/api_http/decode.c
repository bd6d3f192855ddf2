/* The headers and parameters that several kinds of request share; see decode_internal.h. */
#include <string.h>

#include "lib/api_http/decode_internal.h"
#include "lib/api_http/fence.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"

/* ---- sessions ---- */

int header_once(const struct http_request *r, const char *name, const char **value, struct err *err)
{
    unsigned count = 0;
    *value = http_request_header(r, name, &count);
    return count > 1 ? err_set(err, ERR_BAD_REQUEST, "%s is given %u times", name, count) : 0;
}

static int decode_since(const struct http_request *r, struct api_session *session, struct err *err)
{
    const char *since;
    int code = header_once(r, "RaftKV-Since", &since, err);
    if (code != 0 || !since)
        return code;
    if (opt_parse_uint(since, &session->since) != 0 || session->since > API_NUMBER_MAX) {
        return err_set(err, ERR_BAD_REQUEST,
                       "RaftKV-Since: %.40s must be the RaftKV-Index of an earlier reply", since);
    }
    session->has_since = true;
    return 0;
}

static int decode_session(const struct http_request *r, struct api_session *session,
                          struct err *err)
{
    const char *client, *seq;
    int code = header_once(r, "RaftKV-Client", &client, err);
    if (code == 0)
        code = header_once(r, "RaftKV-Seq", &seq, err);
    if (code != 0 || (!client && !seq))
        return code;
    if (!client || !seq)
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client and RaftKV-Seq must be sent together");
    if (!api_client_valid(slice_str(client))) {
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client must be 1 to %d printable characters",
                       COMMAND_CLIENT_BYTES);
    }
    if (opt_parse_uint(seq, &session->seq) != 0 || session->seq == 0 ||
        session->seq > API_NUMBER_MAX)
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Seq: %.40s is not a positive number", seq);
    memcpy(session->client, client, strlen(client) + 1);
    return decode_since(r, session, err);
}

/* ---- fences ---- */

/* The keys are never longer than the headers that they come from. */
struct fences {
    struct api_fence list[TXN_FENCES_MAX];
    uint8_t keys[];
};

/* The header may be repeated, or be a list (RFC 9110 §5.3). Fences beyond the limit are only counted,
 * and the server refuses them. */
static int decode_fences(struct http_exchange *x, struct err *err)
{
    struct api_request *q = &x->call.request;
    const char *list;
    size_t bytes = 0, used = 0;
    unsigned count = 0;
    while ((list = http_request_nth_header(x->http, "RaftKV-If", count)) != nullptr) {
        bytes += strlen(list);
        count++;
    }
    if (count == 0)
        return 0;
    struct fences *fences = x->fences = mem_alloc(sizeof(*fences) + bytes);
    q->fences = fences->list;
    for (unsigned i = 0; i < count; i++) {
        for (list = http_request_nth_header(x->http, "RaftKV-If", i); list; q->fence_count++) {
            struct api_fence fence = {.version = 0};
            int code = fence_parse(&list, fences->keys + used, &fence, err);
            if (code != 0)
                return code;
            used += fence.key.len;
            if (q->fence_count < TXN_FENCES_MAX)
                fences->list[q->fence_count] = fence;
        }
    }
    return 0;
}

int decode_write_headers(struct http_exchange *x, struct err *err)
{
    int code = decode_session(x->http, &x->call.request.session, err);
    return code ? code : decode_fences(x, err);
}

/* ---- parameters ---- */

int parse_consistency(const struct query_parameter *p, enum api_consistency *mode, struct err *err)
{
    static const char *const words[] = {"linearizable", "lease", "stale"};
    if (!p->seen)
        return 0;
    for (int i = 0; i < 3; i++) {
        if (p->has_value && p->value.data && strcmp((const char *)p->value.data, words[i]) == 0 &&
            strlen(words[i]) == p->value.len) {
            *mode = (enum api_consistency)(API_LINEARIZABLE + i);
            return 0;
        }
    }
    return err_set(err, ERR_BAD_REQUEST, "consistency=%.40s: must be linearizable, lease or stale",
                   p->has_value && p->value.data ? (const char *)p->value.data : "");
}

int decode_common(struct api_request *q, const struct query_parameter *p, struct err *err)
{
    int code = query_timeout(&p[P_TIMEOUT], &q->timeout_ms, err);
    code = code ? code : query_flag(&p[P_REDIRECT], &q->redirect, err);
    if (code == 0 && p[P_TIMINGS].seen && p[P_TIMINGS].has_value)
        return err_set(err, ERR_BAD_REQUEST, "timings takes no value");
    q->timings = p[P_TIMINGS].seen;
    return code;
}

int decode_read_options(struct api_request *q, const struct query_parameter *p, struct err *err)
{
    int code = decode_common(q, p, err);
    code = code ? code : parse_consistency(&p[P_CONSISTENCY], &q->read.consistency, err);
    code = code ? code : query_number(&p[P_MIN_INDEX], API_NUMBER_MAX, &q->read.min_index, err);
    code = code ? code : query_number(&p[P_MAX_STALE], 1ULL << 40, &q->read.max_stale_ms, err);
    if (code == 0 && p[P_MAX_STALE].seen && q->read.max_stale_ms == 0) {
        return err_set(err, ERR_BAD_REQUEST,
                       "max_stale_ms=0 can never be met; use consistency=linearizable instead");
    }
    return code;
}

int decode_write_parameters(struct http_exchange *x, struct err *err)
{
    if (!x->http->query.data)
        return 0;
    struct query_parameter p[P_WRITE_COUNT] = {WRITE_PARAMETERS};
    int code = query_parse(x->http->query, p, P_WRITE_COUNT, err);
    code = code ? code : decode_common(&x->call.request, p, err);
    query_release(p, P_WRITE_COUNT);
    return code;
}

int keep_parameters(struct http_exchange *x, const struct query_parameter *names, size_t count,
                    struct err *err)
{
    x->parameters = mem_dup(names, count * sizeof(*names));
    x->parameter_count = count;
    return query_parse(x->http->query, x->parameters, count, err);
}

struct slice given_bytes(const struct query_parameter *p)
{
    if (!p->seen)
        return (struct slice){};
    return p->value.data ? slice_of(p->value.data, p->value.len) : slice_str("");
}

int parameter_flaw(const struct query_parameter *p, const char *flaw, struct err *err)
{
    const char *text = p->value.data ? (const char *)p->value.data : "";
    return flaw ? err_set(err, ERR_BAD_REQUEST, "%s=%.40s: %s", p->name, text, flaw) : 0;
}
