/* Helpers for errors and for ending calls; see api.h. */
#include "lib/api/api.h"

#include <stdarg.h>
#include <stdio.h>

#include "lib/api/writers.h"

const char *const api_timing_names[API_TIMINGS] = {"queue", "persist", "replicate", "commit",
                                                   "apply", "read",    "forward"};
const char *const writer_kind_names[WRITER_KINDS] = {"key", "prefix", "user", "client",
                                                     "forwarder"};

int api_error_from(struct api_error *e, const struct err *err, enum outcome outcome)
{
    *e = (struct api_error){.code = err->code, .outcome = outcome, .cause = err->cause};
    e->retryable = err->code == ERR_NO_LEADER || err->code == ERR_OVERLOADED ||
                   err->code == ERR_AGAIN || err->code == ERR_CONFLICT ||
                   err->code == ERR_SHUTTING_DOWN || err->code == ERR_STANDBY ||
                   err->code == ERR_MOVING || err->code == ERR_WRONG_SHARD;
    snprintf(e->message, sizeof(e->message), "%s", err->text);
    return e->code;
}

int api_error_set(struct api_error *e, int code, enum outcome outcome, const char *fmt, ...)
{
    struct err err = {.code = code};
    va_list ap;
    va_start(ap, fmt);
    err_vset(&err, code, fmt, ap);
    va_end(ap);
    return api_error_from(e, &err, outcome);
}

int api_error_too_large(struct api_error *e, enum outcome outcome, uint64_t limit, uint64_t actual,
                        const char *fmt, ...)
{
    struct err err = {.code = ERR_TOO_LARGE};
    va_list ap;
    va_start(ap, fmt);
    err_vset(&err, ERR_TOO_LARGE, fmt, ap);
    va_end(ap);
    api_error_from(e, &err, outcome);
    e->has_limit = true;
    e->limit = limit;
    e->actual = actual;
    return e->code;
}

/* Leading and trailing blanks would be lost in the header that carries the text to the leader. */
bool api_client_valid(struct slice client)
{
    if (client.len == 0 || client.len > COMMAND_CLIENT_BYTES)
        return false;
    for (size_t i = 0; i < client.len; i++)
        if (client.data[i] < 0x20 || client.data[i] > 0x7e)
            return false;
    return client.data[0] != ' ' && client.data[client.len - 1] != ' ';
}

void api_finish(struct api_call *call, struct api_response *response)
{
    if (call->refused_outcome != OUTCOME_UNKNOWN || !response->error) {
        call->finish(call->server, call, response);
        return;
    }
    struct api_error e = *response->error;
    struct api_response unknown = *response;
    e.outcome = OUTCOME_UNKNOWN;
    e.retryable = false;
    unknown.error = &e;
    call->finish(call->server, call, &unknown);
}

void api_finish_error(struct api_call *call, const struct api_error *e)
{
    api_finish(call, &(struct api_response){.error = e});
}

void api_refuse_err(struct api_call *call, const struct err *err)
{
    struct api_error e;
    api_error_from(&e, err, call->refused_outcome);
    api_finish_error(call, &e);
}

void api_refuse_as(struct api_call *call, const struct api_error *e)
{
    struct err err;
    err_caused(&err, e->code, e->cause, "%s", e->message);
    api_refuse_err(call, &err);
}

void api_refuse(struct api_call *call, int code, const char *fmt, ...)
{
    struct err err = {.code = code};
    va_list ap;
    va_start(ap, fmt);
    err_vset(&err, code, fmt, ap);
    va_end(ap);
    api_refuse_err(call, &err);
}
