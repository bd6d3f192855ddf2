/*
 * Classifies a response according to the section on errors in raftkv-http(7). The outcome
 * not_applied is trusted only if it comes from a node. Any other write that was sent and did not
 * succeed has an unknown outcome.
 */
#include "lib/bench/bench_internal.h"
#include "lib/json/api.h"

static bool is_success(const struct channel_reply *reply)
{
    return reply->from_node && reply->status >= 200 && reply->status < 300;
}

void outcome_of(enum bench_op op, bool writing, const struct channel_reply *reply,
                struct bench_stats_end *end)
{
    struct api_error error;
    end->code = reply->code;
    end->unknown = writing && reply->sent;
    if (reply->code != 0)
        return;
    if (is_success(reply)) {
        end->unknown = false;
        return;
    }
    if (!reply->from_node || api_error_decode(reply->body, &error, nullptr) != 0) {
        end->code = ERR_CORRUPT; /* this is not a node's response */
        return;
    }
    end->code = error.code;
    end->unknown = writing && error.outcome != OUTCOME_NOT_APPLIED;
    end->absent = error.code == ERR_NOT_FOUND && (op == BENCH_GET || op == BENCH_CONDITIONAL);
    end->unmet =
        error.code == ERR_PRECONDITION_FAILED && (op == BENCH_CONDITIONAL || op == BENCH_LOCK);
    if (end->absent || end->unmet) {
        end->code = 0;
        end->unknown = false;
    }
}
