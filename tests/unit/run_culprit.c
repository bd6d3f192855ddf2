/* Which answers of /health count as naming the culprit of a fault. */
#include "lib/check/run/culprit.h"

#include "lib/base/cause.h"
#include "tests/support/cases.h"

#define LINK(a, b, state) "{\"between\":[\"" a "\",\"" b "\"],\"state\":\"" state "\"}"
#define LINK_DOWN_WITH(links)                                                                      \
    "{\"causes\":[{\"cause\":\"link_down\"}],\"timings\":{\"links\":[" links "]}}"

static const struct fleet fleet = {.members = {{.name = "a"}, {.name = "b"}, {.name = "c"}},
                                   .count = 3};

struct answer {
    const char *health;
    int cause;
};

static void check_rows(const struct culprit *culprit, const struct answer *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        case_row("%s", rows[i].health);
        CHECK_EQ(culprit_named_in(culprit, &fleet, slice_str(rows[i].health)), rows[i].cause);
    }
    case_row_done();
}

static void a_member_is_named_only_together_with_a_fitting_cause(void)
{
    static const struct answer rows[] = {
        {"{\"warning_causes\":[{\"cause\":\"member_disk_slow\",\"member\":\"b\"}]}",
         CAUSE_MEMBER_DISK_SLOW},
        {"{\"causes\":[{\"cause\":\"unknown\"},{\"member\":\"b\",\"cause\":\"member_disk_slow\"}]}",
         CAUSE_MEMBER_DISK_SLOW},
        {"{\"causes\":[{\"cause\":\"member_disk_slow\",\"member\":\"a\"},"
         "{\"cause\":\"member_lags\",\"member\":\"b\"}]}",
         CAUSE_NONE},
        {"{\"causes\":[{\"cause\":\"member_disk_slow\"}],\"warning_causes\":[{\"member\":\"b\"}]}",
         CAUSE_NONE},
        {"{\"warnings\":[\"the disk of b is slow\"]}", CAUSE_NONE},
        {"not JSON", CAUSE_NONE},
    };
    check_rows(&(struct culprit){.members = 1 << 1, .causes = {CAUSE_MEMBER_DISK_SLOW}}, rows,
               sizeof(rows) / sizeof(rows[0]));
}

static void a_link_is_named_by_its_state_or_by_one_of_its_ends(void)
{
    static const struct answer rows[] = {
        {LINK_DOWN_WITH(LINK("a", "b", "ok") "," LINK("b", "c", "down")), CAUSE_LINK_DOWN},
        {LINK_DOWN_WITH(LINK("a", "b", "down") "," LINK("b", "c", "ok")), CAUSE_NONE},
        {"{\"timings\":{\"links\":[" LINK("b", "c", "down") "]}}", CAUSE_NONE},
        {"{\"causes\":[{\"cause\":\"member_silent\",\"member\":\"c\"}]}", CAUSE_MEMBER_SILENT},
        {"{\"causes\":[{\"cause\":\"member_silent\",\"member\":\"a\"}]}", CAUSE_NONE},
    };
    check_rows(&(struct culprit){.members = 1 << 1 | 1 << 2,
                                 .causes = {CAUSE_LINK_DOWN, CAUSE_MEMBER_SILENT}},
               rows, sizeof(rows) / sizeof(rows[0]));
}

static const struct test_case cases[] = {
    {"a_member_is_named_only_together_with_a_fitting_cause",
     a_member_is_named_only_together_with_a_fitting_cause},
    {"a_link_is_named_by_its_state_or_by_one_of_its_ends",
     a_link_is_named_by_its_state_or_by_one_of_its_ends},
};

CASES_MAIN(cases)
