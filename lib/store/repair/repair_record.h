/*
 * The repair record, raftkv.repairs: what a node has found wrong with its files, and how often it has repaired them.
 * It exists only on a node that has needed a repair, and is replaced atomically.
 *
 *     need | member id | generation | due | two unused numbers | repairs | day began | day's repairs   (8 bytes each)
 *     two differing members (8 bytes each) | cause (512 bytes) | URLs (4,096 bytes) | XXH3 of all that (8 bytes)   (little-endian)
 *
 * Texts are padded with zeros. A file of another size, or with a wrong checksum, counts as absent.
 */
#ifndef RAFTKV_STORE_REPAIR_RECORD_H
#define RAFTKV_STORE_REPAIR_RECORD_H

#include "lib/store/log/log_store.h"

#define REPAIR_RECORD_NAME "raftkv.repairs"
#define REPLACEMENTS_NAME  "raftkv.replaced" /* see member/heal/replaced.c */
#define LOG_TERMS_NAME     "raft.terms"      /* see member/heal/conflict.c */

enum { REPAIR_URLS_BYTES = 4096 };

enum repair_need {
    REPAIR_NOTHING,
    REPAIR_DAMAGED,   /* the state is damaged or missing */
    REPAIR_DIVERGED,  /* the state differs from that of a majority */
    REPAIR_MOVING,    /* the log is damaged, and all files are being moved aside */
    REPAIR_REPLACING, /* they have been moved, and the node is to replace its former member */
    REPAIR_CONFLICT, /* it has committed entries that its leader lacks; 0.4.0 ignores such a record */
    /* All files are being moved to a folder that is named after `member_id`, and the time in `generation`. */
    REPAIR_RETIRING,
    REPAIR_NEEDS
};

struct repair_record {
    enum repair_need need;
    raft_id member_id; /* these two identify the state that `need` is about */
    uint64_t generation;
    bool due;           /* the state has ended the last run, so the next one does not open it */
    uint64_t unused[2]; /* release 0.4.0 counts its attempts here */
    uint64_t repairs;   /* completed ones, since the directory was created */
    uint64_t day_began_ms, day_repairs; /* those within 24 hours of this time */
    char cause[ERR_TEXT_BYTES];         /* of `need`, or else of the last repair */
    char urls[REPAIR_URLS_BYTES];       /* of the other members, separated by commas */
    raft_id differing_members
        [2]; /* two other members whose states differed during this repair; or zeros */
};

/* `out` is all zeros if there is no record. Returns 0 or ERR_IO. */
int repair_record_read(struct data_dir *dir, struct repair_record *out, struct err *err);
/* The record is durable on return. The ballast file is deleted if its space is needed. */
int repair_record_write(struct data_dir *dir, const struct repair_record *r, struct err *err);

uint64_t repair_record_today(const struct repair_record *r, uint64_t wall_ms);
void repair_record_count(struct repair_record *r, uint64_t wall_ms); /* adds a repair */

#endif
