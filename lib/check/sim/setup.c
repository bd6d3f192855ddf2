/* Parses and prints the options of `raftkv-check sim` that select a run. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/opt.h"
#include "lib/check/sim/sim.h"

enum { WORD_BYTES = 32 };

/* Takes the next word of a comma-separated list. Returns false at its end. */
static bool next_word(const char **list, char word[WORD_BYTES])
{
    size_t len = strcspn(*list, ",");
    if (**list == '\0')
        return false;
    snprintf(word, WORD_BYTES, "%.*s", (int)len, *list);
    *list += len + ((*list)[len] == ',');
    return true;
}

static int read_faults(struct sim_setup *s, const char *list, struct err *err)
{
    char word[WORD_BYTES];
    uint64_t number;
    s->fewer_faults = true;
    s->faults_kept = 0;
    if (strcmp(list, "none") == 0)
        return 0;
    while (next_word(&list, word)) {
        if (opt_parse_uint(word, &number) != 0 || number >= SIM_FAULTS_MAX)
            return err_set(err, ERR_USAGE, "--faults: '%s' is not a valid fault number", word);
        s->faults_kept |= (uint64_t)1 << number;
    }
    return 0;
}

static int no_such_trait(const char *word, struct err *err)
{
    char all[SIM_TEXT_BYTES];
    size_t len = 0;
    for (int i = 0; i < SIM_TRAITS && len < sizeof(all); i++)
        len += (size_t)snprintf(all + len, sizeof(all) - len, "%s%s", i ? ", " : "",
                                sim_trait_word((enum sim_trait)i));
    return err_set(err, ERR_USAGE, "--without: '%s' is unknown; choose from %s", word, all);
}

static int read_without(struct sim_setup *s, const char *list, struct err *err)
{
    char word[WORD_BYTES];
    s->without = 0;
    while (next_word(&list, word)) {
        uint32_t i = 0;
        while (i < SIM_TRAITS && strcmp(word, sim_trait_word((enum sim_trait)i)) != 0)
            i++;
        if (i == SIM_TRAITS)
            return no_such_trait(word, err);
        s->without |= (uint64_t)1 << i;
    }
    return 0;
}

/* The numeric options, in the order in which they are printed. A value of 0 means "not given". */
static const struct number {
    const char *option;
    size_t offset;
    uint64_t max;
    bool is_time; /* printed in ms, stored in µs */
} numbers[] = {
    {"--seed", offsetof(struct sim_setup, seed), UINT64_MAX, false},
    {"--nodes", offsetof(struct sim_setup, voters), SIM_VOTERS_MAX, false},
    {"--clients", offsetof(struct sim_setup, clients), SIM_CLIENTS_MAX, false},
    {"--requests", offsetof(struct sim_setup, requests), UINT32_MAX, false},
    {"--from", offsetof(struct sim_setup, from_us), UINT32_MAX, true},
    {"--until", offsetof(struct sim_setup, until_us), UINT32_MAX, true},
};
enum { NUMBERS = sizeof(numbers) / sizeof(numbers[0]) };

static int read_number(struct sim_setup *s, const struct number *n, const char *text,
                       struct err *err)
{
    uint64_t value;
    int code = n->is_time ? opt_parse_duration(text, &value) : opt_parse_uint(text, &value);
    if (code != 0 || value == 0 || value > n->max)
        return err_set(err, ERR_USAGE, "%s: '%.32s' is not a %s to %" PRIu64 "%s", n->option, text,
                       n->is_time ? "duration from 1ms" : "number from 1", n->max,
                       n->is_time ? "ms" : "");
    value *= n->is_time ? 1000 : 1;
    memcpy((char *)s + n->offset, &value, sizeof(value));
    return 0;
}

int sim_setup_read(struct sim_setup *s, const char *option, const char *text, struct err *err)
{
    if (strcmp(option, "--faults") == 0)
        return read_faults(s, text, err);
    if (strcmp(option, "--without") == 0)
        return read_without(s, text, err);
    for (const struct number *n = numbers; n < numbers + NUMBERS; n++)
        if (strcmp(option, n->option) == 0)
            return read_number(s, n, text, err);
    return err_set(err, ERR_USAGE, "'%.32s' is not an option of a simulated run", option);
}

void sim_setup_write(const struct sim_setup *s, struct buf *out)
{
    for (const struct number *n = numbers; n < numbers + NUMBERS; n++) {
        uint64_t value;
        memcpy(&value, (const char *)s + n->offset, sizeof(value));
        if (value > 0)
            buf_printf(out, " %s %" PRIu64 "%s", n->option, n->is_time ? value / 1000 : value,
                       n->is_time ? "ms" : "");
    }
    if (s->fewer_faults && s->faults_kept == 0)
        buf_append_str(out, " --faults none");
    for (uint64_t left = s->faults_kept; left != 0; left &= left - 1)
        buf_printf(out, "%s%d", left == s->faults_kept ? " --faults " : ",", __builtin_ctzll(left));
    for (uint64_t left = s->without; left != 0; left &= left - 1)
        buf_printf(out, "%s%s", left == s->without ? " --without " : ",",
                   sim_trait_word((enum sim_trait)__builtin_ctzll(left)));
}
