/*
 * Estimates the size of kv.db after a conversion, from the pages that each of its tables takes. The sizes of rows alone say
 * little: a row of 1,010 bytes takes more than a page, and a value of 2,100 bytes has a page to itself. The estimate errs
 * upwards, because it ignores the prefixes that events share. See https://www.sqlite.org/fileformat2.html.
 */
#ifndef RAFTKV_ETCD_FILES_IMAGE_SIZE_H
#define RAFTKV_ETCD_FILES_IMAGE_SIZE_H

#include "lib/etcd_files/scratch.h"

/* A zeroed struct stands for a database without rows. */
struct image_size {
    uint64_t page_bytes;
    uint64_t key_bytes;                /* what the row of the current key has been counted with */
    uint64_t large_room, history_room; /* left in the last page of these tables */
    uint64_t data_bytes;               /* what the quota counts; this is exact */
    uint64_t history_bytes;            /* as in struct state_header */
};

/* Call this before the versions of each key, which must follow in their order. */
void image_size_next_key(struct image_size *s);
void image_size_add_row(struct image_size *s, const struct scratch_row *row); /* one of the copy */
/* `former` is the version before the event. Its `writes` is 0 if the key did not exist. */
void image_size_add_event(struct image_size *s, const struct scratch_row *row,
                          const struct scratch_row *former);
/* Adds leases, users or roles, each of which has a few short rows. */
void image_size_add_records(struct image_size *s, uint64_t count);

/* Returns the disk space with which the conversion ends and the whole history stays, without the scratch file. */
uint64_t image_size_needed(const struct image_size *s);

#endif
