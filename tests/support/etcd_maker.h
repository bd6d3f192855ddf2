/* Makes logs and data directories of etcd, with a model of their keys, and converts them. */
#ifndef RAFTKV_TESTS_SUPPORT_ETCD_MAKER_H
#define RAFTKV_TESTS_SUPPORT_ETCD_MAKER_H

#include "lib/etcd_files/wal_write.h"
#include "tests/support/kv_maker.h"

enum {
    MAKER_ENTRIES = 512,
    MAKER_KEYS = 40,
    MAKER_LEASES = 4,     /* their ids begin at 1 */
    MAKER_SNAPSHOT = 3,   /* the index before the first entry */
    MAKER_MEMBER = 0xab1, /* its only member */
};

/* One change of a key. Its value is a function of its revision and key. */
struct maker_row {
    unsigned key;
    int64_t revision, sub, created, writes, lease; /* `writes` is 0 in a delete */
};

struct maker_state {
    size_t rows;
    int64_t revision, compacted;
    bool leases[MAKER_LEASES + 1];
};

struct etcd_maker {
    size_t count;
    struct wal_write_entry entries[MAKER_ENTRIES];
    struct buf data[MAKER_ENTRIES];
    struct maker_state states[MAKER_ENTRIES + 1]; /* after that many entries */
    struct maker_row rows[MAKER_ENTRIES * MAKER_KEYS];
    bool with_users; /* each database has the user "app" with the role "readers" */
};

struct etcd_maker *etcd_maker_new(void);
void etcd_maker_free(struct etcd_maker *m);

/* Appends an entry that the model takes for a no-op, and returns the buffer for its data. */
struct buf *etcd_maker_entry(struct etcd_maker *m);
void etcd_maker_random(struct etcd_maker *m,
                       struct prng *p); /* appends a request that it follows */

struct maker_text {
    char bytes[6000];
    size_t len;
};
struct slice etcd_maker_key(unsigned key, struct maker_text *space);
struct slice etcd_maker_value(const struct maker_row *row, struct maker_text *space);
/* Returns the key's row as of a revision, or NULL if it did not exist then. */
const struct maker_row *etcd_maker_row(const struct etcd_maker *m, unsigned key, int64_t revision);

/* Writes a directory whose database has the first `flushed` entries. With `tidy`, its compaction has finished. */
void etcd_maker_write(struct etcd_maker *m, const char *path, size_t flushed, bool tidy);
void etcd_maker_save(const char *directory, const char *name, struct slice bytes);
void etcd_maker_load(const char *directory, const char *name, struct buf *out);
void etcd_maker_remove(const char *path); /* with all that it contains */

void etcd_maker_standby(struct kv_rig *rig); /* initialises an empty one in format 4 */
/* Imports the image's next page, which must fit. Returns false if none was left. */
bool etcd_maker_feed(struct kv_rig *rig, struct etcd_image *image, struct buf *page);
/* Opens a directory, and builds its image there. If that works and `rig` is not NULL, it imports all pages. */
int etcd_maker_convert(const char *path, struct kv_rig *rig, struct etcd_image_facts *facts,
                       struct err *err);

#endif
