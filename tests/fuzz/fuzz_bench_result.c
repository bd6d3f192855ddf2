/* Saved results of raftkv-bench: refused in words, or compared and printed in every form. */
#include <stdlib.h>

#include "lib/base/html.h"
#include "lib/bench/compare.h"
#include "lib/json/walk.h"
#include "tests/fuzz/fuzz.h"

static const char baseline[] =
    "{\"tool\":\"raftkv-bench\",\"clients\":1,\"rate_wanted\":0,\"workload\":\"put\","
    "\"operations\":"
    "{\"all\":{\"rate\":5,\"answered\":2000,\"errors\":1,\"p50_us\":3,\"p99_us\":9}}}";

static void print_all(const struct series *both)
{
    struct html_draft json, rest;
    struct compare c;
    compare_init(&c, both, 2, 10);
    compare_json(html_draft_open(&json), &c);
    FUZZ_CHECK(json_walk(slice_str(html_draft_close(&json)), nullptr, nullptr, nullptr) == 0);
    compare_text(html_draft_open(&rest), &c);
    compare_html(rest.file, &c, "title", "text");
    free(html_draft_close(&rest));
    free(json.text);
    compare_release(&c);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct series both[2];
    struct err err = {};
    FUZZ_CHECK(series_read(&both[size % 2], "a", slice_str(baseline), nullptr) == 0);
    int code = series_read(&both[1 - size % 2], "b", slice_of(data, size), &err);
    if (code == 0)
        print_all(both);
    else
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    series_release(&both[0]);
    series_release(&both[1]);
    return 0;
}
