#include "lib/base/usage.h"

#include <dirent.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* Fields of /proc/self/stat, as proc(5) numbers them. */
enum { STAT_NAME = 2, STAT_THREADS = 20, STAT_STARTED = 22, STAT_VIRTUAL = 23, STAT_RESIDENT = 24 };

static double stat_field(const char *line, int number)
{
    const char *at = strrchr(line, ')'); /* the process name may contain spaces */
    for (int i = STAT_NAME; at && i < number; i++)
        at = strchr(at + 1, ' ');
    return at ? strtod(at, nullptr) : NAN;
}

static double seconds_of(clockid_t clock)
{
    struct timespec t;
    return clock_gettime(clock, &t) == 0 ? (double)t.tv_sec + (double)t.tv_nsec / 1e9 : NAN;
}

static double descriptors(void)
{
    struct stat s;
    if (stat("/proc/self/fd", &s) == 0 && s.st_size > 0) /* from Linux 6.2 on */
        return (double)s.st_size;
    DIR *dir = opendir("/proc/self/fd");
    int count = -3; /* do not count ".", ".." and the descriptor of `dir` */
    if (!dir)
        return NAN;
    while (readdir(dir))
        count++;
    closedir(dir);
    return count;
}

struct usage usage_now(void)
{
    static double boot_seconds;
    char line[1024] = "";
    FILE *file = fopen("/proc/self/stat", "re");
    if (file) {
        line[fread(line, 1, sizeof(line) - 1, file)] = '\0';
        fclose(file);
    }
    if (boot_seconds == 0)
        boot_seconds = seconds_of(CLOCK_REALTIME) - seconds_of(CLOCK_BOOTTIME);
    return (struct usage){
        .cpu_seconds = seconds_of(CLOCK_PROCESS_CPUTIME_ID),
        .resident_bytes = stat_field(line, STAT_RESIDENT) * (double)sysconf(_SC_PAGESIZE),
        .virtual_bytes = stat_field(line, STAT_VIRTUAL),
        .threads = stat_field(line, STAT_THREADS),
        .descriptors = descriptors(),
        .descriptors_max = (double)sysconf(_SC_OPEN_MAX),
        .started_seconds =
            boot_seconds + stat_field(line, STAT_STARTED) / (double)sysconf(_SC_CLK_TCK),
    };
}
