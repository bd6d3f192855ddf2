/*
 * Checks that the tables of a state file agree with each other and with table meta. Both the proof
 * of a file and its inspection use this. The checks keep only sums, so they need little memory.
 *
 * The caller adds all keys, runs the checks of kv_audit_tables in order if the file has
 * format 3, and then compares kv_audit_digest with the stored digest.
 */
#ifndef RAFTKV_STORE_KV_AUDIT_H
#define RAFTKV_STORE_KV_AUDIT_H

#include "lib/store/inspect.h"
#include "lib/store/state/kv_file_internal.h"

struct kv_audit {
    sqlite3 *db;
    const struct kv_head *head;
    const struct kv_eyes *eyes; /* may be NULL; receives the system rows and the events */
    uint64_t keys, system_rows, events;
    struct digest rows, system;
    struct digest values; /* kv_large_digest: its sum over the owners minus that over the table */
    bool values_counted;  /* the table's part of `values` is there already */
    struct digest starts, landmarks; /* the sums that the events call for */
    /* Rows or events could not be read, so the checks that need them all are skipped. */
    bool incomplete;
};

void kv_audit_row(struct kv_audit *a, const struct kv_stored *s);
/* Reads the value of a row from table large, if it is there.
 * Returns ERR_CORRUPT if the value is missing or does not have the row's hash. */
int kv_audit_value(struct kv_large_reader *large, const struct kv_stored *s, struct slice *value,
                   struct err *err);

/* Each checks one table, and returns ERR_CORRUPT for the first fault that it finds there. */
enum { KV_AUDIT_TABLES = 6 };
extern int (*const kv_audit_tables[KV_AUDIT_TABLES])(struct kv_audit *a, struct err *err);

struct digest kv_audit_digest(const struct kv_audit *a);

#endif
