/* Tells what happens in a run, and records its violation. Telling changes nothing in the run. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/world_internal.h"

enum { SHOWN_STRING_BYTES = 48 };

const char *const promise_names[PROMISES] = {
#define PROMISE_NAME_(id, name) [PROMISE_##id] = (name),
    NODES_PROMISE_TABLE(PROMISE_NAME_)
#undef PROMISE_NAME_
};

static FILE *out; /* standard output belongs to the simulated processes */

void timeline_start(void)
{
    out = fdopen(dup(STDOUT_FILENO), "w");
}

void tell(const char *who, const char *format, ...)
{
    va_list ap;
    if (world.setup->telling == TELL_NOTHING || !out)
        return;
    va_start(ap, format);
    fprintf(out, "%10.6f  %-8s  ", (double)os_now() / OS_S, who);
    vfprintf(out, format, ap);
    fputc('\n', out);
    fflush(out);
    va_end(ap);
}

bool tells_detail(uint32_t keys)
{
    const struct nodes_setup *s = world.setup;
    return s->telling == TELL_ALL || (s->telling == TELL_STORY && (keys & s->focus) &&
                                      os_now() >= s->focus_from && os_now() <= s->focus_until);
}

void violated_at(uint64_t at, enum promise p, uint32_t keys, const char *format, ...)
{
    va_list ap;
    va_start(ap, format);
    vsnprintf(world.result->text, sizeof(world.result->text), format, ap);
    va_end(ap);
    world.result->broken = p;
    world.result->keys = keys;
    world.result->at = at;
    os_halt();
}

const char *text(const char *format, ...)
{
    va_list ap;
    char *made;
    va_start(ap, format);
    if (vasprintf(&made, format, ap) < 0)
        mem_exhausted();
    va_end(ap);
    return made;
}

static void shorten(json_t *j)
{
    const char *name;
    json_t *value;
    if (json_string_length(j) > SHOWN_STRING_BYTES)
        json_string_set(j, text("%.*s... (%zu bytes)", SHOWN_STRING_BYTES / 2, json_string_value(j),
                                json_string_length(j)));
    json_object_foreach(j, name, value) shorten(value);
    for (size_t i = 0; i < json_array_size(j); i++)
        shorten(json_array_get(j, i));
}

const char *json_shown(const json_t *j)
{
    json_t *copy = json_deep_copy(j);
    shorten(copy);
    const char *shown =
        copy ? json_dumps(copy, JSON_COMPACT | JSON_ENCODE_ANY | JSON_SORT_KEYS) : nullptr;
    json_decref(copy);
    return shown ? shown : "nothing";
}
