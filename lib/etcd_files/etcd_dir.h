/*
 * Reads the data directory of etcd 3.4 to 3.7, and turns its contents into the pages of a mirror.
 *
 * A directory (struct etcd_dir) gives the identity and the end of the Raft log. An image (struct
 * etcd_image) is the state that results from applying that log up to one entry. Nothing here changes a
 * file of etcd. The functions block, and an object must be used by one thread at a time.
 */
#ifndef RAFTKV_ETCD_FILES_ETCD_DIR_H
#define RAFTKV_ETCD_FILES_ETCD_DIR_H

#include "lib/base/limits.h"
#include "lib/kv/mirror/mirror_page.h"
#include "lib/net/url_groups.h"

enum { ETCD_DIR_NAME_BYTES = 255 }; /* a longer name of a member is cut */

struct etcd_dir_member {
    uint64_t id;
    bool learner;
    char url[LIMIT_URL_BYTES + 1]; /* the lowest of its peer URLs */
    /* What it has published, or "". The URLs are separated by commas, and have not been validated. */
    char name[ETCD_DIR_NAME_BYTES + 1], client_urls[4 * (LIMIT_URL_BYTES + 1)];
};

struct etcd_dir_facts {
    uint64_t cluster_id, member_id;
    uint64_t last_term, last_index; /* the end of its Raft log, snapshot or database */
    /* The members follow from all entries of the log, committed or not. Their ids ascend. */
    uint32_t member_count;
    struct etcd_dir_member members[RAFT_MEMBERS_MAX];
    char peer_urls[RAFT_MEMBERS_MAX][URL_GROUP_BYTES]; /* of each member, in no order of members */
};

/* This is cheap. `*print` is 0 if etcd has no data there, because it has no WAL and no keys. Otherwise it
 * is a hash that changes whenever etcd writes or the files are replaced, but not when they are copied or
 * touched. `wal_dir` is etcd's --wal-dir, and may be NULL. */
int etcd_dir_fingerprint(const char *data_dir, const char *wal_dir, uint64_t *print,
                         struct err *err);

struct etcd_dir;

/* Takes the locks that etcd takes, and holds them until etcd_dir_close. Verifies the WAL and the .snap
 * files. Returns ERR_LOCKED if etcd runs, ERR_NOT_FOUND if it has no data there, ERR_CORRUPT,
 * ERR_TOO_LARGE or ERR_IO. */
int etcd_dir_open(const char *data_dir, const char *wal_dir, struct etcd_dir **out,
                  struct err *err);
/* The same without the locks, for a directory that etcd is using. If etcd overwrites what is being read, this
 * function or the build of an image reports damage that does not exist. Such an image must give no pages. */
int etcd_dir_open_unlocked(const char *data_dir, const char *wal_dir, struct etcd_dir **out,
                           struct err *err);
const struct etcd_dir_facts *etcd_dir_facts(const struct etcd_dir *d);
void etcd_dir_close(struct etcd_dir *d); /* `d` may be NULL */

struct etcd_image_options {
    const char *scratch_dir; /* an existing directory, which gets one temporary file */
    uint64_t index;          /* the log is replayed up to this entry; at most `last_index` */
    /* May be NULL. Another thread sets it to end the build with ERR_SHUTTING_DOWN. */
    const volatile bool *cancelled;
    void (*progress)(void *self, uint64_t done, uint64_t total); /* may be NULL */
    void *self;
    const struct mirror_page_limits *limits; /* NULL: mirror_page_limits_default */
};

struct etcd_image_facts {
    uint64_t revision;  /* the last one; a converted cluster continues above it */
    uint64_t compacted; /* 0 if there was no compaction */
    uint64_t keys;      /* that exist at the end */
    uint64_t events;    /* after the compaction */
    uint64_t leases, users, roles;
    uint64_t replayed;      /* the entries that the database lacked */
    uint64_t data_bytes;    /* what the quota counts after the conversion */
    uint64_t bytes_in_use;  /* an estimate of the size of kv.db then */
    uint64_t bytes_needed;  /* one of the disk space for the conversion and for the whole history */
    uint64_t scratch_bytes; /* the part of that which the image's temporary file has taken */
    uint64_t etcd_revision; /* the one that etcd reports; `revision` may be a little higher */
    /* `compacted` was raised above etcd's own, because RaftKV's history cannot hold that revision. */
    bool history_cut;
    bool auth_enabled;
    /* The member list, the status and the alarms have certainly needed a login. */
    bool closed_status;
};

struct etcd_image;

/* Verifies the database, replays the entries after its consistent index, and checks RaftKV's limits.
 * Damage is ERR_CORRUPT and a broken limit is ERR_TOO_LARGE; the text names the file and the cause. It
 * returns ERR_CONFLICT if the database is beyond `index` already. The directory must stay open until the
 * image is freed. */
int etcd_image_build(struct etcd_dir *d, const struct etcd_image_options *o,
                     struct etcd_image **out, struct err *err);
const struct etcd_image_facts *etcd_image_facts(const struct etcd_image *i);
/* Appends the next page for a standby at this side and position. If the standby has everything, it sets
 * `*done` and appends nothing. `*share` receives the progress, from 0 to 1000. The buffer's limit must leave
 * MIRROR_PAGE_BYTES_MAX. Images of the same log and index may take turns in feeding one standby. */
int etcd_image_page(struct etcd_image *i, const struct mirror_side *side,
                    const struct mirror_position *at, struct buf *page, bool *done, unsigned *share,
                    struct err *err);
void etcd_image_free(struct etcd_image *i); /* `i` may be NULL */

#endif
