/* Seeded histories of a correct store, with overlapping calls, lost replies, leases and a watcher.
 * The whole history must pass, no subset of its records may be condemned, and the loss of one event
 * of an acknowledged write must be found. In the texts, ' stands for a double quote. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "lib/base/prng.h"
#include "lib/check/history/ledger/ledger.h"
#include "lib/check/history/parse/parse.h"
#include "tests/unit/tap.h"

enum { SEEDS = 150, STEPS = 80, KEYS = 3, LOCK = KEYS, COUNTER, ALL_KEYS, TEXT_BYTES = 1 << 20 };
/* One step takes a millisecond, and a call lasts up to OVERLAP of them before and after it. */
enum { STEP_NS = 1000000, OVERLAP = 3, TTL_STEPS = 6 };
enum variant { WHOLE, SOME_WATCHED, SOME_CALLS, EVENT_LOST, VARIANTS };

struct row {
    uint64_t version;
    int64_t value;
};

struct model {
    struct prng prng;
    enum variant variant;
    struct row rows[ALL_KEYS];
    uint64_t version; /* also the number of the step, and the value that it puts */
    bool applies, answered, lost;
    struct buf out, request, reply, events;
};

[[gnu::format(printf, 2, 3)]] static void say(struct buf *b, const char *fmt, ...)
{
    char text[2048];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    for (char *c = text; *c; c++)
        *c = (char)(*c == '\'' ? '"' : *c);
    must(buf_append_str(b, text) == 0);
}

static unsigned draw(struct model *m, unsigned bound)
{
    return (unsigned)prng_below(&m->prng, bound);
}

/* Keys must be written in ascending order. */
static void write_key(struct model *m, unsigned key, bool deletes, int64_t value, const char *more)
{
    if (!m->applies || (deletes && m->rows[key].version == 0))
        return;
    m->rows[key] = (struct row){deletes ? 0 : m->version, deletes ? 0 : value};
    if (m->variant == EVENT_LOST && m->answered && !deletes && !m->lost) {
        m->lost = true;
        return;
    }
    say(&m->events, "%s{'op':'%s','key':'%u','value':'%" PRId64 "'%s}", m->events.len ? "," : "",
        deletes ? "delete" : "put", key, value, more);
}

static void branch(struct model *m, const char *name, bool runs)
{
    unsigned key = draw(m, KEYS - 1), read = draw(m, ALL_KEYS);
    int64_t value = (int64_t)m->version * (name[0] == 't' ? 1 : -1);
    say(&m->request,
        ",'%s':[{'op':'put','key':'%u','value':'%" PRId64
        "'},{'op':'delete','key':'%u'},{'op':'get','key':'%u'}]",
        name, key, value, key + 1, read);
    if (!runs)
        return;
    say(&m->reply, ",'results':[{'op':'put','key':'%u'},{'op':'delete','key':'%u','deleted':%s},",
        key, key + 1, m->rows[key + 1].version ? "true" : "false");
    write_key(m, key, false, value, "");
    write_key(m, key + 1, true, 0, "");
    say(&m->reply,
        "{'op':'get','key':'%u','found':%s,'version':%" PRIu64 ",'value':'%" PRId64 "'}]", read,
        m->rows[read].version ? "true" : "false", m->rows[read].version, m->rows[read].value);
}

/* Returns false if the transaction is refused. */
static bool transaction(struct model *m)
{
    unsigned key = draw(m, ALL_KEYS);
    bool holds = draw(m, 3) > 0, has_else = draw(m, 2);
    struct row row = m->rows[key];
    if (row.version && draw(m, 2))
        say(&m->request, "'if':[{'key':'%u','value':'%" PRId64 "'}]", key, row.value + !holds);
    else
        say(&m->request, "'if':[{'key':'%u','%s':true}]", key,
            (row.version > 0) == holds ? "present" : "absent");
    say(&m->reply, ",'succeeded':%s", holds ? "true" : "false");
    branch(m, "then", holds);
    if (has_else)
        branch(m, "else", !holds);
    else if (!holds)
        say(&m->reply, ",'error':{'found':[{'key':'%u','version':%" PRIu64 ",'held':false}]}", key,
            row.version);
    return holds || has_else;
}

/* Returns the kind of the record. */
static const char *call(struct model *m, bool *refused)
{
    unsigned what = draw(m, 6);
    char lease[40];
    if (what == 0) {
        int64_t by = (int64_t)draw(m, 5) - 2, sum = m->rows[COUNTER].value + by;
        say(&m->request, "'key':'%u','by':%" PRId64, COUNTER, by);
        say(&m->reply, ",'value':'%" PRId64 "'", sum);
        write_key(m, COUNTER, false, sum, "");
        return "add";
    }
    if (what == 1 && m->rows[LOCK].version == 0) {
        snprintf(lease, sizeof(lease), ",'lease':'%" PRIu64 "'", m->version);
        say(&m->request, "'key':'%u','value':'%" PRIu64 "','ttl':'%ums'", LOCK, m->version,
            TTL_STEPS);
        say(&m->reply, "%s", lease);
        write_key(m, LOCK, false, (int64_t)m->version, lease);
        return "lock";
    }
    if (what <= 2) {
        unsigned key = draw(m, LOCK + 1);
        say(&m->request, "'key':'%u','fence':[{'key':'%u','version':%" PRIu64 "}]", key, LOCK,
            m->rows[LOCK].version);
        write_key(m, key, true, 0, "");
        return "delete";
    }
    *refused = !transaction(m);
    return "txn";
}

static void step(struct model *m)
{
    uint64_t now = (++m->version + OVERLAP) * STEP_NS;
    bool refused = false;
    buf_clear(&m->request);
    buf_clear(&m->reply);
    buf_clear(&m->events);
    m->answered = draw(m, 4) > 0;
    m->applies = m->answered || draw(m, 2);
    if (m->rows[LOCK].version && m->version >= m->rows[LOCK].version + TTL_STEPS) {
        m->applies = true;
        write_key(m, LOCK, true, 0, ",'expired':true");
    } else {
        say(&m->reply, "'version':%" PRIu64, m->version);
        const char *kind = call(m, &refused);
        uint64_t sent = now - draw(m, OVERLAP * STEP_NS),
                 received = now + draw(m, OVERLAP * STEP_NS);
        if (m->variant != SOME_CALLS || draw(m, 3))
            say(&m->out,
                "{'record':'%s','outcome':'%s','request':{%s},'reply':{%s},'sent':%" PRIu64
                ",'received':%" PRIu64 "}\n",
                kind,
                !m->answered ? "info"
                : refused    ? "fail"
                             : "ok",
                (const char *)m->request.data, m->answered ? (const char *)m->reply.data : "", sent,
                received);
    }
    bool whole = m->variant == WHOLE || m->variant == EVENT_LOST;
    if (whole || m->version / 10 % 2)
        say(&m->out,
            "{'record':'watch','watcher':'%" PRIu64 "','request':{'from':%" PRIu64 "}}\n"
            "{'record':'events','watcher':'%" PRIu64 "','reply':{'version':%" PRIu64
            ",'events':[%s],'next':%" PRIu64 "},'received':%" PRIu64 "}\n",
            whole ? 0 : m->version, m->version, whole ? 0 : m->version, m->version,
            m->events.len ? (const char *)m->events.data : "", m->version + 1, now);
}

static void judge(uint64_t seed, enum variant variant, struct ledger_report *report)
{
    struct model m = {.variant = variant};
    struct buf *const buffers[] = {&m.out, &m.request, &m.reply, &m.events};
    struct history_parser parser;
    struct history h;
    size_t used;
    prng_seed(&m.prng, seed);
    for (size_t i = 0; i < 4; i++)
        buf_init(buffers[i], TEXT_BYTES);
    say(&m.out, "{'record':'about','complete':%s}\n", variant == SOME_CALLS ? "false" : "true");
    while (m.version < STEPS)
        step(&m);
    history_init(&h);
    history_parser_init(&parser, &h, "model", HISTORY_AUTO);
    must(history_parse(&parser, slice_of(m.out.data, m.out.len), true, &used, nullptr) == 0);
    ledger_judge(&h, &(struct history_limits){}, report);
    history_parser_release(&parser);
    history_release(&h);
    for (size_t i = 0; i < 4; i++)
        buf_release(buffers[i]);
}

int main(void)
{
    static const char *const names[] = {
        "whole histories are consistent", "with gaps in the watch, none is condemned",
        "without some calls, none is condemned", "a lost event is found"};
    uint64_t first = test_seed();
    for (enum variant v = WHOLE; v < VARIANTS; v++) {
        unsigned wrong = 0;
        for (uint64_t seed = first; seed < first + SEEDS; seed++) {
            struct ledger_report report;
            judge(seed, v, &report);
            bool right = v == WHOLE ? report.verdict == VERDICT_LINEARIZABLE
                                    : (report.verdict == VERDICT_VIOLATED) == (v == EVENT_LOST);
            if (!right && wrong++ < 3)
                diag("seed %" PRIu64 ": %s: %s", seed, ledger_verdict_text(&report), report.why);
        }
        is_u64(wrong, 0, "%s", names[v]);
    }
    return done();
}
