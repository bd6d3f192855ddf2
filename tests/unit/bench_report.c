/* Results: what each form says of known figures, and what compare reads of it. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/bench/report.h"
#include "lib/bench/series.h"
#include "tests/support/cases.h"
#include "tests/unit/tap.h"

static struct bench_options options;
static struct bench_report report;
static struct slo_set slo;
static struct bench_stats_row rows[] = {
    {0, 1, "warm-up", 50, 0, 0, 900, 950, 990, 999, 1000},
    {1, 1, "measured", 100, 1, 2, 1000, 1900, 1980, 2000, 2000},
    {2, 0.5, "last answers", 0, 3, 0, 0, 0, 0, 0, 0},
};

/* 1000 puts of 1 µs to 1 ms times `factor`, in two seconds, 10 of them late; 4 of unknown outcome;
 * 2 gets that were never begun. */
static void fill(unsigned factor)
{
    struct bench_stats_end end = {.op = BENCH_PUT, .begun = true};
    memset(&report, 0, sizeof(report));
    options = (struct bench_options){.workload = *bench_workload_find("mixed"),
                                     .keys = {.count = 10, .prefix = "k"},
                                     .value_min = 1,
                                     .value_max = 2,
                                     .clients = 3,
                                     .connections = 3,
                                     .threads = 1,
                                     .warmup_ms = 1000,
                                     .seed = 7};
    for (unsigned i = 1; i <= 1000; i++) {
        end.latency_us = i * factor;
        end.late = i <= 10;
        bench_stats_add(&report.stats, &end);
    }
    end = (struct bench_stats_end){
        .op = BENCH_PUT, .begun = true, .code = ERR_UNKNOWN, .unknown = true};
    for (int i = 0; i < 4; i++)
        bench_stats_add(&report.stats, &end);
    end = (struct bench_stats_end){.op = BENCH_GET, .begun = false};
    for (int i = 0; i < 2; i++)
        bench_stats_add(&report.stats, &end);
    report.measured_us = 2000000;
    report.rows = rows;
    report.row_count = sizeof(rows) / sizeof(rows[0]);
    must(slo_parse(&slo, "put.p99<10s,scan.p99<1s", nullptr) == 0);
    slo_judge(&slo, &report.stats, report.measured_us);
}

static char *text_of(void (*print)(FILE *, const struct bench_result *))
{
    char *text = nullptr;
    size_t bytes;
    struct bench_result r = {&options, &report, &slo};
    FILE *memory = open_memstream(&text, &bytes);
    must(memory != nullptr);
    print(memory, &r);
    must(fclose(memory) == 0);
    return text;
}

static void print_hdr(FILE *out, const struct bench_result *r)
{
    report_hdr(out, r, BENCH_PUT);
}

static void bench_stats_are_sums(void)
{
    static struct bench_stats_op all;
    fill(1);
    stats_of(&report.stats, BENCH_STATS_ALL, &all);
    CHECK_EQ(all.latency.count, 1000);
    CHECK_EQ(bench_stats_errors(&all), 2);
    CHECK_EQ(bench_stats_unknown(&all), 4);
    CHECK_EQ(bench_stats_total(&all), 1006);
    CHECK_EQ(all.errors[BENCH_STATS_NOT_BEGUN], 2);
    CHECK(bench_stats_rate(&all, report.measured_us) == 495);
    CHECK(strcmp(bench_stats_kind_name(BENCH_STATS_NOT_BEGUN), "not_begun") == 0);
    CHECK(strcmp(bench_stats_kind_name(ERR_UNKNOWN - ERR_FIRST_), "no_reply") == 0);
    CHECK(strcmp(bench_stats_kind_name(ERR_TIMEOUT - ERR_FIRST_), "timeout") == 0);
}

static void json_is_read_back_by_compare(void)
{
    struct series series;
    fill(1);
    report.nodes = 3;
    char *text = text_of(report_json);
    REQUIRE(series_read(&series, "a", slice_str(text), nullptr) == 0);
    const struct series_point *p = series.points;
    CHECK(series_mean(p, BENCH_PUT, SERIES_RATE) == 495);
    double p99 = series_mean(p, BENCH_PUT, SERIES_P99);
    CHECK(p99 >= 990 && p99 <= 990 * 1.008);
    CHECK(series_mean(p, BENCH_PUT, SERIES_MAX) == 1000);
    CHECK(series_mean(p, BENCH_PUT, SERIES_UNKNOWN) == 4);
    CHECK(series_mean(p, BENCH_GET, SERIES_ERRORS) == 2);
    CHECK(isnan(series_mean(p, BENCH_GET, SERIES_P99)));
    CHECK(isnan(series_mean(p, BENCH_SCAN, SERIES_RATE)));
    CHECK(series_mean(p, BENCH_STATS_ALL, SERIES_ERRORS) == 2);
    for (unsigned i = 0; i < SERIES_SETTINGS; i++) {
        case_row("%s", series_settings[i].path);
        CHECK(p->settings[i] != nullptr);
    }
    case_row_done();
    CHECK(strstr(text, "\"unknown_kinds\":{\"no_reply\":4}") != nullptr);
    CHECK(strstr(text, "\"error_kinds\":{\"not_begun\":2}") != nullptr);
    CHECK(strstr(text, "{\"objective\":\"scan.p99<1s\",\"verdict\":\"inconclusive\"}") != nullptr);
    series_release(&series);
    free(text);
}

static void csv_has_a_line_a_second(void)
{
    fill(1);
    char *text = text_of(report_csv);
    CHECK(strcmp(text,
                 "from_s,length_s,phase,answered,rate,errors,unknown,p50_us,p95_us,p99_us,p999_us,"
                 "max_us\n"
                 "0.000,1.000,warm-up,50,50.0,0,0,900,950,990,999,1000\n"
                 "1.000,1.000,measured,100,100.0,1,2,1000,1900,1980,2000,2000\n"
                 "2.000,0.500,last answers,0,0.0,3,0,0,0,0,0,0\n") == 0);
    free(text);
}

static void hdr_rises_to_the_maximum(void)
{
    fill(1);
    char *text = text_of(print_hdr), *line = text, *end;
    double last_value = 0, last_percentile = -1;
    unsigned long long last_count = 0;
    unsigned lines = 0;
    for (; (end = strchr(line, '\n')) != nullptr && *line != '#'; line = end + 1) {
        char *at;
        double value = strtod(line, &at);
        if (*line == '\n' || at == line)
            continue;
        double percentile = strtod(at, &at);
        unsigned long long count = strtoull(at, nullptr, 10);
        CHECK(value >= last_value && percentile > last_percentile && count >= last_count);
        CHECK((double)count + 1e-6 >= percentile * 1000);
        last_value = value;
        last_percentile = percentile;
        last_count = count;
        lines++;
    }
    CHECK(lines > 20);
    CHECK(last_value == 1.0 && last_percentile == 1.0);
    CHECK_EQ(last_count, 1000);
    CHECK(strstr(text, "Total count    =         1000]") != nullptr);
    free(text);
}

static void text_and_page_say_the_same(void)
{
    fill(1);
    options.workload.summary = "<script>";
    report.rate_missed = true;
    options.rate = 1;
    report.limited_by_us = true;
    snprintf(report.why, sizeof(report.why), "node1 ended by itself");
    char *text = text_of(report_text), *page = text_of(report_html);
    static const char *const parts[] = {
        "unknown       put no_reply 4",
        "errors        get not_begun 2",
        "the requested rate was NOT sustained",
        "raftkv-bench itself is the limit",
        "ended early    node1 ended by itself",
        "inconclusive: -",
        "do not count",
    };
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        case_row("%s", parts[i]);
        CHECK(strstr(text, parts[i]) != nullptr);
        CHECK(strstr(page, parts[i]) != nullptr);
    }
    case_row_done();
    CHECK(strstr(page, "<script>") == nullptr && strstr(page, "&lt;script&gt;") != nullptr);
    CHECK(strstr(page, "nan") == nullptr && strstr(page, "inf,") == nullptr);
    free(text);
    free(page);
}

static void it_is_the_limit_only_if_it_held_the_load_back(void)
{
    static const struct {
        double cpu, waited;
        bool open_loop, rate_missed, limit;
        const char *ending;
    } loads[] = {
        {0.14, 0.20, true, false, false, "is included in the latencies\n"},
        {0.14, 0.80, true, false, false, "is included in the latencies\n"},
        {0.14, 0.02, true, false, false, "of the time\n"},
        {0.14, 0.02, true, true, false, "of the time\n"},
        {0.95, 0.00, true, false, true, "use more --threads"},
        {0.30, 0.20, true, true, true, "other processes are using its cores\n"},
        {0.30, 0.20, false, false, true, "other processes are using its cores\n"},
        {0.85, 0.08, false, false, true, "use more --threads"},
        {0.50, 0.02, false, false, false, "of the time\n"},
    };
    for (size_t i = 0; i < sizeof(loads) / sizeof(loads[0]); i++) {
        case_row("load %zu", i);
        fill(1);
        report.thread_cpu = loads[i].cpu;
        report.thread_waited = loads[i].waited;
        report.rate_missed = loads[i].rate_missed;
        report.limited_by_us = bench_is_limit(&report, loads[i].open_loop);
        char *text = text_of(report_text);
        CHECK((strstr(text, "itself is the limit") != nullptr) == loads[i].limit);
        CHECK(strstr(text, loads[i].ending) != nullptr);
        free(text);
    }
    case_row_done();
}

static void nothing_measured_is_printed_too(void)
{
    fill(1);
    memset(&report, 0, sizeof(report));
    static void (*const prints[])(FILE *, const struct bench_result *) = {
        report_text, report_json, report_csv, report_html, print_hdr};
    for (size_t i = 0; i < sizeof(prints) / sizeof(prints[0]); i++) {
        char *text = text_of(prints[i]);
        case_row("form %zu", i);
        CHECK(strlen(text) > 0);
        CHECK(strstr(text, "nan") == nullptr && strstr(text, "inf,") == nullptr);
        free(text);
    }
    case_row_done();
}

static const struct test_case cases[] = {
    {"figures_are_sums", bench_stats_are_sums},
    {"json_is_read_back_by_compare", json_is_read_back_by_compare},
    {"csv_has_a_line_a_second", csv_has_a_line_a_second},
    {"hdr_rises_to_the_maximum", hdr_rises_to_the_maximum},
    {"text_and_page_say_the_same", text_and_page_say_the_same},
    {"it_is_the_limit_only_if_it_held_the_load_back",
     it_is_the_limit_only_if_it_held_the_load_back},
    {"nothing_measured_is_printed_too", nothing_measured_is_printed_too},
};

CASES_MAIN(cases)
