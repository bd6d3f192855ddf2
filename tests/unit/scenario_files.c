/* Scenario files: what is a script and what is not, what is compared, and what a rewritten file
 * looks like. The scripts of tests/scenarios are run by tests/e2e/check_scenario.bats. */
#include "lib/check/scenario/scenario.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/scenario/scenario_internal.h"
#include "lib/check/scenario/sentences.h"
#include "lib/raft/trace_table.h"
#include "tests/support/cases.h"

static struct scenario_result result;

static int run(const char *text, struct err *err)
{
    scenario_result_init(&result);
    return scenario_run("x.txt", slice_str(text), &result, err);
}

static const char *text_of(const struct buf *b)
{
    return b->data ? (const char *)b->data : "";
}

static void check_text(const struct buf *got, const char *want)
{
    if (strcmp(text_of(got), want) == 0)
        return;
    case_fail("got:\n%s", text_of(got));
    case_fail("want:\n%s", want);
}

/* ---- comparing ---- */

#define ASKS "    a: asks who would vote for us in term 2, log to (1,1)\n"

static const char as_expected[] = "# prose\n\ncluster a b c\ntimeout a\n" ASKS "\n# more\n";

static void is_as_expected(void)
{
    struct err err;
    CHECK_EQ(run(as_expected, &err), 0);
    CHECK_EQ(result.differences, 0);
    CHECK_EQ(result.commands, 2);
    CHECK_EQ(result.diff.len, 0);
    check_text(&result.text, as_expected);
    scenario_result_release(&result);
}

static void differs(void)
{
    struct err err;
    CHECK_EQ(run("# prose\n\ncluster a b c\ntimeout a\n    something else\n\n# more\n", &err), 0);
    CHECK_EQ(result.differences, 1);
    check_text(&result.text, as_expected);
    check_text(&result.diff, "--- x.txt\n+++ what was decided\n@@ x.txt:4: timeout a\n"
                             "-   something else\n"
                             "+   a: asks who would vote for us in term 2, log to (1,1)\n");
    CHECK_EQ(result.breach[0], 0);
    scenario_result_release(&result);
}

/* Lines that both have stand once, in their order. */
static void shows_what_is_common(void)
{
    struct err err;
    CHECK_EQ(run("cluster a b\ntimeout a\n" ASKS "deliver all\n"
                 "    b: a's log (1,1) would do in term 2: pre-vote granted\n"
                 "    a: as pre_candidate: b grants its vote: decided\n"
                 "    a: is struck by lightning\n"
                 "    a: campaigns in term 2, log to (1,1)\n",
                 &err),
             0);
    CHECK_EQ(result.differences, 1);
    CHECK(strstr(text_of(&result.diff),
                 "\n    a: as pre_candidate: b grants its vote: decided\n"
                 "-   a: is struck by lightning\n"
                 "    a: campaigns in term 2, log to (1,1)\n"
                 "+   b: vote from a is of term 2, after ours, 1: follow\n"));
    scenario_result_release(&result);
}

/* How it is indented is the author's; so are the ends of lines. */
static void keeps_indentation(void)
{
    static const char *const same[] = {
        "cluster a b c\ntimeout a\n\ta: asks who would vote for us in term 2, log to (1,1)\n",
        "cluster a b\r\n \r\ndeliver a b \r\n \t nothing like that is on its way \r\n",
        "cluster a b c\ntimeout a\n  a: asks who would vote for us in term 2, log to (1,1)",
    };
    for (size_t i = 0; i < sizeof(same) / sizeof(same[0]); i++) {
        struct err err;
        CHECK_EQ(run(same[i], &err), 0);
        CHECK_EQ(result.differences, 0);
        check_text(&result.text, same[i]);
        scenario_result_release(&result);
    }
}

static void ends_without_newline(void)
{
    struct err err;
    CHECK_EQ(run("cluster a b c\ntimeout a", &err), 0);
    CHECK_EQ(result.differences, 1);
    check_text(&result.text, "cluster a b c\ntimeout a\n" ASKS);
    scenario_result_release(&result);
}

static void quietly_is_not_compared(void)
{
    struct err err;
    static const char text[] = "cluster a b c\nquietly elect a\nquietly propose a x\napplied a\n"
                               "    a has applied: 1 configuration, 2 no-op\n";
    CHECK_EQ(run(text, &err), 0);
    CHECK_EQ(result.differences, 0);
    check_text(&result.text, text);
    scenario_result_release(&result);
}

/* Twice the same: nothing of it comes from outside. */
static void is_deterministic(void)
{
    static const char text[] = "cluster a b c d e spares f\nrun 20s\nchange a add f to vote\n"
                               "run 3s\nstate\nprogress a\nmessages\n";
    struct err err;
    CHECK_EQ(run(text, &err), 0);
    struct scenario_result first = result;
    CHECK_EQ(run(text, &err), 0);
    CHECK(first.text.len > sizeof(text) + 1000);
    check_text(&result.text, text_of(&first.text));
    scenario_result_release(&result);
    CHECK_EQ(run(text_of(&first.text), &err), 0);
    CHECK_EQ(result.differences, 0);
    scenario_result_release(&first);
    scenario_result_release(&result);
}

/* What cannot be done is said, and is no error of the script. */
static void what_cannot_be_done_is_said(void)
{
    static const struct {
        const char *command, *said;
    } rows[] = {
        {"crash a\ntimeout a", "a is down"},
        {"quietly elect a\ntimeout a", "a leads and waits for no election"},
        {"heartbeat b", "b sends no heartbeats"},
        {"deliver a b", "nothing like that is on its way"},
        {"drop all", "nothing like that is on its way"},
        {"write disk of c", "no write of c is under way"},
        {"compact a 1\ncompact a 1", "a cannot: its snapshot is at 1, applied is 1"},
        {"compact a 9", "a cannot: its snapshot is at 0, applied is 1"},
        {"cut a | b c\nelect a", "a is not elected"},
        {"progress c", "c does not lead"},
        {"propose b x", "b: refuses the proposal: no_leader"},
        {"read b", "b: refuses the read: no_leader"},
        {"change b remove a", "b: refuses the change: no_leader"},
        {"transfer b a", "b: refuses the transfer: no_leader"},
        {"quietly elect a\nquietly propose a 200 entries\nquietly propose a 190 entries\n"
         "propose a 20 entries",
         "no script needs so many entries"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char text[256], said[128];
        struct err err;
        case_row("%s", rows[i].command);
        snprintf(text, sizeof(text), "cluster a b c\n%s\n", rows[i].command);
        snprintf(said, sizeof(said), "    %s\n", rows[i].said);
        CHECK_EQ(run(text, &err), 0);
        CHECK(strstr(text_of(&result.text), said));
        CHECK_EQ(result.breach[0], 0);
        scenario_result_release(&result);
    }
    case_row_done();
}

/* A script can say that something is committed that is not, and so break a promise without the
 * core's doing. */
#define CONTRADICTION                                                                              \
    "cluster a b c\nlog a terms 1 1 commit 2\nlog b terms 1 2\nlog c terms 1 2\ncrash a\n"         \
    "quietly timeout b\nquietly deliver all\n"

static void tells_what_does_not_hold(void)
{
    struct err err;
    CHECK_EQ(run(CONTRADICTION, &err), 0);
    CHECK_EQ(result.differences, 0);
    if (strcmp(result.breach, "x.txt:7: BREACH: State Machine Safety: node b applies a "
                              "different entry at index 2") != 0)
        case_fail("says: %s", result.breach);
    scenario_result_release(&result);
}

/* After what makes no sense only a new cluster goes on. */
static void ends_when_nothing_makes_sense(void)
{
    static const char begin[] = "cluster a b c\nquietly elect a\nhold disk of a\n";
    char text[12000];
    size_t length = (size_t)snprintf(text, sizeof(text), "%s", begin);
    for (int i = 0; i < 300; i++)
        length += (size_t)snprintf(text + length, sizeof(text) - length, "quietly propose a x\n");
    snprintf(text + length, sizeof(text) - length, "state a\ncluster a\nstate\n");
    struct err err;
    CHECK_EQ(run(text, &err), 0);
    CHECK(strstr(result.breach, "BREACH: node a: more than 264 writes wait for its disk"));
    CHECK(strstr(text_of(&result.text),
                 "state a\n    not run: the cluster has come to its end above\n"
                 "cluster a\nstate\n    node "));
    scenario_result_release(&result);
}

static void simulates_beside_a_cluster(void)
{
    struct err err;
    CHECK_EQ(run("cluster a\nsimulate --seed 7 --until 1ms\nlog a terms 1 5\nstate\n", &err), 0);
    CHECK(strstr(text_of(&result.text), "\n    0.000000 n1: starts\n"));
    CHECK(strstr(text_of(&result.text), " 1 5\n"));
    scenario_result_release(&result);
}

/* ---- what is no script ---- */

static void names_line_and_reason(void)
{
    static const struct {
        const char *text, *why;
    } rows[] = {
        {"", "x.txt: the file contains no commands"},
        {"# prose\n\n", "x.txt: the file contains no commands"},
        {"state\n", "x.txt:1: there is no cluster yet"},
        {"cluster\n", "x.txt:1: a cluster needs at least one voter"},
        {"cluster learners a\n", "x.txt:1: a cluster needs at least one voter"},
        {"cluster a b a\n", "x.txt:1: node 'a' is listed twice"},
        {"cluster a B\n", "x.txt:1: 'B' is not a valid node name"},
        {"cluster a sixteenlettersxx\n", "is not a valid node name"},
        {"cluster a b c d e f g h i j k l m n o p\n", "x.txt:1: too many nodes"},
        {"cluster a\n\n# prose\nfrobnicate a\n", "x.txt:4: unknown command 'frobnicate'"},
        {"cluster a\nquietly frobnicate a\n", "x.txt:2: unknown command 'frobnicate'"},
        {"cluster a\nquietly\n", "x.txt:2: unknown command 'quietly'"},
        {"cluster a\ntimeout\n", "x.txt:2: an argument is missing; usage: \"timeout NODE\""},
        {"cluster a\ntimeout x\n", "x.txt:2: unknown node 'x'; usage: \"timeout NODE\""},
        {"cluster a\ntimeout a a\n", "x.txt:2: unexpected word 'a'; usage: \"timeout NODE\""},
        {"cluster a b\ndeliver a b frob\n",
         "x.txt:2: unknown message type 'frob'; usage: \"deliver"},
        {"cluster a b\nhold disk of x\n", "x.txt:2: unknown node 'x'; usage: \"hold disk of"},
        {"cluster a\nrun 300\n", "x.txt:2: '300' is not a duration"},
        {"cluster a\nrun 61s\n", "x.txt:2: '61s' is not a duration up to 60s"},
        {"cluster a\nrun 0ms\n", "x.txt:2: '0ms' is not a duration"},
        {"cluster a\ncompact a 0\n", "x.txt:2: '0' is not a number"},
        {"cluster a\ncompact a x\n", "x.txt:2: 'x' is not a number"},
        {"cluster a\npropose a\n", "x.txt:2: an argument is missing"},
        {"cluster a\npropose a sixteenlettersxx\n",
         "is not a valid value: use a letter followed by lower-case"},
        {"cluster a\npropose a 201 entries\n", "x.txt:2: '201' is not a number from 1 to 200"},
        {"cluster a b\ncut a b\n",
         "x.txt:2: at least two groups of nodes are needed, separated by '|'; usage: \"cut"},
        {"cluster a b\ncut | a b\n", "x.txt:2: a node must come before '|'"},
        {"cluster a b\ncut a |\n", "x.txt:2: at least two groups of nodes are needed"},
        {"cluster a\nlog a terms\n", "x.txt:2: a log needs at least one entry"},
        {"cluster a\nlog a terms 2\n", "x.txt:2: terms must begin with 1 and never decrease"},
        {"cluster a\nlog a terms 1 3 2\n", "x.txt:2: terms must begin with 1 and never decrease"},
        {"cluster a\nlog a terms 1 1001\n", "x.txt:2: '1001' is not a number from 1 to 1000"},
        {"cluster a\nlog a terms 1 2 term 1\n", "x.txt:2: the current term must be at least 2"},
        {"cluster a\nlog a terms 1 2 commit 3\n", "x.txt:2: '3' is not a number from 1 to 2"},
        {"cluster a\nlog a terms 1 vote x\n", "x.txt:2: unknown node 'x'"},
        {"cluster a\nlog a terms 1 frob 2\n", "x.txt:2: unexpected word 'frob'"},
        {"cluster a b\nlog a terms 1 1 2\nlog b terms 1 2 2\n",
         "x.txt:3: entry 3 has the same term as in the log of a, so entry 2 must too"},
        {"cluster a spares b\nlog b terms 1\n", "x.txt:2: a spare cannot be given a log"},
        {"cluster a\nstate\nlog a terms 1\n",
         "x.txt:3: \"log\" must come before anything happens in the cluster"},
        {"simulate\n", "x.txt:1: the option --seed is required; usage: \"simulate --seed N"},
        {"simulate 7\n", "x.txt:1: '7' is not an option of a simulated run"},
        {"simulate --seed 0\n", "x.txt:1: --seed: '0' is not a number from 1"},
        {"simulate --seed 7 --nodes 8\n", "--nodes: '8' is not a number from 1 to 7"},
        {"simulate --seed 7 --until 5\n", "--until: '5' is not a duration"},
        {"simulate --seed 7 --faults\n", "x.txt:1: an argument is missing"},
        {"simulate --seed 7 --faults 1,64\n", "--faults: '64' is not a valid fault number"},
        {"simulate --seed 7 --without frob\n", "--without: 'frob' is unknown; choose from loss, "},
        {"simulate --seed 7 --until 1ms\nstate\n", "x.txt:2: there is no cluster yet"},
        {"    a: leads\ncluster a\n", "x.txt:1: an indented line must directly follow a command"},
        {"cluster a\n# prose\n    a: leads\n",
         "x.txt:3: an indented line must directly follow a command"},
        {"cluster a\nstate\n\n    a: leads\n",
         "x.txt:4: an indented line must directly follow a command"},
        {"cluster a\nquietly state\n    a\n",
         "x.txt:3: a command that is run quietly cannot have expected lines"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct err err = {};
        case_row("%s", rows[i].text);
        CHECK(run(rows[i].text, &err) == ERR_BAD_REQUEST);
        if (!strstr(err.text, rows[i].why))
            case_fail("says: %s", err.text);
        scenario_result_release(&result);
    }
    case_row_done();
}

static void has_bounds(void)
{
    char line[2000];
    struct err err = {};
    memset(line, 'a', sizeof(line) - 1);
    line[sizeof(line) - 1] = '\0';
    CHECK(run(line, &err) == ERR_BAD_REQUEST);
    CHECK(strstr(err.text, "x.txt:1: the line is too long"));
    scenario_result_release(&result);
    for (size_t i = 1; i < sizeof(line) - 1; i += 2)
        line[i] = ' ';
    CHECK(run(line, &err) == ERR_BAD_REQUEST);
    CHECK(strstr(err.text, "x.txt:1: the line is too long"));
    scenario_result_release(&result);
    char *large = mem_alloc(SCENARIO_FILE_BYTES + 2);
    memset(large, '#', SCENARIO_FILE_BYTES + 1);
    large[SCENARIO_FILE_BYTES + 1] = '\0';
    CHECK(run(large, &err) == ERR_BAD_REQUEST);
    CHECK(strstr(err.text, "x.txt: the file is too large: a script has at most 1048576 bytes"));
    scenario_result_release(&result);
    mem_free(large);
    scenario_result_init(&result);
    CHECK(scenario_run("x.txt", slice_of("cluster a\0b\n", 12), &result, &err) == ERR_BAD_REQUEST);
    CHECK(strstr(err.text, "contains a NUL"));
    scenario_result_release(&result);
}

/* ---- plain sentences ---- */

static const char *longest_name(void *, raft_id id)
{
    return id == 1 ? "selfselfselfsel" : "peerpeerpeerpee";
}

/* Arguments from 0 to 2 in every combination reach both texts of every choice. */
static void every_decision_has_a_sentence(void)
{
    for (unsigned kind = TRACE_NONE + 1; kind < TRACE_DECISIONS; kind++) {
        for (unsigned i = 0; i < 81; i++) {
            struct raft_trace t = {.decision = (uint16_t)kind,
                                   .term = 2,
                                   .peer = 2,
                                   .a = i % 3,
                                   .b = i / 3 % 3,
                                   .c = i / 9 % 3,
                                   .d = i / 27};
            char text[SCENARIO_LINE_BYTES / 2];
            scenario_sentence(&t, 1, text, sizeof(text), longest_name, nullptr);
            if (strncmp(text, "self", 4) != 0 || text[strlen(text) - 1] != '.' ||
                strpbrk(text, "{|}") || strstr(text, "  ") || strstr(text, ".."))
                case_fail("%s: \"%s\"", raft_trace_kind(&t), text);
        }
    }
}

static void sentences_are_truncated(void)
{
    struct raft_trace t = {.decision = TRACE_FOLLOWS};
    char text[6];
    scenario_sentence(&t, 1, text, sizeof(text), longest_name, nullptr);
    CHECK(strcmp(text, "selfs") == 0);
}

static void ignore_prose(void *, struct slice)
{
}

static void collect_step(void *said, const struct scenario_step *step)
{
    CHECK_EQ(buf_append(said, step->said.data, step->said.len), 0);
}

static void viewer_gets_sentences(void)
{
    static const char text[] = "cluster a b c\nelect a\npropose a x\ndeliver all\nread a by lease\n"
                               "propose b y\nchange a remove c\nsimulate --seed 7 --nodes 3 "
                               "--from 1s --until 900ms --without backups\n";
    static const char *const lines[] = {
        "\nb learns of term 2 from a. It leaves term 1: a later term always overrules an earlier "
        "one.\n",
        "\na counts a yes from b in its pre-vote. That makes a majority.\n",
        "\na proposes x as entry 3 of term 2.\n",
        "\nb accepts 1 entry from a. Its log matches a's up to entry 3, and its commit index is "
        "2.\n",
        "\na's commit index advances to 3.\n",
        "\na's read 1 is served from index 3, using its read lease.\n",
        "\nb refuses the proposal with the error \"no_leader\".\n",
        " also need a majority of the 3 old voters.\n",
    };
    struct buf said;
    struct scenario_viewer viewer = {ignore_prose, collect_step, nullptr, &said};
    struct scenario_result played;
    struct err err;
    buf_init(&said, SCENARIO_OUTPUT_BYTES);
    scenario_result_init(&played);
    CHECK_EQ(run(text, &err), 0);
    CHECK_EQ(scenario_play("x.txt", slice_str(text), &viewer, &played, &err), 0);
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++)
        if (!strstr(text_of(&said), lines[i]))
            case_fail("missing: %s", lines[i]);
    /* The simulator's decisions are terse in the file, and only there. */
    CHECK(strstr(text_of(&result.text), ": term ") && !strstr(text_of(&said), ": term "));
    check_text(&played.text, text_of(&result.text));
    scenario_result_release(&played);
    scenario_result_release(&result);
    buf_release(&said);
}

/* ---- the language ---- */

static void stands_in_the_man_page(void)
{
    static char page[1 << 16];
    FILE *file = fopen("tests/scenarios/README.md", "r");
    REQUIRE(file);
    page[fread(page, 1, sizeof(page) - 1, file)] = '\0';
    fclose(file);
    for (const struct scenario_verb *row = scenario_verbs; row->usage; row++) {
        char line[256];
        snprintf(line, sizeof(line), " `%s%s%s`\\\n", row->usage, row->rest ? " " : "",
                 row->rest ? row->rest : "");
        if (!strstr(page, line))
            case_fail("not in tests/scenarios/README.md: %s", line + 1);
    }
}

static const struct test_case cases[] = {
    {"a script as expected: no difference, and the same text", is_as_expected},
    {"a difference names file, line and command, and is put in the place", differs},
    {"a difference shows what is common", shows_what_is_common},
    {"indentation and ends of lines are the author's", keeps_indentation},
    {"a last line without a newline", ends_without_newline},
    {"what is done quietly is not compared", quietly_is_not_compared},
    {"the same script decides the same", is_deterministic},
    {"what cannot be done is said", what_cannot_be_done_is_said},
    {"what does not hold is told with file and line", tells_what_does_not_hold},
    {"when nothing makes sense the cluster ends, and the next one begins",
     ends_when_nothing_makes_sense},
    {"a simulated run leaves the cluster as it is", simulates_beside_a_cluster},
    {"what is no script: line and reason", names_line_and_reason},
    {"lines, words and files have bounds", has_bounds},
    {"every kind of decision has a plain sentence", every_decision_has_a_sentence},
    {"a sentence is truncated to its buffer", sentences_are_truncated},
    {"a viewer gets plain sentences, and the file keeps its terse lines", viewer_gets_sentences},
    {"the man page has every command", stands_in_the_man_page},
};

CASES_MAIN(cases)
