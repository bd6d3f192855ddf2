/* Decodes the requests about the cluster and the node. */
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api_faults.h"

int decode_nothing(struct http_exchange *x, struct slice, struct err *err)
{
    return query_parse(x->http->query, nullptr, 0, err);
}

int decode_node(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter p[] = {{.name = "digest_at"}};
    raft_index *index = &x->call.request.digest_at;
    int code = query_parse(x->http->query, p, 1, err);
    code = code ? code : query_number(&p[0], API_NUMBER_MAX, index, err);
    if (code == 0 && p[0].seen && *index == 0)
        code = err_set(err, ERR_BAD_REQUEST, "digest_at=0: must be a log index of at least 1");
    query_release(p, 1);
    return code;
}

int decode_ready(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter p[] = {{.name = "verbose"}, {.name = "primary"}};
    int code = query_parse(x->http->query, p, 2, err);
    code = code ? code : query_flag(&p[0], &x->verbose, err);
    code = code ? code : query_flag(&p[1], &x->call.request.primary, err);
    query_release(p, 2);
    return code;
}

/* ---- membership and leadership ---- */

struct change_arguments {
    char member[LIMIT_NAME_BYTES + 1];
    struct api_member_request node;
    struct api_leader_request leader;
    char zone[LIMIT_ZONE_BYTES + 1];
};

/* Decodes what all changes have in common, and allocates x->arguments. */
static int decode_change(struct http_exchange *x, struct slice member, struct err *err)
{
    struct query_parameter p[] = {{.name = "timeout"}, {.name = "redirect"}, {.name = "force"}};
    struct api_request *q = &x->call.request;
    struct change_arguments *a = mem_zalloc(sizeof(*a));
    size_t count = q->op == API_LEADER_TRANSFER ? 2 : 3;
    x->arguments = a;
    q->change.member = route_member(member, a->member);
    int code = query_parse(x->http->query, p, count, err);
    code = code ? code : query_timeout(&p[0], &q->timeout_ms, err);
    code = code ? code : query_flag(&p[1], &q->redirect, err);
    code = code ? code : query_flag(&p[2], &q->change.force, err);
    query_release(p, count);
    return code;
}

/* `argument` is the member that the node replaces, and is empty if the node is only added. */
int decode_newcomer(struct http_exchange *x, struct slice argument, struct err *err)
{
    int code = decode_change(x, argument, err);
    struct change_arguments *a = x->arguments;
    x->call.request.change.node = &a->node;
    return code ? code : api_member_request_decode(x->http->body, argument.len == 0, &a->node, err);
}

int decode_member_change(struct http_exchange *x, struct slice argument, struct err *err)
{
    int code = decode_change(x, argument, err);
    return code ? code : api_empty_request_decode(x->http->body, err);
}

/* The default stays 3, so that a program that repeats this request does not end the way back to its release. */
int decode_upgrade(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter p[] = {{.name = "timeout"}, {.name = "redirect"}, {.name = "format"}};
    struct api_request *q = &x->call.request;
    uint64_t format = 0;
    int code = query_parse(x->http->query, p, 3, err);
    code = code ? code : query_timeout(&p[0], &q->timeout_ms, err);
    code = code ? code : query_flag(&p[1], &q->redirect, err);
    code = code ? code : query_number(&p[2], API_NUMBER_MAX, &format, err);
    /* A request without a format means the oldest served one, so that a program which repeats that
     * request does not close the way back to the last release. */
    q->change.format = p[2].seen ? format : STATE_FORMAT_SERVED;
    query_release(p, 3);
    if (code == 0 && (q->change.format < STATE_FORMAT_3 || q->change.format > STATE_FORMAT_LATEST))
        return err_set(err, ERR_BAD_REQUEST, "parameter 'format' must be from %d to %d",
                       STATE_FORMAT_3, STATE_FORMAT_LATEST);
    return code ? code : api_empty_request_decode(x->http->body, err);
}

int decode_transfer(struct http_exchange *x, struct slice, struct err *err)
{
    int code = decode_change(x, slice_str(""), err);
    struct change_arguments *a = x->arguments;
    code = code ? code : api_leader_request_decode(x->http->body, &a->leader, err);
    x->call.request.change.member = slice_str(a->leader.to);
    return code;
}

int decode_prefer(struct http_exchange *x, struct slice, struct err *err)
{
    int code = decode_change(x, slice_str(""), err);
    struct change_arguments *a = x->arguments;
    code = code ? code : api_prefer_request_decode(x->http->body, a->zone, err);
    x->call.request.change.zone = slice_str(a->zone);
    return code;
}

/* ---- backup and faults ---- */

int decode_backup(struct http_exchange *x, struct slice, struct err *err)
{
    struct query_parameter p[] = {{.name = "index"}, {.name = "offset"}};
    struct api_request *q = &x->call.request;
    int code = query_parse(x->http->query, p, 2, err);
    code = code ? code : query_number(&p[0], API_NUMBER_MAX, &q->backup.index, err);
    code = code ? code : query_number(&p[1], API_NUMBER_MAX, &q->backup.offset, err);
    q->backup.piece = p[1].seen;
    query_release(p, 2);
    if (code == 0 && q->backup.index == 0)
        return err_set(err, ERR_BAD_REQUEST,
                       "parameter 'index' is required, and must be a log index of at least 1");
    if (code == 0 && q->op == API_BACKUP_END && q->backup.piece)
        return err_set(
            err, ERR_BAD_REQUEST,
            "parameter 'offset' is not allowed with DELETE, which releases the whole backup");
    return code;
}

int decode_log(struct http_exchange *x, struct slice, struct err *err)
{
    enum { AFTER, ARCHIVE, ARCHIVED, ARCHIVED_MS, TROUBLE, TIMEOUT, PARAMETERS };
    struct query_parameter p[PARAMETERS] = {{.name = "after"},    {.name = "archive"},
                                            {.name = "archived"}, {.name = "archived_ms"},
                                            {.name = "trouble"},  {.name = "timeout"}};
    struct log_query *q = &x->call.request.log;
    const struct buf *id = &p[ARCHIVE].value;
    uint64_t trouble = ARCHIVE_WELL;
    *q = (struct log_query){};
    int code = query_parse(x->http->query, p, PARAMETERS, err);
    code = code ? code : query_number(&p[AFTER], API_NUMBER_MAX, &q->after, err);
    code = code ? code : query_number(&p[ARCHIVED], API_NUMBER_MAX, &q->archived, err);
    code = code ? code : query_number(&p[ARCHIVED_MS], API_NUMBER_MAX, &q->archived_ms, err);
    code = code ? code : query_number(&p[TROUBLE], ARCHIVE_WITHDRAWN, &trouble, err);
    code = code ? code : query_timeout(&p[TIMEOUT], &x->call.request.timeout_ms, err);
    q->trouble = (enum archive_trouble)trouble;
    if (code == 0 && p[ARCHIVE].seen &&
        hex64_parse((const char *)id->data, id->len, &q->archive) != 0)
        code = err_set(err, ERR_BAD_REQUEST, "parameter 'archive' must have 16 hexadecimal digits");
    query_release(p, PARAMETERS);
    return code;
}

int decode_archive(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct query_parameter timeout = {.name = "timeout"};
    struct api_request *q = &x->call.request;
    int code = query_parse(x->http->query, &timeout, 1, err);
    code = code ? code : query_timeout(&timeout, &q->timeout_ms, err);
    query_release(&timeout, 1);
    if (code == 0 && hex64_parse((const char *)argument.data, argument.len, &q->log.archive) != 0)
        return err_set(err, ERR_BAD_REQUEST,
                       "the id of an archive must have 16 hexadecimal digits");
    return code;
}

int decode_fault(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct api_fault *fault = mem_zalloc(sizeof(*fault));
    x->arguments = fault;
    x->call.request.fault = fault;
    int code = decode_nothing(x, argument, err);
    return code ? code : api_fault_decode(x->http->body, fault, err);
}

int decode_fault_id(struct http_exchange *x, struct slice argument, struct err *err)
{
    char text[24] = "";
    int code = decode_nothing(x, argument, err);
    if (argument.len < sizeof(text))
        memcpy(text, argument.data, argument.len);
    if (code == 0 && opt_parse_uint(text, &x->call.request.fault_id) != 0) {
        return err_set(err, ERR_BAD_REQUEST, "'%.*s' is not a fault id",
                       argument.len < 100 ? (int)argument.len : 100, (const char *)argument.data);
    }
    return code;
}
