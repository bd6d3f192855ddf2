/* Which rows pass for the state at an index, and which do not. */
#include "lib/check/history/parse/parse.h"
#include "lib/check/run/committed.h"
#include "tests/unit/tap.h"

#define CALL(time, what, end, result)                                                              \
    "{\"process\":" #time ",\"type\":\"invoke\",\"key\":\"k\"," what ",\"time\":" #time "}\n"      \
    "{\"process\":" #time ",\"type\":\"" end "\"" result ",\"time\":" #time "}\n"
#define PUT(value) "\"op\":\"put\",\"value\":\"" value "\""

static const char *const calls[] = {
    CALL(1, PUT("a"), "ok", ",\"version\":10"),
    CALL(2, PUT("b"), "ok", ",\"version\":20"),
    CALL(3, PUT("refused"), "fail", ""),
    CALL(4, PUT("unknown"), "info", ""),
    CALL(5, "\"op\":\"delete\"", "ok", ",\"deleted\":true,\"version\":30"),
};

static const struct example {
    const char *what;
    uint64_t index, asked_ns;
    const char *key, *value; /* NULL: no row */
    uint64_t version;
    int code;
} examples[] = {
    {"before all writes", 9, 0, nullptr, nullptr, 0, 0},
    {"at a write", 20, 3, "k", "b", 20, 0},
    {"after a delete", 30, 9, nullptr, nullptr, 0, 0},
    {"a write of unknown outcome", 25, 0, "k", "unknown", 22, 0},
    {"… that was overwritten", 25, 0, "k", "unknown", 15, ERR_CORRUPT},
    {"… or came later", 25, 0, "k", "unknown", 26, ERR_CORRUPT},
    {"a row is missing", 25, 0, nullptr, nullptr, 0, ERR_CORRUPT},
    {"an older row", 20, 0, "k", "a", 10, ERR_CORRUPT},
    {"a later row", 19, 0, "k", "b", 20, ERR_CORRUPT},
    {"another value", 20, 0, "k", "a", 20, ERR_CORRUPT},
    {"a refused write", 25, 0, "k", "refused", 22, ERR_CORRUPT},
    {"a deleted row", 30, 0, "k", "b", 20, ERR_CORRUPT},
    {"older than what was acknowledged", 19, 3, "k", "a", 10, ERR_CORRUPT},
    {"a key that nobody wrote", 9, 0, "other", "a", 5, ERR_CORRUPT},
};

static int seek(void *, struct slice, bool, bool, struct err *)
{
    return 0;
}

static int next(void *example, struct row *row, struct err *err)
{
    struct example *e = example;
    if (!e->key)
        return err_set(err, ERR_NOT_FOUND, "no more rows");
    *row =
        (struct row){.key = slice_str(e->key), .value = slice_str(e->value), .version = e->version};
    e->key = nullptr;
    return 0;
}

int main(void)
{
    struct history h;
    struct history_parser parser;
    size_t used;
    history_init(&h);
    history_parser_init(&parser, &h, "calls", HISTORY_JSON);
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++)
        must(history_parse(&parser, slice_str(calls[i]), false, &used, nullptr) == 0);
    for (size_t i = 0; i < sizeof(examples) / sizeof(examples[0]); i++) {
        struct example e = examples[i];
        const struct state_base rows = {.self = &e, .seek = seek, .next = next};
        is_i64(committed_judge(&h, e.index, e.asked_ns, &rows, nullptr), e.code, "%s", e.what);
    }
    history_parser_release(&parser);
    history_release(&h);
    return done();
}
