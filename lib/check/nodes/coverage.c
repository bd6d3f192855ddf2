/*
 * The situations that runs can reach, for --coverage. They include each row of the server's table of operations and
 * each field of each request, so one that is added to the product is missed until a client sends it.
 */
#include "lib/base/check.h"
#include "lib/base/mark.h"
#include "lib/check/nodes/archive/archive_internal.h"
#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/check/nodes/fault/clones_internal.h"
#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/check/nodes/fault/formats_internal.h"
#include "lib/check/nodes/fault/load_internal.h"
#include "lib/check/nodes/fault/narrow_internal.h"
#include "lib/check/nodes/fault/signals_internal.h"
#include "lib/check/nodes/fault/space_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/server/server.h"

static struct {
    const char *name;
    bool required;
    enum layout layout; /* runs of only this layout must reach it too */
} situations[NODES_SITUATIONS];
static json_t *numbers;
static size_t first_operation, first_mark;

void coverage_add(const char *name, bool required)
{
    size_t number = json_object_size(numbers);
    ASSERT(number < NODES_SITUATIONS);
    if (has(numbers, name))
        return;
    situations[number].name = name;
    situations[number].required = required;
    set_number(numbers, name, number);
}

void coverage_add_to(enum layout layout, const char *name)
{
    coverage_add(name, layout < LAYOUT_CONVERSION); /* too few seeds have the others */
    situations[number_of(numbers, name)].layout = layout;
}

void coverage_init(void)
{
    numbers = json_object();
    plan_register();
    faults_register();
    aims_register();
    directories_register();
    floods_register();
    operator_register();
    clients_register();
    watchers_register();
    conversion_register();
    retention_register();
    etcd_seals_register();
    space_register();
    narrow_register();
    signals_register();
    clones_register();
    formats_register();
    load_register();
    changes_register();
    archivers_register();
    first_operation = json_object_size(numbers);
    for (enum api_op op = 0; op < API_OPS; op++)
        coverage_add_to(op == API_LOG_READ ? LAYOUT_ARCHIVE : LAYOUT_ANY,
                        text("operation %s", server_operation_name(op)));
    first_mark = json_object_size(numbers);
    for (int m = 0; m < MARKS; m++)
        coverage_add(mark_sentence((enum mark)m), m >= SIM_MARKS);
}

const char *nodes_situation(size_t number, enum layout layout, bool *required)
{
    if (number >= json_object_size(numbers))
        return nullptr;
    *required =
        layout == LAYOUT_ANY ? situations[number].required : situations[number].layout == layout;
    return situations[number].name;
}

void reach(const char *name)
{
    ASSERT(has(numbers, name));
    world.result->situations[number_of(numbers, name)]++;
}

/* A call that a node makes itself is not submitted, and a watch may never be finished, so both ends count. */
WRAP(void, api_finish, struct api_call *call, struct api_response *response)
{
    world.result->situations[first_operation + call->request.op]++;
    if (plan_has_model())
        changes_hear(call, response);
    real_api_finish(call, response);
}

WRAP(void, server_submit, struct server *s, struct api_call *call)
{
    world.result->situations[first_operation + call->request.op]++;
    load_compute();
    real_server_submit(s, call);
}

void coverage_finish(void)
{
    for (enum mark m = 0; m < MARKS; m++)
        world.result->situations[first_mark + m] = mark_counts[m] > 0;
}
