/*
 * The members of an etcd cluster. A .snap file has them in the JSON of its v2 store, and the entries after it
 * change them. From release 3.7 on, etcd needs no such file, and relies on its database.
 */
#ifndef RAFTKV_ETCD_FILES_DIR_MEMBERS_H
#define RAFTKV_ETCD_FILES_DIR_MEMBERS_H

#include "lib/etcd_files/bolt_read.h"
#include "lib/etcd_files/dir_attributes.h"
#include "lib/etcd_files/dir_file.h"
#include "lib/etcd_files/disk_proto.h"
#include "lib/etcd_files/etcd_dir.h"

#define DIR_V2_ADVICE                                                                              \
    "RaftKV has no v2 API; if you do not need those keys, convert the result of 'etcdctl "         \
    "snapshot save' and 'etcdutl snapshot restore'"

enum { DIR_MEMBERS_MAX = 256 }; /* at any time; only the last number must fit into RaftKV */

struct dir_member {
    uint64_t id;
    bool learner;
    struct buf urls; /* each is followed by a NUL */
};

struct dir_members {
    size_t count;
    struct dir_member list[DIR_MEMBERS_MAX];
    struct buf removed;                /* ids */
    struct dir_attributes *attributes; /* borrowed; it receives those of a .snap file */
};

void dir_members_init(struct dir_members *m, struct dir_attributes *attributes);
void dir_members_release(struct dir_members *m);

/* Reads the .snap file of this snapshot into an empty list. Returns ERR_TOO_LARGE if it has keys of the v2 API. */
int dir_members_load(struct dir_members *m, const struct dir_file *snap,
                     struct disk_marker snapshot, struct err *err);
/* Reads the members of a database into an empty list. */
int dir_members_load_database(struct dir_members *m, struct bolt_reader *bolt,
                              const struct dir_file *database, struct err *err);

/* Says whether etcd has accepted this member as a learner beside another one. */
typedef bool dir_members_oracle(void *argument, uint64_t id);
/* Applies a change, unless etcd's rules reject it. Returns false if it is malformed. */
bool dir_members_change(struct dir_members *m, struct slice change, dir_members_oracle *accepted,
                        void *argument);

/* Fills in the members. Returns ERR_TOO_LARGE if they do not fit. */
int dir_members_report(const struct dir_members *m, struct etcd_dir_facts *facts, struct err *err);

#endif
