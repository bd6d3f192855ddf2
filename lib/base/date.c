/* Reads dates; see date.h. */
#include "lib/base/date.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

constexpr long DAY_S = 86400;

const char *date_read(const char *text, const char *format, struct date *d)
{
    struct date read = *d;
    const char *rest = text ? strptime(text, format, &read.tm) : nullptr;
    if (!rest || read.tm.tm_sec > 60 || labs(read.tm.tm_gmtoff) >= DAY_S)
        return nullptr;
    /* strptime also takes a field of one digit, but 15:3 is more likely cut short than 15:03. */
    for (const char *at = text; at < rest; at++)
        if ((*at == ':' || *at == '-') && strspn(at + 1, "0123456789") < 2)
            return nullptr;
    if (strcmp(format, "%T") == 0 && (*rest == '.' || *rest == ',') &&
        isdigit((unsigned char)rest[1]))
        for (int worth = 100; isdigit((unsigned char)*++rest); worth /= 10)
            read.ms += (*rest - '0') * worth;
    *d = read;
    return rest;
}

static long local_offset(time_t at)
{
    struct tm local;
    return localtime_r(&at, &local) ? local.tm_gmtoff : 0;
}

/* Returns the time at which local clocks show `shown`, or -1 if a change of their offset repeats or skips it. */
static time_t from_local(time_t shown)
{
    tzset();
    const time_t early = shown - local_offset(shown - DAY_S),
                 late = shown - local_offset(shown + DAY_S);
    const bool early_fits = early + local_offset(early) == shown;
    const bool late_fits = late + local_offset(late) == shown;
    return early != late && early_fits == late_fits ? -1 : early_fits ? early : late;
}

int64_t date_ms(struct date d)
{
    struct tm day = {.tm_year = d.tm.tm_year, .tm_mon = d.tm.tm_mon, .tm_mday = d.tm.tm_mday};
    const long offset = d.tm.tm_gmtoff;
    timegm(&day); /* moves a day that does not exist into the next month */
    if (day.tm_mon != d.tm.tm_mon)
        return -1;
    const time_t shown = timegm(&d.tm);
    return (int64_t)(d.has_offset ? shown - offset : from_local(shown)) * 1000 + d.ms;
}
