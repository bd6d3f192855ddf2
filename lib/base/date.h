/* Reads dates and times of day with strptime(3), and adds the checks that it omits. */
#ifndef RAFTKV_BASE_DATE_H
#define RAFTKV_BASE_DATE_H

#include <stdint.h>
#include <time.h>

struct date {
    struct tm tm;
    int ms;
    bool has_offset; /* tm.tm_gmtoff is the zone; otherwise the time is local */
};

/* Reads the fields of `format` from the start of `text`, and a fraction of a second if the format is "%T". Returns the
 * rest of the text. Returns NULL, and leaves `d` unchanged, if the text is NULL or does not match. */
const char *date_read(const char *text, const char *format, struct date *d);
/* Returns the milliseconds since 1970, or a negative number if the day is earlier or does not exist, or if the
 * local time occurs twice or never. */
int64_t date_ms(struct date d);

#endif
