/* The messages are declared in reflection.proto. */
#include "lib/api_grpc/reflection.h"

#include <string.h>

#include "lib/api_grpc/descriptors.h"
#include "lib/base/check.h"
#include "lib/net/grpc/protobuf.h"

enum {
    REQUEST_BYTES = 4096, /* a response repeats its request */
    RESPONSE_BYTES = 1 << 20,
};

/* The field numbers of ServerReflectionRequest and ServerReflectionResponse. */
enum { ASK_FILE = 3, ASK_SYMBOL, ASK_EXTENSION, ASK_EXTENSION_NUMBERS, ASK_SERVICES };
enum { VALID_HOST = 1, ORIGINAL_REQUEST };
enum { TELL_FILE = 4, TELL_EXTENSION_NUMBERS, TELL_SERVICES, TELL_ERROR };

struct request {
    uint32_t which;
    struct slice host;
    struct slice subject; /* the value of the member of the oneof that is set */
};
#define SUBJECT(number, kind, field)                                                               \
    PROTOBUF_FIELD_WITH(number, kind, request, subject, .name = (field), .oneof = true)
static const struct protobuf_field request_fields[] = {
    PROTOBUF_FIELD(1, STRING, request, host),
    SUBJECT(ASK_FILE, STRING, "file_by_filename"),
    SUBJECT(ASK_SYMBOL, STRING, "file_containing_symbol"),
    SUBJECT(ASK_EXTENSION, NESTED, "file_containing_extension"),
    SUBJECT(ASK_EXTENSION_NUMBERS, STRING, "all_extension_numbers_of_type"),
    SUBJECT(ASK_SERVICES, STRING, "list_services")};
static const struct protobuf_message request_message = PROTOBUF_MESSAGE(request_fields);

/* ---- responses ---- */

static const struct descriptor_symbol *symbol_named(struct slice name, bool file)
{
    for (const struct descriptor_symbol *s = descriptor_symbols(); s->name; s++)
        if ((s->kind == DESCRIPTOR_FILE) == file && slice_compare(slice_str(s->name), name) == 0)
            return s;
    return nullptr;
}

/* Appends, as field `number`, a message whose field 1 is `value`. */
static int put_wrapped(uint32_t number, struct slice value, struct buf *out)
{
    size_t mark;
    int code = protobuf_open(number, &mark, out);
    code = code ? code : protobuf_nest(1, value, out);
    if (code == 0)
        protobuf_close(mark, out);
    return code;
}

static int put_services(struct buf *out)
{
    size_t mark;
    int code = protobuf_open(TELL_SERVICES, &mark, out);
    for (const struct descriptor_symbol *s = descriptor_symbols(); s->name && code == 0; s++)
        if (s->kind == DESCRIPTOR_SERVICE)
            code = put_wrapped(1, slice_str(s->name), out);
    if (code == 0)
        protobuf_close(mark, out);
    return code;
}

static int put_error(enum grpc_status status, const char *text, struct buf *out)
{
    size_t mark;
    int code = protobuf_open(TELL_ERROR, &mark, out);
    code = code ? code : protobuf_put_number(1, status, out);
    code = code ? code : protobuf_nest(2, slice_str(text), out);
    if (code == 0)
        protobuf_close(mark, out);
    return code;
}

static int put_result(const struct request *q, struct buf *out)
{
    const struct descriptor_symbol *symbol;
    switch (q->which) {
    case ASK_FILE:
        symbol = symbol_named(q->subject, true);
        return symbol ? put_wrapped(TELL_FILE, symbol->file, out)
                      : put_error(GRPC_NOT_FOUND, "there is no such file", out);
    case ASK_SYMBOL:
        symbol = symbol_named(q->subject, false);
        return symbol ? put_wrapped(TELL_FILE, symbol->file, out)
                      : put_error(GRPC_NOT_FOUND, "there is no such symbol", out);
    case ASK_EXTENSION: return put_error(GRPC_NOT_FOUND, "no message has extensions", out);
    case ASK_EXTENSION_NUMBERS:
        symbol = symbol_named(q->subject, false);
        return symbol && symbol->kind == DESCRIPTOR_MESSAGE
                   ? put_wrapped(TELL_EXTENSION_NUMBERS, q->subject, out)
                   : put_error(GRPC_NOT_FOUND, "there is no such message type", out);
    case ASK_SERVICES: return put_services(out);
    default: return put_error(GRPC_INVALID_ARGUMENT, "no field of message_request is set", out);
    }
}

int grpc_reflection_answer(struct slice request, struct buf *out, struct err *err)
{
    struct request q = {.which = 0};
    buf_init(out, RESPONSE_BYTES);
    if (request.len > REQUEST_BYTES)
        return err_set(err, ERR_TOO_LARGE, "a request for reflection may have at most %d bytes",
                       REQUEST_BYTES);
    int code = protobuf_decode(request, &request_message, &q, err);
    if (code != 0)
        return code;
    code = q.host.len > 0 ? protobuf_nest(VALID_HOST, q.host, out) : 0;
    code = code ? code : protobuf_nest(ORIGINAL_REQUEST, request, out);
    code = code ? code : put_result(&q, out);
    ASSERT(code == 0); /* the descriptors are far smaller than RESPONSE_BYTES */
    return 0;
}

/* ---- the call ---- */

static void end(struct grpc_call *call, enum grpc_status status, const char *text)
{
    grpc_reply(call, &(struct grpc_answer){.status = status, .message = text});
}

/* The next request is not read until this response has been sent, so a call buffers only one. */
static void on_message(struct grpc_call *call, struct slice request)
{
    struct buf out;
    struct err err;
    int code = grpc_reflection_answer(request, &out, &err);
    if (code != 0) {
        end(call, code == ERR_TOO_LARGE ? GRPC_RESOURCE_EXHAUSTED : GRPC_INVALID_ARGUMENT,
            err.text);
    } else if (!grpc_fits(call, out.len)) {
        end(call, GRPC_UNAVAILABLE,
            "too many bytes of responses are waiting for clients to read them; repeat the call");
    } else {
        grpc_hold(call, true);
        grpc_queue(call, &out);
    }
    buf_release(&out);
}

static void on_drained(struct grpc_call *call)
{
    grpc_hold(call, false);
}

static void on_ended(struct grpc_call *call)
{
    end(call, GRPC_OK, nullptr);
}

bool grpc_reflection_has(const char *method)
{
    return strcmp(method, "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo") == 0 ||
           strcmp(method, "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo") == 0;
}

/* Tools keep this call open for as long as they run, so a stopping node must not wait for it. */
void grpc_reflection_serve(struct grpc_call *call)
{
    static const struct grpc_flow flow = {.drained = on_drained,
                                          .gone = on_ended,
                                          .message = on_message,
                                          .half_closed = on_ended,
                                          .dispensable = true};
    if (grpc_keep(call))
        grpc_follow(call, &flow);
}
