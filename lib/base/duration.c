/* Parses durations; see duration.h. lib/page/moment.js has the same grammar. */
#include "lib/base/duration.h"

#include <stdckdint.h>
#include <string.h>

#define DIGITS "0123456789"
#define MS_NS  UINT64_C(1'000'000)
#define S_NS   (1000 * MS_NS)

/* A sum of terms. It has two parts, because 64 bits of nanoseconds hold only 584 years. */
struct duration {
    uint64_t ms, ns;
};

/* Returns the nanoseconds of a unit, or 0. Capitals are refused, because 6M could mean months. */
static uint64_t unit_ns(const char *name, size_t len)
{
    static const struct {
        uint64_t ns;
        const char *names[6];
    } units[] = {{S_NS, {"s", "sec", "secs", "second", "seconds"}},
                 {MS_NS, {"ms"}},
                 {60 * S_NS, {"m", "min", "mins", "minute", "minutes"}},
                 {3600 * S_NS, {"h", "hr", "hrs", "hour", "hours"}},
                 {86400 * S_NS, {"d", "day", "days"}},
                 {604800 * S_NS, {"w", "week", "weeks"}},
                 {1000, {"us", "\u00b5s", "\u03bcs"}},
                 {1, {"ns"}}};
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++)
        for (const char *const *n = units[i].names; *n; n++)
            if (strlen(*n) == len && memcmp(*n, name, len) == 0)
                return units[i].ns;
    return 0;
}

/* Adds one number with its unit to `sum`, and returns the rest of the text, or NULL. */
static const char *add_term(const char *at, struct duration *sum)
{
    const size_t whole = strspn(at, DIGITS);
    const char *fraction = at + whole + (at[whole] == '.');
    const size_t places = strspn(fraction, DIGITS);
    const char *name = fraction + places + strspn(fraction + places, " ");
    const size_t len = strcspn(name, DIGITS ". ");
    const uint64_t unit = unit_ns(name, len);
    uint64_t count = 0, ms, ns = 0;
    if (unit == 0 || whole + places == 0)
        return nullptr;
    for (size_t i = 0; i < whole; i++)
        if (ckd_mul(&count, count, 10U) || ckd_add(&count, count, (unsigned)(at[i] - '0')))
            return nullptr;
    for (size_t i = places; i-- > 0;)
        ns = (ns + (uint64_t)(fraction[i] - '0') * unit) / 10;
    if (ckd_mul(&ms, count, unit / MS_NS) || ckd_add(&sum->ms, sum->ms, ms) ||
        ckd_mul(&count, count, unit % MS_NS) || ckd_add(&ns, ns, count) ||
        ckd_add(&sum->ns, sum->ns, ns))
        return nullptr;
    return name + len;
}

static bool parse(const char *text, struct duration *sum)
{
    const char *at = strcmp(text, "0") == 0 ? "" : add_term(text, sum);
    while (at && *at)
        at = add_term(at + strspn(at, " "), sum);
    return at != nullptr;
}

bool duration_parse_ms(const char *text, uint64_t *ms)
{
    struct duration d = {};
    if (!parse(text, &d) || ckd_add(&d.ms, d.ms, d.ns / MS_NS + (d.ns % MS_NS > 0)))
        return false;
    *ms = d.ms;
    return true;
}

bool duration_parse_ns(const char *text, uint64_t *ns)
{
    struct duration d = {};
    if (!parse(text, &d) || ckd_mul(&d.ms, d.ms, MS_NS) || ckd_add(&d.ns, d.ns, d.ms))
        return false;
    *ns = d.ns;
    return true;
}
