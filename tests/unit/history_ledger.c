/* Versioned records: one liar for each kind of violation, files that must not be condemned, and
 * files that are refused. In the tables, ' stands for a double quote. */
#include <string.h>

#include "lib/check/history/ledger/ledger.h"
#include "lib/check/history/parse/parse.h"
#include "tests/unit/tap.h"

#define COMPLETE "{'record':'about','complete':true}\n"
#define CALL(kind, outcome, request, reply, times)                                                 \
    "{'record':'" kind "','outcome':'" outcome "','request':{" request "},'reply':{" reply         \
    "}" times "}\n"
#define AT(sent, received) ",'sent':" #sent "000000,'received':" #received "000000"
#define PUT(key, value, version, times)                                                            \
    CALL("put", "ok", "'key':'" #key "','value':'" #value "'", "'version':" #version, times)
#define MAYBE(kind, request) CALL(kind, "info", request, "", "")
#define TXN(request, version, results, times)                                                      \
    CALL("txn", "ok", request, "'succeeded':true,'version':" #version results, times)
#define GET(key, at, result, times)                                                                \
    TXN("'then':[{'op':'get','key':'" #key "'}]", at,                                              \
        ",'results':[{'op':'get','key':'" #key "'," result "}]", times)
#define ADD(by, sum, version)                                                                      \
    CALL("add", "ok", "'key':'n','by':" #by, "'value':'" #sum "','version':" #version, "")
#define REFUSED(conditions, found, times)                                                          \
    CALL("txn", "fail", "'if':[" conditions "],'then':[{'op':'delete','key':'z'}]",                \
         "'error':{'found':[" found "]}", times)
#define LOCK(token, times)                                                                         \
    CALL("lock", "ok", "'key':'L','value':'h" #token "','ttl':'1s'",                               \
         "'version':" #token ",'lease':'" #token "'", times)
#define FENCED(token, version)                                                                     \
    CALL("put", "ok", "'key':'a','value':'x','fence':[{'key':'L','version':" #token "}]",          \
         "'version':" #version, "")
#define LEASE(kind, times) CALL(kind, "ok", "'lease':'5'", "'ttl_ms':1000", times)
#define WATCH(name, request, times)                                                                \
    "{'record':'watch','watcher':'" #name "','request':{" request "}" times "}\n"
#define LINE(name, events, next, times)                                                            \
    "{'record':'events','watcher':'" #name "','reply':{'events':[" events "],'next':" #next        \
    "}" times "}\n"
#define STATE(events, index, next)                                                                 \
    WATCH(w, "'from':0", "")                                                                       \
    "{'record':'events','watcher':'w','reply':{'initial':true,'events':[" events                   \
    "],'index':" #index ",'next':" #next "}}\n"
#define ALL(events, next) WATCH(w, "'from':1", "") LINE(w, events, next, "")
#define E(version, key, value)                                                                     \
    "{'version':" #version ",'op':'put','key':'" #key "','value':'" #value "'}"
#define GONE(version, key) "{'version':" #version ",'op':'delete','key':'" #key "'}"
#define EXPIRY(version, times)                                                                     \
    WATCH(w, "'from':6", "")                                                                       \
    LINE(w, "{'version':" #version ",'op':'delete','key':'L','expired':true}", 20, times)
#define BOTH   "'then':[{'op':'put','key':'a','value':'1'},{'op':'put','key':'b','value':'1'}]"
#define A_IS_1 "'key':'a','value':'1'"

/* `lines` are those of the proof. */
static const struct example {
    const char *why, *lines, *text;
} liars[] = {
    {"an event was missed", "123", PUT(a, 1, 5, "") ALL("", 6)},
    {"an event was missed", "234", ALL(E(5, a, 1), 6) WATCH(v, "'key':'a','from':2", "") LINE(v, "", 9, "")},
    {"a version is incomplete", "123", TXN(BOTH, 5, "", "") ALL(E(5, a, 1), 6)},
    {"a version is incomplete", "234", COMPLETE MAYBE("txn", BOTH) ALL(E(5, a, 1), 6)},
    {"an event was repeated", "23", ALL(E(5, a, 1), 6) LINE(w, E(5, a, 1), 6, "")},
    {"a version was split", "23", ALL(E(5, a, 1), 6) LINE(w, E(5, b, 1), 6, "")},
    {"a version was split", "2", ALL(E(5, a, 1), 5)},
    {"events are out of order", "23", ALL(E(6, a, 1), 7) LINE(w, E(5, b, 1), 7, "")},
    {"events are out of order", "12", ALL(E(5, b, 1) "," E(5, a, 1), 6)},
    {"a watch began too early", "12", WATCH(w, "'from':6", "") LINE(w, E(5, a, 1), 6, "")},
    {"a watch began in the past", "123", PUT(a, 1, 5, AT(1, 2)) WATCH(w, "'from':'now'", AT(3, 3)) LINE(w, "", 5, "")},
    {"went back from 9 to 8", "23", ALL("", 9) LINE(w, "", 8, "")},
    {"did not resume at its position", "23", ALL("", 9) WATCH(w, "'from':10", "")},
    {"which it does not watch", "12", WATCH(w, "'start':'a','end':'b'", "") LINE(w, E(5, b, 1), 6, "")},
    {"two records disagree", "24", ALL(E(5, a, 1), 6) WATCH(v, "'from':1", "") LINE(v, E(5, a, 2), 6, "")},
    {"a change was invented", "3", COMPLETE ALL(E(5, a, 1), 6)},
    {"a change was invented", "13", PUT(a, 1, 5, "") ALL(E(5, a, 1) "," E(5, b, 1), 6)},
    {"although it did not exist", "2", ALL(GONE(4, a) "," GONE(5, a), 6)},
    {"a wrong previous item", "2", ALL(E(4, a, 1) "," E(5, a, 2) ",{'version':6,'op':'put','key':'a','before':{'version':4}}", 7)},
    {"an initial state is wrong", "24", COMPLETE PUT(a, 1, 5, "") STATE("", 7, 8)},
    {"an initial state is wrong", "13", PUT(a, 2, 6, "") STATE(E(5, a, 1), 7, 8)},
    {"do not follow directly", "12", STATE("", 7, 9)},
    {"no complete initial state", "13", STATE("", 7, 0) LINE(w, "", 9, "")},

    {"reported to have failed was applied", "24", COMPLETE CALL("put", "fail", A_IS_1, "", "") ALL(E(5, a, 1), 6)},
    {"a write was applied twice", "24", COMPLETE MAYBE("put", A_IS_1) ALL(E(5, a, 1) "," E(6, a, 1), 7)},
    {"two writes got the same version", "12", PUT(a, 1, 5, "") PUT(b, 1, 5, "")},
    {"versions must grow", "12", PUT(a, 1, 5, AT(1, 2)) PUT(b, 1, 4, AT(3, 4))},
    {"a read was stale", "12", PUT(a, 1, 5, AT(1, 2)) GET(a, 4, "'found':false", AT(3, 4))},
    {"a get returned a wrong item", "23", PUT(a, 1, 5, "") PUT(a, 2, 6, "") GET(a, 7, "'version':5", "")},
    {"a get returned a wrong item", "23", COMPLETE PUT(a, 1, 5, "") GET(a, 7, "'found':false", "")},
    {"a get returned a wrong item", "12", GET(a, 9, "'version':5", "") GET(a, 7, "'found':false", "")},
    {"in the earlier state", "1", GET(a, 4, "'version':5", "")},
    {"do not match its operations", "1", TXN(BOTH, 5, ",'results':[{'op':'put','key':'a'}]", "")},
    {"a false condition", "23", COMPLETE PUT(a, 2, 4, "") TXN("'if':[{" A_IS_1 "}]," BOTH, 6, "", "")},
    {"took its else branch", "12", PUT(a, 1, 4, "") CALL("txn", "ok", "'if':[{" A_IS_1 "}]," BOTH ",'else':[]", "'succeeded':false,'version':5", "")},
    {"a wrong sum", "23", COMPLETE ADD(3, 3, 5) ADD(-1, -1, 8)},
    {"a delete overlooked its key", "12", PUT(a, 1, 4, "") CALL("delete", "ok", "'key':'a'", "'deleted':false,'version':5", "")},
    {"did not hold, although", "1", REFUSED("{'key':'a','version':5}", "{'key':'a','version':5,'held':false}", "")},
    {"give no reason", "1", REFUSED("{'key':'a','version':5}", "{'key':'a','version':5}", "")},
    {"had already replaced it", "12", PUT(a, 2, 6, AT(1, 2)) REFUSED("{'key':'a','absent':true}", "{'key':'a','version':5}", AT(3, 4))},
    {"existed throughout the call", "23", COMPLETE PUT(a, 1, 5, AT(1, 2)) REFUSED("{" A_IS_1 "}", "{'key':'a','version':0}", AT(3, 4))},

    {"a fence that did not hold", "23", LOCK(5, "") PUT(L, 1, 8, "") FENCED(5, 9)},
{"a lock had two holders", "123", LOCK(5, "") LOCK(8, "") FENCED(5, 9)},
    {"a lock had two holders", "23", COMPLETE LOCK(5, AT(1, 2)) LOCK(8, AT(3, 900))},
    {"a lock had two holders", "14", LOCK(5, "") ALL("", 5) LOCK(6, "")},
    {"fencing tokens must grow", "12", LOCK(8, AT(1, 2)) LOCK(5, AT(2000, 2001))},
    {"at least 101.000 ms before", "13", LOCK(5, AT(1, 2)) EXPIRY(9, AT(1, 900))},
    {"at least 300.000 ms before", "124", LOCK(5, AT(1, 2)) LEASE("renew", AT(800, 801)) EXPIRY(9, AT(1, 1500))},
    {"although it had no lease", "13", PUT(L, 1, 5, "") EXPIRY(9, "")},
    {"a renewal was refused", "23", COMPLETE LEASE("grant", AT(1, 2)) CALL("renew", "fail", "'lease':5", "'error':{'code':'lease_unknown'}", AT(3, 4))},
}, doubtful[] = {
    {"no record shows", "12", PUT(a, 1, 5, "") GET(a, 7, "'found':false", "")},
    {"no record shows", "12", LOCK(5, AT(1, 2)) LOCK(8, AT(3, 900))},
    {"no record shows", "24", COMPLETE ADD(3, 3, 5) MAYBE("add", "'key':'n','by':2") ADD(1, 6, 8)},
    {"the choice that was tried", "245", COMPLETE MAYBE("txn", BOTH) MAYBE("txn", BOTH) WATCH(w, "'key':'b','from':1", "") LINE(w, "", 9, "") GET(a, 7, "'version':5", "")},
};

static const char *const honest[] = {
    ALL(E(5, a, 1) "," GONE(6, a), 9) WATCH(w, "'from':9", "") LINE(w, "", 9, ""),
    PUT(a, 1, 5, AT(1, 3)) PUT(b, 1, 4, AT(3, 4)),
    COMPLETE LOCK(5, AT(1, 2)) FENCED(5, 6) LOCK(8, AT(3, 1001)),
    COMPLETE LOCK(5, AT(1, 2)) MAYBE("revoke", "'lease':'5'") WATCH(w, "'from':6", "")
        LINE(w, GONE(6, L), 7, "") LOCK(8, AT(3, 4)),
    "{'record':'about','drift_percent':25}\n" LOCK(5, AT(1, 2)) EXPIRY(9, AT(1, 801)),
    COMPLETE MAYBE("add", "'key':'n','by':1") MAYBE("add", "'key':'n','by':2")
        ALL(E(5, n, 2) "," E(6, n, 3), 7),
    COMPLETE PUT(a, 1, 5, "") STATE(E(5, a, 1), 7, 8),
};

static const struct example malformed[] = {
    {"expected one of about", "", "{'record':'frob'}"},
    {"x:2: 'record' is missing", "", COMPLETE "{'process':1}"},
    {"must be the first", "", COMPLETE COMPLETE},
    {"'outcome' is missing", "", "{'record':'txn'}"},
    {"'version' is missing", "", CALL("put", "ok", A_IS_1, "", "")},
    {"'value' is missing", "", MAYBE("put", "'key':'a'")},
    {"'lease' is missing", "", MAYBE("renew", "")},
    {"one of version, absent", "", MAYBE("txn", "'if':[{'key':'a'}]")},
    {"is given twice", "", MAYBE("delete", "'key':'a','key_base64':'YQ=='")},
    {"a 64-bit integer", "", MAYBE("add", "'key':'a','by':9223372036854775808")},
    {"earlier than 'sent'", "", PUT(a, 1, 5, AT(2, 1))},
    {"no earlier watch record", "", LINE(w, "", 1, "")},
};

static int parse(struct history *h, const char *text, struct err *err)
{
    char json[2048];
    struct history_parser parser;
    size_t used, len = strlen(text);
    must(len < sizeof(json));
    for (size_t i = 0; i < len; i++)
        json[i] = (char)(text[i] == '\'' ? '"' : text[i]);
    history_init(h);
    history_parser_init(&parser, h, "x", HISTORY_AUTO);
    int code = history_parse(&parser, slice_of(json, len), true, &used, err);
    history_parser_release(&parser);
    return code;
}

static void judge(const struct example *e, enum history_verdict verdict, size_t number)
{
    struct history h;
    struct ledger_report report;
    struct err err = {};
    char lines[LEDGER_PROOF_MAX + 1] = "";
    if (parse(&h, e->text, &err) != 0)
        diag("%s", err.text);
    must(err.code == 0);
    ledger_judge(&h, &(struct history_limits){}, &report);
    for (uint32_t i = 0; i < report.proof_count; i++)
        lines[i] = (char)('0' + ledger_line(&h, report.proof[i]));
    if (!ok(report.verdict == verdict && strstr(report.why, e->why) && strcmp(lines, e->lines) == 0,
            "%zu: %s", number, e->why[0] ? e->why : "consistent"))
        diag("%s, lines %s: %s", ledger_verdict_text(&report), lines, report.why);
    history_release(&h);
}

int main(void)
{
    for (size_t i = 0; i < sizeof(liars) / sizeof(liars[0]); i++)
        judge(&liars[i], VERDICT_VIOLATED, i);
    for (size_t i = 0; i < sizeof(doubtful) / sizeof(doubtful[0]); i++)
        judge(&doubtful[i], VERDICT_OPEN, i);
    for (size_t i = 0; i < sizeof(honest) / sizeof(honest[0]); i++)
        judge(&(struct example){"", "", honest[i]}, VERDICT_LINEARIZABLE, i);
    for (size_t i = 0; i < sizeof(malformed) / sizeof(malformed[0]); i++) {
        struct history h;
        struct err err = {};
        parse(&h, malformed[i].text, &err);
        has_str(err.text, malformed[i].why, "refused: %s", malformed[i].why);
        history_release(&h);
    }
    return done();
}
