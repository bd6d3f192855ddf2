/*
 * The settings of an archive are its id and its retention. They are the name of a record, and a change is a further record with a
 * higher number.
 */
#ifndef RAFTKV_ARCHIVE_SETTINGS_H
#define RAFTKV_ARCHIVE_SETTINGS_H

#include "lib/archive/retention.h"

enum { SETTINGS_RIVALS_MAX = 4, RETENTION_TEXT_BYTES = 96 };

struct archive_settings {
    uint64_t number; /* 0 if none are stored */
    uint64_t id;     /* by which the nodes know the archive */
    struct retention retention;
    uint32_t key;
    /* The record is not shown to be authentic, so it may only lengthen the retention. */
    bool damaged;
    /* The ids that other archivers have drawn, which made their first start at the same moment. */
    uint64_t rivals[SETTINGS_RIVALS_MAX];
    size_t rival_count;
};

/* Takes the settings from the names of an inventory of the whole archive. */
struct archive_settings settings_listed(const struct inventory *v);
/* Lists and authenticates them. A missing key is ERR_UNAUTHENTICATED. */
int settings_read(struct archive *a, struct archive_settings *out, struct err *err);
/* Stores them under the next number, deletes the former ones if it can, and reads what then counts. */
int settings_write(struct archive *a, struct archive_settings *s, struct err *err);

/* Returns the retention after a start with these options. `v` is needed only if no intact settings are stored. */
struct retention settings_retention(const struct archive_settings *s, struct retention given,
                                    const struct inventory *v);
/* Says in a sentence what that retention would delete now. */
void settings_describe_expiry(const struct inventory *v, struct retention r, struct err *out);
const char *retention_text(struct retention r, char out[RETENTION_TEXT_BYTES]); /* as options */

/* An id shows the location at which it was drawn, so that a copy of an archive gets its own. */
uint64_t settings_draw_id(const char *location);
bool settings_id_suits(uint64_t id, const char *location);
/* Returns the id that 0.4.0 has derived from the location. */
uint64_t settings_former_id(const char *location);

#endif
