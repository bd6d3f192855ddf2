/* What the thread of a feed keeps to itself. */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_FEED_INTERNAL_H
#define RAFTKV_ARCHIVE_ARCHIVER_FEED_INTERNAL_H

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/archive/log_object.h"

/* The result for every reason that a line cannot be continued. */
enum { LINE_ENDS = ERR_COMPACTED };

/* A listing that only checks the stored objects, and that the uploads can do without. */
struct check {
    const struct inventory *inventory; /* NULL between checks */
    size_t objects;                    /* as many as it had at `progress_us` */
    uint64_t progress_us;
};

struct copier {
    struct feed *feed;
    struct archiver *archiver;
    struct archive archive;
    struct client *client;
    struct client_reply reply;
    struct failure failure;
    uint64_t line;
    struct log_position archived; /* its index is 0 until the archive has been listed */
    uint64_t idle_until_us;       /* no empty object is needed before this time */
    uint64_t listing_due_us;
    uint64_t bases_stored; /* the feed's count when the last listing began */
    struct check check;
    uint64_t shard_revision;
    bool is_last_round;
    bool base_unlisted; /* the archive may have a base that no listing has shown yet */
    bool log_differs;   /* that is why the last line cannot be continued */
    bool is_first_line; /* the archive had no object of the cluster when this line was begun */
};

/* ---- feed.c ---- */

/* Returns whether a stop has waited long enough for the last entries. */
bool feed_is_overdue(void *archiver);
/* Reads the entries after a position, or only finds the end of the log if that is of zeros. */
int feed_read_page(struct copier *c, struct log_position after, struct log_page *page,
                   struct err *err);

/* ---- feed_line.c ---- */

/* Continues the last line of the inventory, or begins another. */
int feed_find_line(struct copier *c, struct inventory *v, struct err *err);

/* ---- feed_listing.c ---- */

/* Lists the cluster's objects, and schedules the next listing. */
int feed_read_inventory(struct copier *c, struct inventory *v, struct err *err);
/* The same, to find objects that somebody has deleted. A listing that fails casts no doubt on the stored writes, and must
 * not hold up the next ones, so this only logs the failure and returns false. */
bool feed_check_inventory(struct copier *c, struct inventory *v);
/* With the mutex: returns whether this process has stored a base that the last listing may lack. */
bool feed_listing_is_stale(const struct copier *c);
/* At a stop: fails if a listing shows that the last stored write cannot be restored. */
int feed_confirm_end(struct copier *c, struct err *err);

#endif
