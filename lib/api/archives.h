/* The archives that a member knows; see GET /archives in raftkv-http(7). */
#ifndef RAFTKV_API_ARCHIVES_H
#define RAFTKV_API_ARCHIVES_H

#include <stddef.h>
#include <stdint.h>

struct api_archive {
    uint64_t id;
    uint64_t age_ms;
    uint64_t silent_ms; /* since its last report */
    uint64_t trouble;   /* enum archive_trouble, or a value of a later release */
};

struct api_archives {
    const struct api_archive *list;
    size_t count;
};

#endif
