/*
 * The summary of a data directory that stays in memory while other directories are inspected.
 * data.c and data_log.c build it, and data_pairs.c compares summaries. Keys, clients and contents are
 * represented by 64-bit hashes, and a "name" is the hash of a key or a client id.
 */
#ifndef RAFTKV_VERIFY_DATA_INTERNAL_H
#define RAFTKV_VERIFY_DATA_INTERNAL_H

#include "lib/verify/verify.h"

/* The keys that an entry may delete without naming them, from none to all. */
enum data_deletes { DATA_DELETES_NAMED, DATA_DELETES_LEASED, DATA_DELETES_ANY };

/* The summary of a log entry. */
struct data_line {
    raft_term term;     /* 0 if the entry is missing or damaged */
    uint64_t hash;      /* of kind and payload */
    size_t rows_at;     /* where the rows that it puts begin in data_directory.rows */
    uint32_t row_count; /* 0 if it puts none */
    uint32_t name_count;
    size_t names_at; /* where the names that it may change begin in data_directory.names */
    enum data_deletes deletes;
    uint32_t imported_sessions;
    bool drops_sessions; /* it may remove sessions without naming them */
    bool is_command;
    /* The last entry up to this one that is a step of a shard or ends a conversion, and may have raised
     * the shift or imported rows; 0 if the log has none. */
    raft_index shifted;
};

/* The summary of a row or session in a state. */
struct data_item {
    uint64_t name;    /* hash of the key or client id */
    uint64_t content; /* hash of the whole row or session */
    uint64_t written; /* a row's version, or the index of the entry that last used a session */
    bool leased;
};

struct data_items { /* sorted by name once the state has been read */
    struct data_item *list;
    size_t count, space;
};

/* A configuration entry of the log. */
struct data_membership {
    raft_index index;
    struct digest value;
    bool unclaimed; /* no node has run as its first member yet */
    bool has_self;  /* the configuration includes this member */
};

/* The state at an index: kv.<generation>.db, or a snapshot file. */
struct data_state {
    char file[64];
    struct kv_facts facts;
    struct data_items rows, sessions;
    struct data_items parts; /* the keys of a standby's incomplete version; only their names */
};

enum { DATA_STATES_MAX = 16 };

struct data_directory {
    struct inspection in;
    struct log_facts log;
    struct data_line *lines; /* lines[i] is entry log.base + 1 + i */
    size_t line_count, line_space;
    uint64_t *rows; /* hashes of the rows that entries may write */
    size_t row_count, row_space;
    uint64_t *names; /* data_key_name or data_client_name of everything that entries may change */
    size_t name_count, name_space;
    /* The rows in the pages of mirrors and moves. Each is named by its key and version, and `written` is the
     * index of its entry. */
    struct data_items imports;
    raft_index shifted; /* as in the last line */
    struct data_membership *memberships;
    size_t membership_count, membership_space;
    struct membership latest;  /* the newest membership, committed or not */
    uint64_t written_ms;       /* the latest leader's wall-clock time of any write in the log */
    struct data_state *states; /* states[0] is the current state file, if has_state */
    size_t state_count;
    bool has_state;
    bool unread; /* the directory could not be copied, for example because its node is running */
};

/* Inspects a copy of the directory, reports findings, and fills in `d`. */
void data_directory_look(struct data_directory *d, const char *path, const char *scratch,
                         const struct finding_sink *sink);
void data_directory_release(struct data_directory *d);
bool data_clusters_differ(const struct data_directory *a, const struct data_directory *b);
/* Adds the summary of an entry. Entries must be passed in order. */
void data_line_add(struct data_directory *d, const struct entry *e);
/* Returns whether the entry may have written this row. */
bool data_line_writes(const struct data_directory *d, const struct data_line *line,
                      const struct row *row);
/* The same for any entry of the log. The first call fills `puts`, whose list the caller frees. */
bool data_log_writes(const struct data_directory *d, struct data_items *puts,
                     const struct row *row);
/* Returns the index of an entry whose page has this key and version with another value or
 * timestamp, or 0. `d->imports` must be sorted. */
raft_index data_import_contradicts(const struct data_directory *d, const struct row *row);
void data_items_add(struct data_items *items, struct data_item item);
void data_items_sort(struct data_items *items);
/* Returns NULL if the entry is not in the log, or is damaged. */
const struct data_line *data_line_at(const struct data_directory *d, raft_index index);
/* Returns the term of the entry or log base at `index`, or 0 if it is unknown. */
raft_term data_term_at(const struct data_directory *d, raft_index index);
/* Returns the directory's applied index, up to which entries are known to be committed. */
raft_index data_applied(const struct data_directory *d);

uint64_t data_key_name(struct slice key);
uint64_t data_client_name(struct slice client);

/* Compares each state of `a` with each state of `b` (data_states.c). If both are the same
 * directory, each pair is compared once. Returns whether any pair could be compared. */
bool data_states_compare(const struct data_directory *a, const struct data_directory *b,
                         const struct finding_sink *sink);
[[gnu::format(printf, 3, 4)]] void data_tell(const struct finding_sink *sink, enum finding kind,
                                             const char *fmt, ...);

/* Reports signs that `d` lacks entries that its member had acknowledged (data_loss.c). */
void data_note_loss(const struct data_directory *d);
/* Reports acknowledged entries that a directory records as lost and that no directory has.
 * Returns whether there are any. `kind` is FINDING_LOSS or FINDING_LOST. */
bool data_tell_owed(const struct data_directory *all, size_t count, enum finding kind,
                    const struct finding_sink *sink);
/* Makes each directory forget the entries that it has acknowledged and lost, unless one of `all` has them. */
void data_accept_loss(const struct data_directory *all, size_t count,
                      const struct finding_sink *sink);

/* Compares every directory with every other. */
void data_compare(const struct data_directory *all, size_t count, const char *scratch,
                  const struct finding_sink *sink);
/* Checks that replaying the log from the nearest earlier state reproduces each directory's
 * current state (data_replay.c). */
void data_replay(const struct data_directory *all, size_t count, const char *scratch,
                 const struct finding_sink *sink);

#endif
