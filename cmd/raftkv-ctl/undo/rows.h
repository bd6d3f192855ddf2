/* The keys of a range at one point, read in order and a page at a time, and the differences between two such points. */
#ifndef RAFTKV_CMD_CTL_ROWS_H
#define RAFTKV_CMD_CTL_ROWS_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/kv/state.h"

struct kv_view;
struct shard_map;

/* The keys that a command concerns: one key, or all with a prefix. */
struct selection {
    struct slice name;
    bool is_key;
};
/* Takes the operand KEY or the option --prefix. Returns an exit status, which is EXIT_DONE if exactly one is given. */
int selection_from(const struct ctl *c, const char *key, const char *prefix, struct selection *out);

/* Set the first fields, and leave the others 0. */
struct rows {
    struct ctl *c;
    struct selection keys;
    uint64_t at;          /* as in struct client_scan */
    struct kv_view *view; /* if not NULL, the rows come from this backup; see rows_open_backup */

    const struct shard_map *map; /* of a shard's backup, which knows only the keys that it owns */
    uint64_t version;            /* of the last page */
    struct digest cluster;       /* of a backup */
    bool begun, more;
    char *cursor;
    uint8_t end[LIMIT_KEY_BYTES]; /* of a single key */
    struct buf page, after;
    struct slice rest; /* of the page */
    struct row row;
};
int rows_open_backup(struct rows *r, const char *path, struct err *err);
/* Call it after reading all rows. Says so if the backup is another store's, and fails if it had no row. */
int rows_judge_backup(const struct rows *r, bool *foreign, struct err *err);
void rows_release(struct rows *r);
/* Sets `*row` to the next row, which is valid until the next call, or to NULL at the end. */
int rows_next(struct rows *r, const struct row **row, struct err *err);

/* Visits each key of either side, with NULL for the side that lacks it. Stops at the first result that is not 0. */
typedef int rows_visitor(void *argument, const struct row *from, const struct row *to,
                         struct err *err);
int rows_merge(struct rows *from, struct rows *to, rows_visitor *visit, void *argument,
               struct err *err);

#endif
