/*
 * The header of each B-tree page counts its fragments, which are the gaps of up to three bytes between its cells. That count
 * follows from the rest of the page, so damage to it loses nothing, although SQLite reports the file as malformed.
 */
#ifndef RAFTKV_STORE_PAGE_FRAGMENTS_H
#define RAFTKV_STORE_PAGE_FRAGMENTS_H

#include "lib/store/sqlite/sqlite_util.h"

/* Corrects each wrong count in the database's file, and sets `*pages` to their number. A page in which a cell could lie
 * unlisted stays as it is. The connection must be idle and the only one, and its pages must have no reserved bytes. */
int page_fragments_correct(sqlite3 *db, unsigned *pages, struct err *err);

#endif
