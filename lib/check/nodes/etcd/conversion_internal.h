/* The layout in which raftkv-etcd first converts the directories of an etcd, under faults. */
#ifndef RAFTKV_NODES_CONVERSION_INTERNAL_H
#define RAFTKV_NODES_CONVERSION_INTERNAL_H

#include "lib/check/nodes/auth/users_internal.h"

enum { CONVERSION_MEMBERS_MAX = 5, ETCD_LOG_ENTRIES = 256, ETCD_LEASES = 4 };
enum { ETCD_FIRST_LEASE = 0x7000, ETCD_SNAPSHOT_INDEX = 3 }; /* the logs follow that snapshot */
enum { ETCD_ROOT = -1 };                                     /* in place of a user */
#define ETCD_ROOT_PASSWORD "secret-root"

/* An entry of etcd's log. It was drawn without regard to the state, so it may be refused. */
struct etcd_entry {
    uint64_t term;
    enum {
        ETCD_DOES_NOTHING,
        ETCD_PUTS,
        ETCD_DELETES,  /* the keys from `key` up to, but without, `other` */
        ETCD_BRANCHES, /* it puts both keys if the first exists, and otherwise deletes the second */
        ETCD_COMPACTS,
        ETCD_GRANTS,
        ETCD_REVOKES,
        ETCD_EDITS_USERS,
        ETCD_ADDS_ROOT,
        ETCD_EMPOWERS_ROOT,
        ETCD_ENABLES_USERS,
        /* By these four the last member takes the place of a former one, and the first gets its present URL. */
        ETCD_ADDS_LEARNER,
        ETCD_PROMOTES,
        ETCD_REMOVES_MEMBER,
        ETCD_MOVES_MEMBER,
    } kind;
    int key, other;
    const char *value;
    uint64_t lease;  /* 0: none */
    uint64_t number; /* a TTL in seconds, or how many revisions a compaction keeps */
    int user;
    bool stale; /* the user has logged in before the last change of users */
    struct edit edit;
};

struct etcd_log {
    struct etcd_entry entries[ETCD_LOG_ENTRIES];
    size_t count, commit;
    uint64_t term;
};

struct etcd_state {
    const struct change *rows[KEYS];
    uint64_t revision, compacted;
    uint64_t ttl_s[ETCD_LEASES]; /* 0: the lease does not exist */
    struct users users;
};

/* ---- etcd_logs.c ---- */
void etcd_logs_draw(unsigned members);
const struct etcd_log *etcd_log_of(unsigned member);
size_t etcd_logs_set_up(void); /* the number of first entries, which set up members and users */
bool etcd_logs_change_members(void);
bool etcd_log_is_complete(const struct etcd_log *l); /* it has every acknowledged write */
uint64_t etcd_log_last_term(const struct etcd_log *l);
/* Returns the state after that many entries. Its changes belong to the commit `x`, which may be NULL. */
struct etcd_state etcd_log_replay(const struct etcd_log *l, size_t count, const struct commit *x);
uint64_t etcd_compaction_of(const struct etcd_state *s, const struct etcd_entry *e);
void etcd_apply(struct etcd_state *s, const struct etcd_entry *e, const struct commit *x);

/* ---- etcd_directories.c ---- */
void etcd_directory_write(unsigned member, const char *data_dir);

/* ---- etcd_seals.c ---- */
void etcd_seals_register(void);
void etcd_seals_try(void); /* in any run of raftkv-etcd, when its nodes have stopped */

/* ---- users.c ---- */
struct users users_edited(const struct edit *e, struct users f); /* which must apply */
void users_inherit(const struct users *f); /* they have been there from the start */

/* ---- conversion.c ---- */
struct state;
void conversion_register(void);
void conversion_start(void); /* in place of cluster_found */
/* These are told of each line of a node's log, and of each entry before and after a node applies it. */
void conversion_logged(struct node *n, const char *line);
void conversion_applies(struct state *s);
void conversion_applied(struct node *n, const struct state_header *after);
/* The first commit is that of the entry which opens the cluster. This sets the rows that it must have. */
void conversion_opens(const struct commit *x, const struct change *rows[KEYS]);
void conversion_follow(const struct commit *x); /* each new commit */
void conversion_read_history(struct client *c);

#endif
