/*
 * The checks of files that follow a run. They use the product's store as its offline tools do, in processes of their
 * own, and change only copies.
 */
#ifndef RAFTKV_NODES_OFFLINE_INTERNAL_H
#define RAFTKV_NODES_OFFLINE_INTERNAL_H

#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/store/inspect.h"

#define SCRATCH      "scratch"
#define OFFLINE_HOST "offline" /* also the directory in which a power loss can strike */

#define REQUIRE(condition, ...)                                                                    \
    ((condition) ? (void)0 : offline_fail(PROMISE_LINEARIZABILITY, text(__VA_ARGS__)))
/* The call must pass `&offline_err`. */
#define MUST(call) offline_require_success(call, #call)

/* ---- offline.c ---- */

extern struct err offline_err;
void offline_register(void);
void offline_run(const struct node *n); /* it has stopped; NULL if no directory can be examined */
/* Calls `run` in a simulated process, and returns when that process has ended. */
void offline_process(void (*run)(void), bool loses_power);
[[noreturn]] void offline_fail(enum promise promise, const char *what);
/* From now on, a check that fails ends the process in order. Only a crash is still a violation. */
void offline_allow_failure(void);
void offline_require_success(int code, const char *call);
const char *offline_path(const char *name); /* of a directory, which is deleted if it exists */
struct data_dir *offline_directory(const char *name); /* the same, created and opened */
struct membership offline_membership(void);           /* of one voter */
struct buf offline_read(const char *path);
void offline_write(const char *path, const struct buf *bytes);
struct contents;
const char *offline_difference(const struct contents *c, const struct commit *x); /* or NULL */

/* ---- contents.c ---- */

struct rows {
    struct row *list; /* in the order of their keys */
    size_t count;
};

/* All that a state file holds, apart from the events up to its floor. It is never freed. */
struct contents {
    struct kv_facts facts;
    struct rows keys, system;
    struct event *events;
    size_t event_count;
    struct digest sessions;
    const char *flaw; /* the first that the inspection has found, or NULL */
};

/* The first byte of a system row's key; see kv/draft_internal.h. */
static inline char kind_of_row(const struct row *row)
{
    return (char)row->key.data[0];
}

size_t rows_seek(const struct rows *rows,
                 struct slice key); /* to the first that is not before it */
const struct row *rows_find(const struct rows *rows, struct slice key);
bool row_same_write(const struct row *a, const struct row *b); /* ignores `created` and `writes` */
bool row_same(const struct row *a, const struct row *b);
void rows_require_equal(const struct rows *a, const struct rows *b, const char *what);

const struct contents *contents_inspect(const char *file);
const struct contents *contents_read(const char *file); /* its parts must agree with each other */
/* No list of keys may outlast its lease. Only a salvage that drops leases leaves such lists. */
void contents_refuse_stray_lists(const struct contents *c);
void contents_require_equal(const struct contents *a, const struct contents *b, const char *what);

/* ---- verifiers.c ---- */

/* Requires that the product's checks of system rows notice each row that is missing or cut. */
void verifiers_try(struct prng *p, const struct contents *c);

/* ---- recoveries.c ---- */

void recoveries_register(void);
/* Each tries some of the ways to recover. `c` is what the file holds, or what the directory's log leads to. */
void recoveries_try_file(struct prng *p, const char *file, const struct contents *c);
void recoveries_try_directory(struct prng *p, const char *directory, const struct contents *c);

/* ---- state_file.c and state_file_writes.c ---- */

void state_file_register(void);
void state_file_exercise(struct prng *p); /* it ends with offline_allow_failure */

/* ---- log_file.c ---- */

void log_file_exercise(struct prng *p);
/* The first ends its process just after a roll has taken the WAL of a spare. The second follows the power loss. */
void log_file_reuse_wal(void);
void log_file_recover(void);

/* ---- dense_state.c ---- */

void dense_state_exercise(void);

#endif
