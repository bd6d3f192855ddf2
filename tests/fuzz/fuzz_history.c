/* Recorded histories, as files of strangers: refused with their line, or a history that can be
 * judged and shown; the same in pieces of any size. The first byte chooses the format. */
#include "lib/check/history/ledger/ledger.h"
#include "lib/check/history/parse/parse.h"
#include "lib/check/history/proof.h"
#include "tests/fuzz/fuzz.h"

enum { TEXT_MAX = 1 << 20, STEPS = 1000, LOOKS = 50, SHOWN = 100, JUDGED_MAX = 40 };

static int parse(struct history *h, enum history_format format, struct slice text, size_t piece,
                 struct err *err)
{
    struct history_parser parser;
    size_t from = 0, to = 0;
    int code = 0;
    bool last = false;
    history_init(h);
    history_parser_init(&parser, h, "x", format);
    while (code == 0 && !last) {
        size_t used;
        to = text.len - to > piece ? to + piece : text.len;
        last = to == text.len;
        code = history_parse(&parser, slice_of(text.data + from, to - from), last, &used, err);
        FUZZ_CHECK(code != 0 || (last ? used == to - from : used <= to - from));
        from += used;
    }
    history_parser_release(&parser);
    return code;
}

static bool enough(void *looks)
{
    return ++*(uint32_t *)looks > LOOKS;
}

static void judge_part(const struct history_part *p, enum history_method method)
{
    char why[HISTORY_WHY_BYTES];
    uint32_t looks = 0;
    const struct history_limits limits = {.stop = enough, .argument = &looks};
    struct history_proof proof;
    if (history_judge_part(p, method, STEPS, TEXT_MAX, why) != VERDICT_VIOLATED)
        return;
    history_prove(p, method, &limits, &proof);
    FUZZ_CHECK(proof.count > 0 && proof.count <= p->count);
    history_proof_release(&proof);
}

static void judge(struct history *h)
{
    struct history_parts parts;
    struct buf text;
    buf_init(&text, TEXT_MAX);
    for (uint32_t i = 0; i < h->count && i < SHOWN; i++)
        FUZZ_CHECK(history_operation_text(h, &h->operations[i], &text) == 0);
    history_parts_init(&parts, h);
    for (uint32_t i = 0; i < parts.count; i++)
        for (int m = 0; m < METHOD_COUNT && parts.parts[i].count <= JUDGED_MAX; m++)
            judge_part(&parts.parts[i], (enum history_method)m);
    history_parts_release(&parts);
    buf_release(&text);
}

static void judge_versioned(const struct history *h)
{
    struct ledger_report report;
    struct buf text;
    buf_init(&text, TEXT_MAX);
    for (uint32_t i = 0; i < h->event_count && i < SHOWN; i++)
        FUZZ_CHECK(ledger_record_text(h, i, &text) == 0);
    ledger_judge(h, &(struct history_limits){}, &report);
    bool passed = report.verdict == VERDICT_LINEARIZABLE;
    FUZZ_CHECK(passed == (report.proof_count == 0) && passed == (report.why[0] == '\0'));
    for (uint32_t i = 0; i < report.proof_count; i++)
        FUZZ_CHECK(report.proof[i] < h->event_count);
    buf_release(&text);
}

static void fuzz_format(enum history_format format, struct slice text)
{
    struct history whole, pieces;
    struct err err = {}, again = {};
    int code = parse(&whole, format, text, text.len + 1, &err);
    FUZZ_CHECK(parse(&pieces, format, text, 1 + text.len % 61, &again) == code);
    FUZZ_CHECK(pieces.count == whole.count && pieces.event_count == whole.event_count);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
        FUZZ_CHECK(strncmp(err.text, "x:", 2) == 0 && strcmp(err.text, again.text) == 0);
    } else if (whole.ledger) {
        judge_versioned(&whole);
    } else {
        judge(&whole);
    }
    history_release(&pieces);
    history_release(&whole);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    switch (fuzz_choose(&data, &size)) {
    case 'a': fuzz_format(HISTORY_AUTO, slice_of(data, size)); break;
    case 'j': fuzz_format(HISTORY_JSON, slice_of(data, size)); break;
    case 'l': fuzz_format(HISTORY_JEPSEN, slice_of(data, size)); break;
    case 'e': fuzz_format(HISTORY_EDN, slice_of(data, size)); break;
    default: return -1;
    }
    return 0;
}
