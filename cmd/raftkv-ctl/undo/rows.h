/* The keys of a range at one point, read in order and a page at a time, and the differences between two such points. */
#ifndef RAFTKV_CMD_CTL_ROWS_H
#define RAFTKV_CMD_CTL_ROWS_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/pages.h"
#include "lib/kv/state.h"

struct backup_rows;

enum { EXIT_DIFFERENT = 1 }; /* of a command that compares, as in diff(1) */

/* The keys that a command concerns: one key, or all with a prefix. */
struct selection {
    struct slice name;
    bool is_key;
    struct slice start, end; /* they narrow a prefix, unless their data is NULL */
};
/* Takes the operand KEY, or the option --prefix or --all. Returns an exit status, which is EXIT_DONE if exactly one is
 * given. */
int selection_from(const struct ctl *c, const char *key, const char *prefix, bool all,
                   struct selection *out);
struct client_range selection_range(const struct selection *keys, uint8_t space[LIMIT_KEY_BYTES]);
/* Finds the version that a read of the keys at `at` shows. `any` may be NULL. */
int selection_version_at(struct ctl *c, const struct selection *keys, uint64_t at,
                         uint64_t *version, bool *any, struct err *err);
/* Returns whether selection_version_at has failed only because the history does not have its moment. */
static inline bool selection_lacks_moment(int code)
{
    return code == ERR_COMPACTED || code == ERR_BAD_REQUEST;
}
/* Describes a selection that has no key, neither now nor at `at`. Returns ERR_USAGE if it names a key where a prefix was
 * probably meant, and otherwise ERR_NOT_FOUND, or the error of an outage. */
int selection_is_empty(struct ctl *c, const struct selection *keys, uint64_t at, struct err *err);

/* A reader of the selected rows. Set the first fields, and leave the others 0. */
struct rows {
    struct ctl *c;
    struct selection keys;
    uint64_t at;                /* as in struct client_scan */
    struct backup_rows *backup; /* if not NULL, the rows come from it, and rows_release closes it */
    struct row *const *list;    /* if not NULL, the rows are these, which are in order */
    size_t list_count;
    bool keys_only;

    uint64_t version; /* of the last page */
    uint64_t count;   /* of the rows so far */
    bool begun, more;
    struct client_pages pages; /* its scan may have `no_snapshot` */
    struct buf page;
    struct slice rest; /* of the page */
    struct row row;
};
void rows_release(struct rows *r);
/* Sets `*row` to the next row, which is valid until the next call, or to NULL at the end. */
int rows_next(struct rows *r, const struct row **row, struct err *err);

/* Visits each key of either side, with NULL for the side that lacks it. Stops at the first result that is not 0. */
typedef int rows_visitor(void *argument, const struct row *from, const struct row *to,
                         struct err *err);
int rows_merge(struct rows *from, struct rows *to, rows_visitor *visit, void *argument,
               struct err *err);

#endif
