/* The txn and add commands. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/json_text.h"
#include "lib/base/text_file.h"
#include "lib/client/coordinate.h"
#include "lib/json/api_txn.h"
#include "lib/kv/lease/lease.h"

/* The node applies the exact limits. This is enough even if every byte is escaped as six. */
enum { FILE_BYTES = 6 * LIMIT_BATCH_BYTES + 3 * LIMIT_BATCH_WRITES * 1024 };

static void print_results(const struct reply_txn *txn)
{
    printf("%" PRIu64 "\t%s\n", txn->version, txn->succeeded ? "then" : "else");
    for (size_t i = 0; i < txn->count; i++) {
        const struct reply_result *r = &txn->results[i];
        bool absent = (r->op == REPLY_GET || r->op == REPLY_DELETE) && !r->existed;
        uint64_t version = absent ? 0 : r->op == REPLY_GET ? r->item.version : txn->version;
        print_item_line(version, reply_op_names[r->op], &r->item, nullptr);
    }
}

/* A copy of a transaction's text, which has reached `copied` in the original. */
struct rewriting {
    struct buf text;
    const uint8_t *copied;
};

static bool rewrite_field(void *argument, struct json_text *t, struct slice name)
{
    struct rewriting *r = argument;
    const uint8_t *value = t->at;
    struct slice ttl;
    uint64_t ms;
    if (slice_compare(name, slice_str("ttl")) != 0)
        return json_text_skip(t);
    if (!json_text_string(t, &ttl) || api_ttl_parse(ttl, &ms) ||
        buf_append(&r->text, r->copied, (size_t)(value - r->copied)) != 0)
        return false;
    r->copied = t->at;
    return buf_printf(&r->text, "\"%" PRIu64 "ms\"", ms) == 0;
}

static bool rewrite_operation(void *r, struct json_text *t)
{
    return json_text_object(t, rewrite_field, r);
}

static bool rewrite_list(void *r, struct json_text *t, struct slice)
{
    return json_text_null(t) || json_text_array(t, rewrite_operation, r);
}

/* Rewrites each "ttl" in milliseconds, because a node of 0.5.0 lacks forms such as 1h30m. A malformed transaction stays
 * as it is, so that the node can say where it is wrong. */
static void rewrite_ttls(struct buf *text)
{
    struct rewriting r = {.copied = text->data};
    struct json_text t;
    struct buf scratch;
    buf_init(&r.text, FILE_BYTES);
    buf_init(&scratch, text->len);
    json_text_init(&t, slice_of(text->data, text->len), &scratch);
    const bool rewritten = json_text_object(&t, rewrite_list, &r) && r.text.len > 0 &&
                           buf_append(&r.text, r.copied, (size_t)(t.end - r.copied)) == 0;
    buf_release(&scratch);
    buf_release(rewritten ? text : &r.text);
    if (rewritten)
        *text = r.text;
}

static int run_txn(struct ctl *c, int, const char *const *argv)
{
    struct reply_txn txn;
    struct buf text;
    struct err err;
    int code = text_file_whole(argv[0], FILE_BYTES, &text, &err);
    if (code == 0) {
        rewrite_ttls(&text);
        code = client_txn(c->client, slice_of(text.data, text.len), &c->reply, &txn, &err);
    }
    buf_release(&text);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        print_results(&txn);
    if (txn.results_gone)
        code = err_set(&err, ERR_INTERNAL,
                       "the transaction was applied, so do not repeat it, but its results are not "
                       "available; the node was too busy to return them, or they have left the "
                       "history");
    reply_txn_release(&txn);
    return code == 0 ? EXIT_DONE : command_failed(c->command, &err);
}

const struct ctl_command txn_command = {
    .command =
        {
            .name = "txn",
            .usage = "[options] FILE",
            .summary = "apply operations atomically if conditions hold",
            .footer =
                "FILE (- for standard input) contains the body of POST /txn:\n"
                "  {\"if\":   [{\"key\":\"a\",\"version\":7}, {\"key\":\"b\",\"absent\":true}],\n"
                "   \"then\": [{\"op\":\"put\",\"key\":\"b\",\"value\":\"1\"}, "
                "{\"op\":\"delete\",\"key\":\"a\"}],\n"
                "   \"else\": [{\"op\":\"get\",\"key\":\"a\"}]}\n"
                "The exit status is 3 if a condition fails and there is no \"else\".\n",
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_txn,
};

static uint64_t add_ttl_ms;

static const struct opt add_options[] = {
    {
        .name = "ttl",
        .type = OPT_DURATION,
        .value = &add_ttl_ms,
        .argument = "DUR",
        .help = "delete the key after this long, unless it has a lease already",
        .min = LEASE_TTL_MIN_MS,
        .max = LEASE_TTL_MAX_MS,
    },
};

static int run_add(struct ctl *c, int, const char *const *argv)
{
    char shown[SHOWN_KEY_BYTES];
    const char *number = argv[1] + (argv[1][0] == '+' && argv[1][1] != '-');
    int64_t amount, sum;
    struct err err;
    if (!reply_integer(slice_str(number), &amount))
        return command_usage(c->command, "'%.64s' is not a decimal integer of 64 bits", argv[1]);
    const struct slice key = slice_str(argv[0]);
    int code = client_add(c->client, key, amount, add_ttl_ms, &c->reply, &sum, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, shown_key(argv[0], shown));
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%" PRId64 "\n", sum);
    return EXIT_DONE;
}

const struct ctl_command add_command = {
    .command =
        {
            .name = "add",
            .usage = "[options] KEY N",
            .summary = "add to a counter, and print its new value",
            .footer = "N may be negative. A missing key counts as 0. The key keeps its lease.\n\n"
                      "  id=$(raftkv-ctl add next-id 1)\n"
                      "  calls=$(raftkv-ctl add --ttl 1m calls/ann 1)\n",
            .options = add_options,
            .option_count = sizeof(add_options) / sizeof(add_options[0]),
            .operands_min = 2,
            .operands_max = 2,
            .negative_operands = true,
        },
    .run = run_add,
};
