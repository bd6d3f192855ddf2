/*
 * Fills the empty tables of a new state file with rows that are already in order, without SQLite.
 * An INSERT searches the tree and rebalances its pages for each row; this packs each page once and
 * writes the file sequentially. The format is described in https://www.sqlite.org/fileformat2.html,
 * sections 1.6, 1.8 and 2.
 *
 * The writer checks neither the order nor the types of the rows. The caller verifies the finished file.
 */
#ifndef RAFTKV_STORE_TREE_WRITER_H
#define RAFTKV_STORE_TREE_WRITER_H

#include "lib/base/buf.h"
#include "lib/store/store_internal.h"

enum { TREE_COLUMNS_MAX = 12 };

struct tree_column {
    enum { COLUMN_NULL, COLUMN_INTEGER, COLUMN_BLOB, COLUMN_TEXT } type;
    uint64_t number; /* in two's complement */
    struct slice bytes;
};

struct tree_writer;
/* Returns a writer for a file that has `pages` pages. SQLite must have made the file with page
 * checksums and a pointer map, and closed it. */
struct tree_writer *tree_writer_new(struct plain_file *file, uint32_t pages);
/* Begins the table that has this root page. */
void tree_writer_begin(struct tree_writer *w, uint32_t root, bool has_rowids);
/* Appends a row. The primary key comes first; in a table with rowids it is one integer. Returns the
 * writer's first error so far, after which it writes nothing more. */
int tree_writer_add(struct tree_writer *w, const struct tree_column *columns, size_t count,
                    struct err *err);
void tree_writer_end(struct tree_writer *w);
/* Completes the file unless `code` is an error, and frees the writer. The file is not synced. */
int tree_writer_finish(struct tree_writer *w, int code, struct err *err);

#endif
