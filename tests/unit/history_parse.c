/* Recorded histories as text: what is read from each format, and what is refused with which words.
 * Whole histories in each form are judged by tests/e2e/check_history.bats. */
#include "lib/check/history/parse/parse.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/prng.h"
#include "lib/check/history/proof.h"
#include "tests/support/cases.h"

static struct history h;
static struct history_parser parser;

/* In pieces of `step` bytes, as a file comes; the result of the last. */
static int parse_in_steps(const void *text, size_t len, size_t step, struct err *err)
{
    size_t from = 0, to = 0, used = 0;
    history_init(&h);
    history_parser_init(&parser, &h, "x", HISTORY_AUTO);
    int code = 0;
    while (code == 0) {
        bool last = to == len;
        code = history_parse(&parser, slice_of((const uint8_t *)text + from, to - from), last,
                             &used, err);
        from += used;
        if (last)
            break;
        to = len - to > step ? to + step : len;
    }
    history_parser_release(&parser);
    return code;
}

static int parse(const char *text, struct err *err)
{
    return parse_in_steps(text, strlen(text), SIZE_MAX / 2, err);
}

static void check_operation(uint32_t which, const char *want)
{
    struct buf text;
    buf_init(&text, 4096);
    REQUIRE(which < h.count);
    history_operation_text(&h, &h.operations[which], &text);
    if (strcmp((const char *)text.data, want) != 0)
        case_fail("operation %u: got %s, want %s", which, (const char *)text.data, want);
    buf_release(&text);
}

struct row {
    const char *text, *want; /* want: of the last operation, or the complaint */
};

static void check_rows(const struct row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        for (size_t step = 1; step < 200; step += 33) {
            struct err err = {.text = ""};
            case_row("row %zu in steps of %zu", i, step);
            if (!CHECK_EQ(parse_in_steps(rows[i].text, strlen(rows[i].text), step, &err), 0))
                case_fail("%s", err.text);
            else
                check_operation(h.count - 1, rows[i].want);
            history_release(&h);
        }
    }
    case_row_done();
}

#define IN "{\"process\":1,\"type\":\"invoke\",\"op\":"
#define OK "{\"process\":1,\"type\":\"ok\""

static void reads_json(void)
{
    static const struct row rows[] = {
        {IN "\"put\",\"key\":\"k\",\"value\":\"v\"}\n" OK ",\"version\":7}\n",
         "put \"k\" \"v\", version 7"},
        {IN "\"get\",\"key\":\"k\"}\n" OK ",\"op\":\"get\",\"value\":null,\"index\":4}",
         "get \"k\" -> absent, index 4"},
        {IN "\"get\",\"key\":\"k\"}\n" OK ",\"value\":\"\"}", "get \"k\" -> \"\""},
        {IN "\"delete\",\"key\":\"k\"}\n" OK ",\"deleted\":true}", "delete \"k\" -> was present"},
        {IN "\"delete\",\"key\":\"k\"}\n" OK ",\"deleted\":false}", "delete \"k\" -> was absent"},
        {IN "\"cas\",\"key\":\"k\",\"expect\":null,\"value\":\"v\"}",
         "cas \"k\" from absent to \"v\", outcome unknown"},
        {IN "\"append\",\"key\":\"k\",\"value\":\"v\"}\n{\"process\":1,\"type\":\"info\"}",
         "append \"k\" \"v\", outcome unknown"},
        {IN "\"scan\",\"prefix\":\"a\"}\n" OK
            ",\"items\":[{\"key\":\"ab\",\"value\":\"1\",\"version\":3}],\"index\":9}",
         "scan \"a\" -> {\"ab\": \"1\"}, index 9"},
        {IN "\"batch\",\"ops\":[{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\"},"
            "{\"op\":\"delete\",\"key\":\"b\"}]}",
         "batch {\"a\": \"1\", \"b\": absent}, outcome unknown"},
        {IN "\"put\",\"key_base64\":\"AP8=\",\"value_base64\":\"\"}",
         "put \"\\x00\\xff\" \"\", outcome unknown"},
        {IN "\"put\",\"key\":\"\\u00e9\\ud83d\\ude00\",\"value\":\"\\n\\\"\\\\\"}",
         "put \"\\xc3\\xa9\\xf0\\x9f\\x98\\x80\" \"\\x0a\\\"\\\\\", outcome unknown"},
        {"\n \n" IN
         "\"put\",\"key\":\"k\",\"value\":\"v\",\"more\":[{\"x\":[1.5e3,true]},null]}\r\n",
         "put \"k\" \"v\", outcome unknown"},
        {"{\"process\":1.0,\"type\":\"invoke\",\"op\":\"get\",\"key\":\"k\",\"time\":0.0}"
         "\n" OK ",\"value\":null,\"time\":2.00,\"index\":4}",
         "get \"k\" -> absent, index 4"},
        {"[" IN "\"get\",\"key\":\"k\"},\n" OK ",\"value\":\"}\\\"{\"}]\n",
         "get \"k\" -> \"}\\\"{\""},
        {"\n[\n  {\n    \"process\": 1,\n    \"type\": \"invoke\",\n    \"op\": \"get\",\n"
         "    \"key\": \"k\"\n  }\n]\n",
         "get \"k\" -> absent, outcome unknown"},
        {"{\n  \"process\": 1,\n  \"type\": \"invoke\", \"op\": \"get\", \"key\": "
         "\"k\"\n}\n{\n"
         "  \"process\": 1, \"type\": \"ok\", \"value\": \"1\"\n}\n",
         "get \"k\" -> \"1\""},
    };
    check_rows(rows, sizeof(rows) / sizeof(rows[0]));
}

static void reads_edn_and_logs(void)
{
    static const struct row rows[] = {
        {"INFO  jepsen.util - 0\t:invoke\t:write\t3\nINFO  jepsen.util - 0\t:ok\t:write\t3\n",
         "put \"register\" \"3\""},
        {"INFO  jepsen.util - 0\t:invoke\t:cas\t[3 -1]\nINFO  jepsen.util - 0\t:fail\t:cas\t[3 -1]",
         "cas \"register\" from \"3\" to \"-1\""},
        {"INFO  jepsen.util - 0\t:invoke\t:cas\t[3 0]\nINFO  jepsen.util - 0\t:info\t:cas\t"
         ":timed-out\n",
         "cas \"register\" from \"3\" to \"0\", outcome unknown"},
        {"; a comment\n[{:process 0, :type :invoke, :f :read, :value nil}\n"
         " {:process :nemesis, :type :info, :f :start, :value #{:n1 \"}\"}}\n"
         " {:type :ok :process 0 :f :read :value 4 :time 3 :error [:x {}]}]\n",
         "get \"register\" -> \"4\""},
        {"{:process 0, :type :invoke, :f :write, :value -1}",
         "put \"register\" \"-1\", outcome unknown"},
        {"({:process 0, :type :invoke, :f :cas, :value [1 2]})",
         "cas \"register\" from \"1\" to \"2\", outcome unknown"},
        {"{:process 0, :type :invoke, :f :get, :key \"7\", :value nil}\n"
         "{:process 0, :type :ok, :f :get, :key \"7\", :value \"\"}\n",
         "get \"7\" -> absent"},
        {"{:process 0, :type :invoke, :f :append, :key \"7\", :value \"x \\\"y\"}",
         "append \"7\" \"x \\\"y\", outcome unknown"},
        /* Forms that are left out, and a tag. */
        {"#_{:process 1} [#_ 3 #jepsen.history.Op{:process 0, #_ #_ :f :cas :f :write, :value 1,\n"
         ":type #_{} :invoke}]",
         "put \"register\" \"1\", outcome unknown"},
        /* What Clojure prints in fields that are ignored. */
        {"{:a ##Inf :process 0, :b #'a/b :c [\\] \\\" \\; \\newline] :d [##-Inf], :e (#'c),\n"
         ":type :invoke :f :write :value \"\\f\" :g \\}}",
         "put \"register\" \"\\x0c\", outcome unknown"},
        /* Many keys: the value is [KEY VALUE]. */
        {"{:process 0, :type :invoke, :f :read, :value [7 nil]}\n"
         "{:process 0, :type :ok, :f :read, :value [7 3.0]}\n",
         "get \"7\" -> \"3\""},
        {"{:process 0, :type :invoke, :f :cas, :value [7 [1 2]]}\n"
         "{:process 0, :type :info, :f :cas, :value nil, :error :timeout}\n",
         "cas \"7\" from \"1\" to \"2\", outcome unknown"},
        {"0\t:invoke\t:write\t[\"a\" 2]\n0\t:ok\t:write\t[\"a\" 2]\n", "put \"a\" \"2\""},
        /* history.txt, its columns parted by blanks, and with errors. */
        {"0\t:invoke\t:read\tnil\n0\t:ok\t:read\tnil\t:not-found\n", "get \"register\" -> absent"},
        {":nemesis  :info   :start  nil\n0   :invoke  :cas  [3 0]\n0  :fail  :cas  [3 0]\n",
         "cas \"register\" from \"3\" to \"0\""},
        {"0\t:invoke\t:cas\t[3 0]\n0\t:fail\t:cas\t[3 0]\t:connect-error\n",
         "cas \"register\" from \"3\" to \"0\""},
        /* A log tells more than the operations. */
        {"INFO  jepsen.core - Running test\nINFO  jepsen.util - 0\t:invoke\t:read\tnil\n"
         "INFO  jepsen.util - :nemesis\t:info\t:start\t\"Cut off {\\\"n2\\\" #{\\\"n1\\\"}}\"\n"
         "WARN  jepsen.core - Process :nemesis crashed\njava.lang.Error: [\n"
         "\tat jepsen.util$f.run(util.clj:1)\nINFO  jepsen.util - 0\t:ok\t:read\t3\n",
         "get \"register\" -> \"3\""},
        {"2020-03-03 13:46:42,041{GMT}\tINFO\t[jepsen worker 0] jepsen.util: "
         "0\t:invoke\t:read\tnil\n"
         "2020-03-03 13:46:42,041{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:ok\t:read\t3\n"
         "2020-03-03 13:46:42,041{GMT}\tINFO\t[main] jepsen.util: :nemesis\t:info\t:stop\tnil\n",
         "get \"register\" -> \"3\""},
        {"INFO\t[jepsen worker 0] jepsen.print: 0\t:invoke\t:write\t3\n",
         "put \"register\" \"3\", outcome unknown"},
        {"INFO [2023-01-30 20:00:09,733] jepsen worker 0 - jepsen.util 0\t:invoke\t:write\t3\n",
         "put \"register\" \"3\", outcome unknown"},
    };
    check_rows(rows, sizeof(rows) / sizeof(rows[0]));
}

#define CALL "{\"process\":0,\"type\":\"invoke\",\"f\":"

static void reads_jepsen_as_json(void)
{
    static const struct row rows[] = {
        {CALL "\"cas\",\"value\": [ 7 , [null,2.0] ] }",
         "cas \"7\" from absent to \"2\", outcome unknown"},
        {CALL "\"append\",\"key\":\"a\\/b\",\"value\":\"\\u0041\\\"\\\\\\n\"}",
         "append \"a/b\" \"A\\\"\\\\\\x0a\", outcome unknown"},
        /* Jepsen's index is not a log index, and its times need not grow. */
        {"[{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"start\",\"value\":[{\"n1\":[]}]},"
         "\n" CALL "\"read\",\"value\":null,\"index\":1,\"time\":9},\n"
         "{\"value\":\"\",\"f\":\"read\",\"type\":\"ok\",\"process\":0,\"index\":2,\"time\":8}]",
         "get \"register\" -> absent"},
        /* In RaftKV's own format, "f" is an unknown member. */
        {IN "\"get\",\"key\":\"k\",\"f\":1}\n" OK ",\"value\":\"\",\"f\":1}", "get \"k\" -> \"\""},
    };
    check_rows(rows, sizeof(rows) / sizeof(rows[0]));
}

#define PUT IN "\"put\",\"key\":\"k\",\"value\":\"v\""

static void refuses(void)
{
    static const struct row rows[] = {
        {"{\"process\":1", "x:1: column 13: expected '}' or ',' after a field, but the text ends "
                           "(the file ends in this line)"},
        {PUT "}\n" IN "\"put\",\"key\":\"k", "x:2: column 49: the text ends inside a string"},
        {"{\"process\":1,}", "x:1: column 14: expected '\"' to begin a string"},
        {"{\"process\":-1}", "whole number from 0 to 4294967294"},
        {"{\"process\":99999999999}", "number is larger than 4294967294"},
        {"{\"process\":1,\"process\":1}", "'process' is given twice"},
        {"{\"type\":\"invoke\"}", "'process' is missing"},
        {"{\"process\":1}", "'type' is missing"},
        {"{\"process\":1,\"type\":\"go\"}", "\"type\" must be one of"},
        {"{\"process\":1,\"type\":\"invoke\"}", "'op' is missing"},
        {IN "\"frob\"}", "\"op\" must be one of"},
        {IN "\"failed cas\",\"key\":\"k\"}", "\"op\" must be one of"},
        {IN "\"put\",\"value\":\"v\"}", "this put needs 'key'"},
        {IN "\"put\",\"key\":\"k\"}", "this put needs 'value'"},
        {IN "\"put\",\"key\":\"k\",\"value\":null}", "this put needs 'value'"},
        {IN "\"put\",\"key\":\"k\",\"value\":1}", "expected '\"' to begin a string"},
        {IN "\"put\",\"key\":\"k\",\"value_base64\":\"A\"}", "base64 with padding"},
        {IN "\"put\",\"key\":\"\xff\",\"value\":\"\"}", "not UTF-8"},
        {IN "\"put\",\"key\":\"\\ud800\",\"value\":\"\"}", "surrogate"},
        {IN "\"put\",\"key\":\"a\tb\",\"value\":\"\"}", "control character"},
        {IN "\"cas\",\"key\":\"k\",\"value\":\"v\"}", "this cas needs 'expect'"},
        {IN "\"scan\"}", "this scan needs 'prefix'"},
        {IN "\"scan\",\"prefix\":\"\",\"limit\":3}", "only scans by 'prefix'"},
        {IN "\"batch\"}", "this batch needs 'ops'"},
        {IN "\"batch\",\"ops\":[]}", "'ops' is empty"},
        {IN "\"batch\",\"ops\":[{\"op\":\"get\",\"key\":\"a\"}]}", "must be put or delete"},
        {IN "\"batch\",\"ops\":[{\"op\":\"put\",\"key\":\"a\"}]}", "a put must have a 'value'"},
        {IN "\"batch\",\"ops\":[{\"op\":\"delete\",\"key\":\"a\"},{\"op\":\"delete\",\"key\":"
            "\"a\"}]}",
         "a key appears twice in the batch"},
        {PUT ",\"x\":[[[[[[[[[[[[[[[[[[1]]]]]]]]]]]]]]]]]]}", "nested deeper than 16"},
        {PUT "} x", "unexpected text after the object"},
        {PUT "}\n" PUT "}",
         "x:2: process 1 invokes an operation while its operation of line 1 has not returned"},
        {OK "}", "x:1: process 1 returns from an operation that it has not invoked"},
        {PUT "}\n" OK "}\n" OK "}", "x:3: process 1 returns from an operation that it has not"},
        {PUT "}\n{\"process\":1,\"type\":\"info\"}\n" PUT "}",
         "x:3: process 1 invokes an operation after one with an unknown outcome"},
        {PUT "}\n" OK ",\"op\":\"get\",\"value\":null}", "invoked put in line 1"},
        {PUT "}\n" OK ",\"key\":\"other\"}", "returns with a different key"},
        {IN "\"get\",\"key\":\"k\"}\n" OK "}", "a successful get needs 'value'"},
        {IN "\"scan\",\"prefix\":\"\"}\n" OK "}", "a successful scan needs 'items'"},
        {PUT ",\"time\":5}\n" OK ",\"time\":4}", "x:2: the time goes backwards, from 5 to 4 ns"},
        {PUT ",\"time\":5}\n" OK "}", "it is given on the lines before"},
        {PUT "}\n" OK ",\"time\":4}", "it is given on this line"},
        {"{\"process\":1.5}", "whole number from 0 to 4294967294"},
        {"{\"process\":1.0e3}", "whole number from 0 to 4294967294"},
        {"{\"process\":01}", "whole number from 0 to 4294967294"},
        {"[\n" PUT "}\n", "x:3: the file ends, and its array is not closed"},
        {"[\n" PUT "\n", "x:2: the file ends in the object that begins here"},
        {"[" PUT "}, 1]", "x:1: expected an object {…}"},
        {"[" PUT "}, [" PUT "}]]", "unexpected nested bracket; expected objects"},
        {"{\n\"process\":1,\n\"type\":\"invoke\"}", "x:1: 'op' is missing"},
        {"{\"process\":\"1\",\"type\":\"invoke\",\"f\":\"read\"}",
         ":process must be a whole number"},
        {"{\"process\":\"c1\",\"type\":\"invoke\",\"f\":\"read\"}",
         ":process must be a whole number"},
        {CALL "\"read\",\"f\":\"read\"}", "'f' is given twice"},
        {CALL "\"write\",\"value\":{\"a\":1}}", ":value must be a string"},
        {CALL "\"write\",\"value\":[1,}", "expected a value"},
        {CALL "\"txn\",\"value\":[]}", ":f must be one of"},
        {"[", "x:1: the file contains no complete event"},
        {"hello", "x:1: this is not a line of a Jepsen log or history.txt, nor is it JSON or EDN"},
        {"INFO  jepsen.util - 0\t:invoke\t:re",
         "the value is missing (the file ends in this line)"},
        {"INFO  jepsen.util - 0\t:invoke\t:frob\t1", "one of :read, :write, :cas"},
        {"INFO  jepsen.util - x\t:invoke\t:read\tnil", ":process must be a whole number"},
        {"INFO  jepsen.util - 0\t:go\t:read\tnil", "type must be one of"},
        {"INFO  jepsen.util - 0\t:invoke\t:cas\t3", ":value must be [FROM TO]"},
        {"INFO  jepsen.util - 0\t:invoke\t:read\tnil\t1", "unexpected text after the value"},
        {"[{:process 0, :type :invoke, :f :read, :value nil}\n", "its vector is not closed"},
        {"[{:process 0,\n :type", "x:1: the file ends in the map that begins here"},
        {"[{:process 0]", "an unmatched closing bracket"},
        {"[[", "unexpected nested bracket; expected maps"},
        {"({:process 0, :type :invoke, :f :read]", "an unmatched closing bracket"},
        {"[1]", "expected a map {…}"},
        {"[]]", "an unmatched closing bracket"},
        {"{:process 0, :type :invoke, :f :frob}", ":f must be one of"},
        {"{:process 0, :type 1, :f :read}", ":type must be one of"},
        {"{:process \"0\", :type :invoke, :f :read}", ":process must be a whole number"},
        {"{:type :invoke, :f :read}", ":process is missing"},
        {"{:process}", "a key of the map has no value"},
        {"{:process 0 :process 0}", "a key appears twice"},
        {"{:process 0, :type :invoke, :f :cas, :value 3}", ":value must be [FROM TO]"},
        {"0 :invoke :cas [1 nil]", "writes nil or \"\" is not supported"},
        {"0 :invoke :append \"\"", "writes nil or \"\" is not supported"},
        {"{:process 0, :type :invoke, :f :write, :value {}}", ":value must be a string"},
        {"{:process 0, :type :invoke, :f :write, :value [1 2]}\n"
         "{:process 0, :type :ok, :f :write, :value [2 2]}",
         "x:2: process 0 returns with a different key than it invoked in line 1"},
        {"{:process 0, :type :invoke, :f :read, :value nil}\n"
         "{:process 0, :type :ok, :f :read, :value [1 2]}",
         "x:2: process 0 returns with a different key than it invoked in line 1"},
        {"{:process 0, :type :invoke, :f :write, :value [[1 2] 3]}", ":value must be a string"},
        {"{:process 0 #_ :process}", "x:1: "},
        {"#_", "the file ends in the map that begins here"},
        {"#inst \"2020\"", "expected a map {…}"},
        {"INFO  jepsen.util - 0\t:invoke\t:read\tnil\n1\t:frob\n"
         "INFO  jepsen.util - 0\t:frob\t:read\tnil",
         "x:3: :type must be one of"},
        {"0\t:invoke\t:read\tnil\nhello", "x:2: this is not a line of a Jepsen log or history.txt"},
        {"[\n\n{:process 0, :type :ok, :f :read, :value 3}", "x:3: process 0 returns from"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct err err = {.text = ""};
        case_row("row %zu", i);
        int code = parse(rows[i].text, &err);
        if (code != ERR_BAD_REQUEST || !strstr(err.text, rows[i].want))
            case_fail("got %d: %s, want %s", code, err.text, rows[i].want);
        CHECK(strncmp(err.text, "x:", 2) == 0);
        history_release(&h);
    }
    case_row_done();
}

/* Equal times are of one moment: what returns then and what is called then are concurrent. But what
 * one process does stays in its order. */
static void equal_times_are_concurrent(void)
{
    struct err err;
    static const char text[] =
        "{\"process\":1,\"type\":\"invoke\",\"op\":\"get\",\"key\":\"k\",\"time\":1}\n"
        "{\"process\":1,\"type\":\"ok\",\"value\":null,\"time\":2}\n"
        "{\"process\":2,\"type\":\"invoke\",\"op\":\"get\",\"key\":\"k\",\"time\":2}\n"
        "{\"process\":1,\"type\":\"invoke\",\"op\":\"get\",\"key\":\"k\",\"time\":2}\n";
    CHECK_EQ(parse(text, &err), 0);
    REQUIRE(h.count == 3);
    CHECK(h.operations[1].call < h.operations[0].ret);
    CHECK(h.operations[2].call > h.operations[0].ret);
    history_release(&h);
}

/* Whatever comes, it is taken or refused, and memory stays whole (the sanitizers look). */
static void takes_any_bytes(void)
{
    static const char *const seeds[] = {
        PUT ",\"time\":5}\n" OK ",\"time\":6,\"version\":4}\n",
        IN "\"scan\",\"prefix\":\"a\"}\n" OK ",\"items\":[{\"key\":\"ab\",\"value\":\"1\"}]}\n",
        "[{:process 0, :type :invoke, :f :cas, :value [1 2]}\n {:process :n #{\"\\\"\" [()]} 1}]",
        "INFO  jepsen.util - 0\t:invoke\t:cas\t[3 -1]\nINFO  jepsen.util - 0\t:fail\t:cas\t[3 -1]",
        "[{\"process\":1,\n\"type\":\"invoke\",\"op\":\"get\",\"key\":\"\\\"\"},{\"process\":2}]",
        CALL "\"cas\",\"value\":[\"\\\"\",[null,-1.5e3]],\"key\":{\"a\":[true]}}\n",
    };
    static const char bytes[] = "{}[]()\"\\:,;#\n\t 0159eE.-nulltruefalse\x80\xff";
    struct prng prng;
    prng_seed(&prng, 7);
    uint32_t refused = 0;
    for (uint32_t i = 0; i < 40000; i++) {
        char text[256];
        size_t len = strlen(seeds[i % 6]);
        memcpy(text, seeds[i % 6], len);
        for (uint64_t n = 1 + prng_below(&prng, 4); n > 0; n--)
            text[prng_below(&prng, len)] = bytes[prng_below(&prng, sizeof(bytes))];
        if (prng_chance(&prng, 1, 4))
            len = prng_below(&prng, len + 1);
        struct err err;
        refused += parse_in_steps(text, len, 1 + prng_below(&prng, 80), &err) != 0;
        history_release(&h);
    }
    CHECK(refused > 1000 && refused < 40000);
}

static const struct test_case cases[] = {
    {"json lines are read", reads_json},
    {"edn and jepsen's log are read, in pieces of any size", reads_edn_and_logs},
    {"jepsen's operations are read from json", reads_jepsen_as_json},
    {"what is not a history is refused, with its line", refuses},
    {"equal times are concurrent", equal_times_are_concurrent},
    {"any bytes are taken or refused", takes_any_bytes},
};
CASES_MAIN(cases)
