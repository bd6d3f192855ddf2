/*
 * Judges from a listing whether a branch can restore what it promises.
 *
 * The promised period begins with a base, which a record called the retention border names, and ends with the last line. The retention moves
 * the border before it deletes anything, so whatever is missing after the border was lost. The border also counts the earlier days
 * of which a base is kept. No clock is needed.
 */
#ifndef RAFTKV_ARCHIVE_HEALTH_H
#define RAFTKV_ARCHIVE_HEALTH_H

#include "lib/archive/inventory.h"

#define DAY_MS UINT64_C(86400000)

/* A branch, which is named by its last line. That line need not have objects yet. */
struct branch {
    struct digest cluster;
    uint64_t line;
};

/* As inventory_read, but also marks the objects as unusable for which a fault is recorded. Unless `keys` is NULL, it does the same
 * with those whose key is missing. Whoever restores must not use this, because such an object may be readable again. */
int faults_read_inventory(struct inventory *v, struct archive *a, const struct digest *cluster,
                          const struct archive_keys *keys, struct err *err);
/* Records that an object cannot be read. `l` is its line, or NULL if the listing has none. */
int faults_record(struct archive *a, const struct line *l, const struct object *o, struct err *err);
/* Returns the object that one of the line's fault records calls unreadable, or NULL if it is gone or the record does not apply. */
struct object *faults_accused(const struct line *l, const struct object *fault);
/* Ends the effect of a fault record whose object has been read, even if the bucket forbids deletes. */
int faults_withdraw(struct archive *a, const struct object *fault, struct err *err);
/* Records that two clusters have written the line from that entry on, or from the result of line_first_late_entry. This counts as
 * a loss until an operator accepts it. */
int faults_record_fork(struct archive *a, const struct inventory *v, const struct line *l,
                       raft_index index, struct err *err);
void faults_mark(struct inventory *v,
                 const struct archive_keys *keys); /* the second step of faults_read_inventory */

/* Returns the branch's retention border, or `known` if that is later. Without either, as in an archive of 0.4.0, the border is where the log of
 * the last line begins, and has the id 0. Its index is 0 if there is no base either. */
struct object branch_border(const struct inventory *v, struct branch b, const struct object *known);
struct object border_at(const struct object *base);
/* Returns whether a base or a log object belongs to the promised period. */
bool object_is_retained(const struct object *o, const struct object *border);
/* Counts the days of the bases before the retention border: those that are usable, or else those that `kept` selects among the objects. */
uint64_t border_count_days(const struct inventory *v, const struct object *border,
                           const bool *kept);

/* Returns 0 if all is well, ERR_NOT_FOUND if there has been no base yet, ERR_COMPACTED for an archive gap, and otherwise an error as in
 * archive_read. */
int branch_judge(const struct inventory *v, struct branch b, const struct object *border,
                 struct err *err);
/* Returns branch_judge's result for the branch that ends with this line, or 0 for any other line. */
int line_judge(const struct inventory *v, const struct line *l, struct err *err);
/* Returns whether all damage that is known of the line lies before its branch's stored retention border. */
bool line_damage_is_past(const struct inventory *v, const struct line *l);
/* Returns the first entry that was uploaded after the retention border had passed it, or 0. The retention has deleted the objects with which it
 * could be compared. An object that spans the border counts only if it has the entry `fork`. */
raft_index line_first_late_entry(const struct inventory *v, const struct line *l, raft_index fork);
/* Returns whether the line should still grow: its archiver has not left it, and no other one has begun since its end. */
bool line_is_current(const struct inventory *v, const struct line *l);
/* Returns whether the retention border has passed the line's fork, so that the line promises nothing. */
bool border_follows_fork(const struct object *border, const struct line *l);
/* Finds the earliest retention border with which the branch is healthy. Returns false if its last state cannot be restored, although it
 * could get another base. */
bool branch_next_border(const struct inventory *v, struct branch b, struct object *border);

#endif
