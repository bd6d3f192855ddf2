/* Versions and times as text. The expected numbers are those of date(1). */
#include "lib/base/past.h"
#include "tests/unit/tap.h"

static const struct {
    const char *text;
    uint64_t past;
} accepted[] = {
    {"7", 7},
    {"9007199254740991", PAST_NUMBER_MAX},
    {"10m", PAST_AGO | 600000},
    {"0s", PAST_AGO},
    {"1970-01-01T00:00:00Z", PAST_TIME},
    {"2024-02-29T12:00:00Z", PAST_TIME | UINT64_C(1709208000000)},
    {"2024-02-29t12:00:00.5z", PAST_TIME | UINT64_C(1709208000500)},
    {"2024-02-29 12:00:00.123456789Z", PAST_TIME | UINT64_C(1709208000123)},
    {"2024-02-29T17:30:00+05:30", PAST_TIME | UINT64_C(1709208000000)},
    {"2024-02-29T17:30:00 05:30", PAST_TIME | UINT64_C(1709208000000)},
    {"2024-02-29T04:00:00-08:00", PAST_TIME | UINT64_C(1709208000000)},
    {"2016-12-31T23:59:60Z", PAST_TIME | UINT64_C(1483228800000)},
};

static const char *const refused[] = {
    "",
    "now",
    "-1",
    "10x",
    "9007199254740992",
    "2024-02-29",
    "2024-02-29T12:00:00",
    "2024-02-29T12:00Z",
    "2023-02-29T12:00:00Z",
    "2024-00-10T12:00:00Z",
    "2024-2-29T12:00:00Z",
    "2024-02-29T24:00:00Z",
    "2024-02-29T12:00:00.Z",
    "2024-02-29T12:00:00Zx",
    "2024-02-29T12:00:00+0530",
    "1969-12-31T23:59:59Z",
    "9999-12-31T23:59:59-01:00",
};

int main(void)
{
    char text[PAST_TEXT_BYTES];
    uint64_t past, again;
    for (size_t i = 0; i < sizeof(accepted) / sizeof(accepted[0]); i++) {
        ok(past_parse(slice_str(accepted[i].text), &past) && past == accepted[i].past &&
               past_parse(slice_str(past_text(past, text)), &again) && again == past,
           "%s is read, and written so that it reads the same", accepted[i].text);
    }
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++)
        ok(!past_parse(slice_str(refused[i]), &past), "'%s' is refused", refused[i]);
    is_u64(past_anchor(PAST_AGO | 5, 12), PAST_TIME | 7, "a duration counts back from the clock");
    is_u64(past_anchor(PAST_AGO | 50, 12), PAST_TIME, "but not beyond 1970");
    is_u64(past_anchor(UINT64_MAX, 12), UINT64_MAX, "other values stay");
    return done();
}
