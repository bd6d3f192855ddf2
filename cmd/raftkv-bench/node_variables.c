/* The variables that configure local nodes; see node_variables.h. */
#include "cmd/raftkv-bench/node_variables.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/check/run/fleet.h"

enum { OPTION_BYTES = 64 };

static const char lead[] = "RAFTKV_";

static bool sets_option(const char *program, const char *variable)
{
    /* Options with these words are left out, because the nodes do not get the TLS files, and a
     * result must never contain a secret. */
    static const char *const withheld[] = {"tls", "token", "password"};
    char option[OPTION_BYTES] = "--";
    const size_t len = strcspn(variable, "=");
    if (strncmp(variable, lead, strlen(lead)) != 0 || len >= sizeof(option) ||
        strlen(variable + len) <= 1)
        return false;
    char *to = option + strlen(option);
    for (size_t i = strlen(lead); i < len; i++)
        *to++ = (char)(variable[i] == '_' ? '-' : tolower((unsigned char)variable[i]));
    *to = ' '; /* so that it does not match the beginning of a longer option */
    for (size_t i = 0; i < sizeof(withheld) / sizeof(withheld[0]); i++)
        if (strstr(option, withheld[i]))
            return false;
    return program_has_option(program, option);
}

static int order_variables(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

char *node_variables(const char *program)
{
    size_t count = 0, bytes = 1;
    for (; environ[count]; count++)
        bytes += strlen(environ[count]) + 1;
    char **sorted = mem_dup(environ, (count + 1) * sizeof(*sorted));
    char *text = mem_zalloc(bytes), *end = text;
    qsort(sorted, count, sizeof(*sorted), order_variables);
    for (size_t i = 0; i < count; i++)
        if (sets_option(program, sorted[i]))
            end = stpcpy(stpcpy(end, end > text ? " " : ""), sorted[i]);
    mem_free(sorted);
    return text;
}
