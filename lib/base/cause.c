/* The names of the causes. */
#include "lib/base/cause.h"

#include <string.h>

static_assert(CAUSES <= UINT8_MAX, "a list holds each cause in one byte");

static const char *const cause_names[CAUSES] = {
#define CAUSE_NAME_(id, name) [CAUSE_##id] = (name),
    CAUSE_TABLE(CAUSE_NAME_)
#undef CAUSE_NAME_
};

const char *cause_name(int cause)
{
    return cause_names[cause > CAUSE_NONE && cause < CAUSES ? cause : CAUSE_UNKNOWN];
}

int cause_by_name(const char *names)
{
    const size_t len = names ? strcspn(names, ",") : 0;
    for (int cause = CAUSE_NONE + 1; len > 0 && cause < CAUSES; cause++)
        if (strncmp(cause_names[cause], names, len) == 0 && cause_names[cause][len] == '\0')
            return cause;
    return CAUSE_NONE;
}

void cause_read_list(const char *names, uint8_t *causes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const char *comma = names ? strchr(names, ',') : nullptr;
        causes[i] = (uint8_t)cause_by_name(names);
        names = comma ? comma + 1 : nullptr;
    }
}
