/* The final check of added elements; see set_check.h. */
#include "lib/check/run/set_check.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum set_check_added { SET_CHECK_UNKNOWN, SET_CHECK_ACKNOWLEDGED, SET_CHECK_FAILED };

void set_check_init(struct set_check *t)
{
    memset(t, 0, sizeof(*t));
    pthread_mutex_init(&t->lock, nullptr);
}

void set_check_release(struct set_check *t)
{
    mem_free(t->elements);
    pthread_mutex_destroy(&t->lock);
}

[[gnu::format(printf, 2, 3)]] static void violated(struct set_check *t, const char *fmt, ...)
{
    va_list ap;
    if (t->why[0])
        return;
    va_start(ap, fmt);
    vsnprintf(t->why, sizeof(t->why), fmt, ap);
    va_end(ap);
}

uint32_t set_check_new(struct set_check *t, uint32_t group)
{
    pthread_mutex_lock(&t->lock);
    if (t->count == t->space) {
        t->space = t->space * 2 + 1024;
        t->elements = mem_realloc(t->elements, t->space * sizeof(t->elements[0]));
    }
    uint32_t number = t->count++;
    t->elements[number] = (struct set_check_element){.group = group, .added = SET_CHECK_UNKNOWN};
    pthread_mutex_unlock(&t->lock);
    return number;
}

uint32_t set_check_count(struct set_check *t)
{
    pthread_mutex_lock(&t->lock);
    uint32_t count = t->count;
    pthread_mutex_unlock(&t->lock);
    return count;
}

void set_check_told(struct set_check *t, uint32_t number, enum record_end end)
{
    static const uint8_t added[] = {SET_CHECK_ACKNOWLEDGED, SET_CHECK_FAILED, SET_CHECK_UNKNOWN};
    pthread_mutex_lock(&t->lock);
    ASSERT(number < t->count);
    t->elements[number].added = added[end];
    pthread_mutex_unlock(&t->lock);
}

void set_check_seen(struct set_check *t, uint32_t group, uint32_t number)
{
    pthread_mutex_lock(&t->lock);
    struct set_check_element *e = number < t->count ? &t->elements[number] : nullptr;
    if (!e || e->group != group)
        violated(t, "element %" PRIu32 " was found in a key to which no client added it", number);
    else if (e->seen < 2)
        e->seen++;
    pthread_mutex_unlock(&t->lock);
}

void set_check_seen_list(struct set_check *t, uint32_t group, struct slice text)
{
    uint64_t number = 0;
    bool digits = false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t ch = text.data[i];
        if (ch >= '0' && ch <= '9' && number <= UINT32_MAX) {
            number = number * 10 + (uint64_t)(ch - '0');
            digits = true;
        } else if (ch == ',' && digits && number < UINT32_MAX) {
            set_check_seen(t, group, (uint32_t)number);
            number = 0;
            digits = false;
        } else {
            violated(t, "byte %zu of a list was not written by any append", i);
            return;
        }
    }
    if (digits)
        violated(t, "a list ends in the middle of an element");
}

bool set_check_judge(struct set_check *t)
{
    for (uint32_t i = 0; i < t->count; i++) {
        const struct set_check_element *e = &t->elements[i];
        t->acknowledged += e->added == SET_CHECK_ACKNOWLEDGED;
        t->failed += e->added == SET_CHECK_FAILED;
        t->unknown += e->added == SET_CHECK_UNKNOWN;
        t->unknown_applied += e->added == SET_CHECK_UNKNOWN && e->seen > 0;
        t->lost += e->added == SET_CHECK_ACKNOWLEDGED && e->seen == 0;
        t->twice += e->seen > 1;
        if (e->added == SET_CHECK_ACKNOWLEDGED && e->seen == 0)
            violated(t, "element %" PRIu32 " was acknowledged, but is lost", i);
        if (e->added == SET_CHECK_FAILED && e->seen > 0)
            violated(t, "element %" PRIu32 " was refused, but is present", i);
        if (e->seen > 1)
            violated(t, "element %" PRIu32 " is present more than once", i);
    }
    return !t->why[0];
}
