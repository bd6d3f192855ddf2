/* The text of /metrics, where its figures are large. */
#include <string.h>

#include "lib/api_http/http_internal.h"
#include "tests/support/cases.h"
#include "tests/unit/tap.h"

/* A rate is made of the difference of two sums: a microsecond more must be seen after years. */
static void a_sum_is_exact(void)
{
    static struct hist h = {.count = 7};
    struct buf out;

    buf_init(&out, 4096);
    h.sum_us = UINT64_C(20) * 365 * 86400 * 1000000 + 1;
    prometheus_histogram(&out, "x_seconds", "op=\"get\"", &h);
    CHECK(strstr((const char *)out.data, "\nx_seconds_sum{op=\"get\"} 630720000.000001\n"));
    CHECK(strstr((const char *)out.data, "\nx_seconds_count{op=\"get\"} 7\n"));
    buf_clear(&out);
    prometheus_histogram(&out, "x_seconds", "", &h);
    CHECK(strstr((const char *)out.data, "\nx_seconds_sum 630720000.000001\n"));
    buf_release(&out);
}

static const struct test_case cases[] = {
    {"a_sum_is_exact", a_sum_is_exact},
};
CASES_MAIN(cases)
