/* The resource usage of this process, as Linux reports it. */
#ifndef RAFTKV_BASE_USAGE_H
#define RAFTKV_BASE_USAGE_H

struct usage { /* a field is NAN if it is unknown, e.g. without /proc or a free descriptor */
    double cpu_seconds, resident_bytes, virtual_bytes, threads, descriptors, descriptors_max;
    double started_seconds; /* since 1970; constant, even if the clock is set later */
};

struct usage usage_now(void); /* not thread-safe */

#endif
