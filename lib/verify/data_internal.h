/* What is kept of a directory while others are looked at: data.c fills it, data_pairs.c
 * compares. */
#ifndef RAFTKV_VERIFY_DATA_INTERNAL_H
#define RAFTKV_VERIFY_DATA_INTERNAL_H

#include "lib/verify/verify.h"

/* An entry of the log. */
struct data_line {
    raft_term term;     /* 0: the entry is missing or damaged */
    uint64_t hash;      /* of kind and payload */
    size_t rows_at;     /* of the rows that it puts, in data_directory.rows … */
    uint32_t row_count; /* … 0: no put */
    uint32_t name_count;
    size_t names_at; /* of all that it may change, in data_directory.names */
};

/* A row or a session of a state, in hashes; 0 is none. */
struct data_item {
    uint64_t name;    /* of the key, or the client */
    uint64_t content; /* of all of it */
    raft_index index; /* of the entry that wrote it last */
};

struct data_items { /* in the order of names, once the state was looked at */
    struct data_item *list;
    size_t count, space;
};

/* A configuration entry of the log. */
struct data_membership {
    raft_index index;
    struct digest value;
    bool has_self; /* this member is in it */
};

/* The state at an index: kv.<generation>.db, or a snapshot file. */
struct data_state {
    char file[64];
    struct kv_facts facts;
    struct data_items rows, sessions;
};

enum { DATA_STATES_MAX = 16 };

struct data_directory {
    struct inspection in;
    struct log_facts log;
    struct data_line *lines; /* lines[i] is entry log.base + 1 + i */
    size_t line_count, line_space;
    uint64_t *rows; /* hashes of the rows that entries put */
    size_t row_count, row_space;
    uint64_t *names; /* data_key_name and data_client_name of what entries may change */
    size_t name_count, name_space;
    struct data_membership *memberships;
    size_t membership_count, membership_space;
    struct membership latest;  /* of them, committed or not */
    uint64_t written_ms;       /* wall clock of the leader that took the last write in the log */
    struct data_state *states; /* states[0] is the state in force, if has_state */
    size_t state_count;
    bool has_state;
    bool unread; /* no copy could be made, as when its node runs */
};

/* Looks through a copy of the directory. */
void data_directory_look(struct data_directory *d, const char *path, const char *scratch,
                         const struct finding_sink *sink);
void data_directory_release(struct data_directory *d);
bool data_clusters_differ(const struct data_directory *a, const struct data_directory *b);
/* NULL: not in the log, or damaged. */
const struct data_line *data_line_at(const struct data_directory *d, raft_index index);
/* The term at an index: of an entry, or of the log's beginning. 0: not known. */
raft_term data_term_at(const struct data_directory *d, raft_index index);
/* What is known to be committed: what it has applied. */
raft_index data_applied(const struct data_directory *d);

uint64_t data_key_name(struct slice key);
uint64_t data_client_name(struct slice client);

/* data_states.c: each state of the one with each of the other, or, if they are the same directory,
 * with those after it. Whether there was something to compare. */
bool data_states_compare(const struct data_directory *a, const struct data_directory *b,
                         const struct finding_sink *sink);
void data_tell(const struct finding_sink *sink, enum finding kind, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* data_loss.c: notes the signs that `d` lacks entries that its member had acknowledged. */
void data_note_loss(const struct data_directory *d);
/* Tells the acknowledged entries that a directory records as lost and that none of them has, and
 * returns whether there are any. */
bool data_tell_owed(const struct data_directory *all, size_t count,
                    const struct finding_sink *sink);

/* All directories with each other. */
void data_compare(const struct data_directory *all, size_t count, const char *scratch,
                  const struct finding_sink *sink);
/* data_replay.c: each state in force is what the log makes of the nearest earlier one. */
void data_replay(const struct data_directory *all, size_t count, const char *scratch,
                 const struct finding_sink *sink);

#endif
