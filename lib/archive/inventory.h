/* What an archive holds according to its listing: its lines, and the recovery windows that can be restored from each. */
#ifndef RAFTKV_ARCHIVE_INVENTORY_H
#define RAFTKV_ARCHIVE_INVENTORY_H

#include "lib/archive/archive.h"

enum { INVENTORY_OBJECTS_MAX = 10000000, LINE_NAME_BYTES = HEX128_BYTES + DECIMAL_BYTES };

/* Consecutive objects of the inventory, in the order of object_compare. */
struct object_list {
    struct object *at;
    size_t count;
};

/* A base, and the log that follows it without a break. */
struct recovery_window {
    struct object_list bases; /* the first one is usable, and begins the recovery window */
    struct object_list logs;
    raft_index last;
    kv_version last_version;    /* the last one that the names show */
    raft_index versioned;       /* the index of that version */
    uint64_t from_ms, until_ms; /* the first and the last time that can be restored */
};

struct line {
    struct digest cluster;
    uint64_t number;
    char name[LINE_NAME_BYTES]; /* CLUSTER/NUMBER */
    struct object_list bases, parts, logs, terms, borders, faults, ends, forks;
    bool forked;                     /* its cluster has a later branch */
    struct recovery_window *windows; /* along the log */
    size_t window_count;
    raft_index last;    /* of all its bases and log objects, usable or not */
    uint64_t latest_ms; /* likewise */
    size_t unusable;    /* the number of such objects when the recovery windows were found */
    struct err damage;  /* the first that is known; its code is 0 if there is none */
};

struct inventory {
    struct object_list objects;
    size_t capacity;
    struct line *lines; /* by cluster and number */
    size_t line_count;  /* a line that has only records is left out */
    /* As in struct archive_options. */
    bool accepts_disproved, skips_expired;
    struct object border; /* the highest one so far of the line that is being listed */
    size_t expired;
};

/* Lists the whole archive, or only `cluster` unless that is NULL. `v` must be of zeros, or hold an earlier listing,
 * which this releases. Call inventory_release also after an error. */
int inventory_read(struct inventory *v, struct archive *a, const struct digest *cluster,
                   struct err *err);
void inventory_release(struct inventory *v);
/* The two steps of inventory_read. */
int inventory_add(void *inventory, const char *name, uint64_t bytes, struct err *err);
void inventory_finish(struct inventory *v);

/* Keeps only the lines that a list of CLUSTER[/NUMBER] names, in which a cluster's id may be abbreviated. NULL keeps
 * all. Returns ERR_NOT_FOUND if the archive is empty, or an item names no line. */
int inventory_select(struct inventory *v, const struct archive *a, const char *names,
                     struct err *err);

/* Returns the last line in time if it has no base, and otherwise NULL. */
const struct line *inventory_unrestorable_end(const struct inventory *v);

struct line *inventory_line(const struct inventory *v, struct digest cluster, uint64_t number);
/* Returns the last line of the branch to which that number belongs, or NULL. */
struct line *inventory_branch_end(const struct inventory *v, struct digest cluster,
                                  uint64_t number);
bool object_is_in_branch(const struct object *o, struct digest cluster, uint64_t number);

/* Makes the log between this base and the one before it unusable. */
void line_disprove(struct line *l, const struct object *base);
/* If further objects have become unusable, records `why`, finds the recovery windows again, and returns true. */
bool line_drop_unusable(struct line *l, const struct err *why);
bool lines_share_branch(const struct line *a, const struct line *b);
struct object *line_last_base(const struct line *l); /* usable or not; NULL if it has none */
/* Returns the object that a fault names, or NULL. */
struct object *line_find_faulty(const struct line *l, const struct object *fault);
struct object *line_find_part(const struct line *l, const struct object *base, uint64_t number);
/* Returns the recovery window's last usable base that exceeds neither limit, or NULL. */
struct object *window_base(const struct recovery_window *w, raft_index index, kv_version version);

#endif
