/*
 * Damages the files in a node's data directory, and tells whether its state file is sound. Only regular files directly
 * in that directory are touched, and no link is followed.
 */
#ifndef RAFTKV_RUN_DAMAGE_H
#define RAFTKV_RUN_DAMAGE_H

#include <limits.h>

#include "lib/base/err.h"
#include "lib/base/prng.h"

enum { DAMAGE_NAME_BYTES = NAME_MAX + 1, DAMAGE_TEXT_BYTES = 64 };

enum damage_kind { DAMAGE_BIT, DAMAGE_SECTOR, DAMAGE_TRUNCATED, DAMAGE_DELETED };

/* These name the latest state file, and a random file of the log. They return false if there is none with any bytes. */
bool damage_state_file(const char *dir, char name[DAMAGE_NAME_BYTES]);
bool damage_log_file(const char *dir, struct prng *p, char name[DAMAGE_NAME_BYTES]);

/* Damages the file at a random place, and describes that in `text`. The file may be in use. */
int damage_file(const char *dir, const char *name, enum damage_kind kind, struct prng *p,
                char text[DAMAGE_TEXT_BYTES], struct err *err);
/* Adds a key that no client has written or will read. The state stays valid in itself, so only a comparison with other
 * members reveals it. The file must not be in use. */
int damage_diverge(const char *dir, const char *name, struct err *err);

/* Returns true if the state file has all its pages, with the right checksums. A checkpoint that is in progress may make
 * the result false. */
bool damage_state_is_sound(const char *dir, const char *name);

#endif
