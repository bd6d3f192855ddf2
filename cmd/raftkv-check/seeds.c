/* The options --seed and --seeds, which several commands and raftkv-sim have. */
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-check/check.h"
#include "lib/base/prng.h"

enum { SEED_MAX = 1000000000 };

int seeds_choose(const struct program_command *command, const char *text, uint64_t *seed)
{
    *seed = 1 + random_id() % SEED_MAX;
    if (text && (opt_parse_uint(text, seed) != 0 || *seed == 0))
        return command_usage(command, "--seed: '%s' is not a positive number", text);
    return 0;
}

bool seeds_parse(const char *text, uint64_t *first, uint64_t *last)
{
    char number[32];
    const char *dots = strstr(text, "..");
    if (!dots || (size_t)(dots - text) >= sizeof(number))
        return false;
    memcpy(number, text, (size_t)(dots - text));
    number[dots - text] = '\0';
    return opt_parse_uint(number, first) == 0 && opt_parse_uint(dots + 2, last) == 0 &&
           *first >= 1 && *first <= *last && *last < UINT64_MAX;
}
