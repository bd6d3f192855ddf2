/* What this process takes of the machine, as Linux tells it. */
#ifndef RAFTKV_BASE_USAGE_H
#define RAFTKV_BASE_USAGE_H

struct usage { /* NAN: not known, as without /proc or without a free descriptor */
    double cpu_seconds, resident_bytes, virtual_bytes, threads, descriptors, descriptors_max;
    double started_seconds; /* since 1970; the same at each call, also if the clock is set */
};

struct usage usage_now(void); /* from one thread */

#endif
