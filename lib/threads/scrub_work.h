/* A step of a scrub, which the flusher does for kv.db and the disk thread for the log. */
#ifndef RAFTKV_THREADS_SCRUB_WORK_H
#define RAFTKV_THREADS_SCRUB_WORK_H

#include "lib/store/log/log_store.h"
#include "lib/threads/work.h"

struct scrub_work {
    struct work work;
    struct scrub_step step;
    int code; /* see struct scrub_step */
    struct err err;
    struct log_damage damage; /* after ERR_CORRUPT in the log */
};

#endif
