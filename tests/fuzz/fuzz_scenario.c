/* Scripts of situations: refused with their line, or run. What is decided, written into the script,
 * is what is decided when that is run, with an audience too. Their text is no markup in their page. */
#include <string.h>

#include "lib/check/scenario/page.h"
#include "tests/fuzz/fuzz.h"

static void on_prose(void *page, struct slice lines)
{
    scenario_page_prose(page, lines);
}

static void on_step(void *page, const struct scenario_step *step)
{
    scenario_page_step(page, step);
}

static int run_drawn(struct slice text, struct scenario_result *result, struct err *err)
{
    struct scenario_viewer viewer = {on_prose, on_step, nullptr, scenario_page_new("x")};
    struct buf page;
    buf_init(&page, SCENARIO_PAGE_BYTES);
    int code = scenario_play("x", text, &viewer, result, err);
    if (scenario_page_finish(viewer.argument, &page) == 0)
        FUZZ_CHECK(strlen((char *)page.data) == page.len && !strstr((char *)page.data, "<x"));
    buf_release(&page);
    return code;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct scenario_result first, second;
    struct err err = {};
    scenario_result_init(&first);
    scenario_result_init(&second);
    int code = scenario_run("x", slice_of(data, size), &first, &err);
    if (code != 0) {
        fuzz_check_error(code, code == ERR_TOO_LARGE ? code : ERR_BAD_REQUEST, &err);
    } else {
        FUZZ_CHECK(first.commands > 0);
        code = run_drawn(slice_of(first.text.data, first.text.len), &second, &err);
        FUZZ_CHECK(code == 0 && second.differences == 0 && second.commands == first.commands);
        fuzz_check_same(&first.text, &second.text);
    }
    scenario_result_release(&first);
    scenario_result_release(&second);
    return 0;
}
