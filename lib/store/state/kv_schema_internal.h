/* The definitions of the tables of a state file, from which the schema of each format is composed. */
#ifndef RAFTKV_STORE_KV_SCHEMA_INTERNAL_H
#define RAFTKV_STORE_KV_SCHEMA_INTERNAL_H

#include "lib/store/sqlite/sqlite_util.h"

enum { KV_APPLICATION_ID = 0x524b564b }; /* "RKVK" */

/* The table kv. In format 2 `value` is the last column, so that reading the others does not touch
 * its overflow pages. That stays true for such a row in format 3, since its record lacks the added
 * columns. */
#define KV_SQL_TABLE(guard, more)                                                                  \
    "CREATE TABLE kv(key BLOB PRIMARY KEY NOT NULL" guard ", version INTEGER NOT NULL, "           \
    "timestamp INTEGER NOT NULL, value BLOB NOT NULL" more ") WITHOUT ROWID;\n"
/* A collation that keeps other programs from opening a table. SQLite refuses to open a table whose
 * collation it does not know, and never applies one to a BLOB. */
#define GUARD " COLLATE " SQ_PRIVATE_COLLATION
#define SESSIONS_TABLE                                                                             \
    "CREATE TABLE sessions(client TEXT PRIMARY KEY NOT NULL, seq INTEGER NOT NULL, "               \
    "fingerprint INTEGER NOT NULL, status INTEGER NOT NULL, existed INTEGER NOT NULL, "            \
    "batch_existed BLOB NOT NULL, version INTEGER NOT NULL, timestamp INTEGER NOT NULL, "          \
    "used_ms INTEGER NOT NULL, used_index INTEGER NOT NULL, crc INTEGER NOT NULL) "                \
    "WITHOUT ROWID;\n"

#define ADDED_COLUMNS(each)                                                                        \
    each("created INTEGER NOT NULL DEFAULT 0") each("writes INTEGER NOT NULL DEFAULT 0")           \
        each("lease INTEGER NOT NULL DEFAULT 0") each("value_id INTEGER NOT NULL DEFAULT 0")       \
            each("value_hash BLOB NOT NULL DEFAULT x''")
#define AS_LISTED(column) ", " column
#define AS_ADDED(column)  "ALTER TABLE kv ADD COLUMN " column ";\n"

#define HISTORY_TABLES                                                                             \
    "CREATE TABLE history(id INTEGER PRIMARY KEY, events BLOB NOT NULL);\n"                        \
    "CREATE TABLE history_starts(version INTEGER NOT NULL, key BLOB NOT NULL, "                    \
    "block INTEGER NOT NULL, PRIMARY KEY(version, key)) WITHOUT ROWID;\n"
#define LANDMARKS_TABLE                                                                            \
    "CREATE TABLE landmarks(key BLOB NOT NULL, version INTEGER NOT NULL, "                         \
    "PRIMARY KEY(key, version)) WITHOUT ROWID;\n"
#define LARGE_TABLE(more)                                                                          \
    "CREATE TABLE large(id INTEGER PRIMARY KEY, value BLOB NOT NULL" more ");\n"
#define FRAME_COLUMN "frame BLOB"
#define SYSTEM_TABLE                                                                               \
    "CREATE TABLE system(key BLOB PRIMARY KEY NOT NULL, version INTEGER NOT NULL, "                \
    "value BLOB NOT NULL) WITHOUT ROWID;\n"

#define BLOCK_TABLES                                                                               \
    "CREATE TABLE block_starts(tab INTEGER NOT NULL, key BLOB NOT NULL, "                          \
    "block INTEGER NOT NULL, PRIMARY KEY(tab, key)) WITHOUT ROWID;\n"                              \
    "CREATE TABLE blocks(id INTEGER PRIMARY KEY, rows BLOB NOT NULL);\n"

#define UPGRADED_TABLES(guard, more_in_large)                                                      \
    HISTORY_TABLES KV_SQL_TABLE(guard, ADDED_COLUMNS(AS_LISTED))                                   \
        LANDMARKS_TABLE LARGE_TABLE(more_in_large) SQ_META_SCHEMA                                  \
        ";\n" SESSIONS_TABLE SYSTEM_TABLE
#define KV_BLOCKS_SCHEMA(guard) BLOCK_TABLES UPGRADED_TABLES(guard, AS_LISTED(FRAME_COLUMN))

extern const struct sq_format kv_format_6;

#endif
