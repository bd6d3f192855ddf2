/*
 * Declarations shared by the commands of raftkv-ctl: global options, the client, and output
 * helpers. Each group of commands has its own file, and each command returns the process's exit
 * status.
 */
#ifndef RAFTKV_CMD_CTL_H
#define RAFTKV_CMD_CTL_H

#include <stddef.h>
#include <stdint.h>

#include "cmd/raftkv-ctl/scope.h"
#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/moment.h"
#include "lib/base/printable.h"
#include "lib/base/program.h"
#include "lib/client/client.h"
#include "lib/doctor/reports.h"
#include "lib/json/client_replies.h"

enum ctl_output { OUTPUT_TEXT, OUTPUT_JSON };

struct ctl {
    enum ctl_output output;
    const char *endpoints;
    uint64_t timeout_ms;
    bool timeout_given;
    bool reads_stale; /* --consistency stale was given */
    const struct program_command *command;
    const struct ctl_scope *scope;
    struct client *client;
    struct client_reply reply; /* the reply to the most recent client call */
    struct buf fences;         /* those of the client, as the value of RAFTKV_IF */
};

/* What a command that asks single nodes needs of its endpoints; see startup.h. */
enum ctl_need { NEEDS_NO_WAIT, NEEDS_ALL_RUNNING, NEEDS_ONE_READY, NEEDS_ALL_READY };

struct ctl_command {
    struct program_command command; /* must be the first field; its own `run` is unused */
    int (*run)(struct ctl *c, int argc, const char *const *argv);
    void (*prepare)(const char *const *argv); /* optional; precedes the use of global options */
    bool offline;                             /* it contacts no node, and gets no client */
    enum ctl_need need;
    bool reads_latest;   /* its reads are linearizable whatever the options and the node say */
    bool stores_options; /* it is offline, but takes the options for TLS and credentials */
    /* If this list, which ends with NULL, is set, the other subcommands get no client, and so work when the cluster's credentials are lost. */
    const char *const *online_subcommands;
};

extern const struct ctl_command put_command, get_command, delete_command, batch_command,
    scan_command, member_command, leader_command, status_command, node_command, health_command,
    doctor_command, fault_command, backup_command, certs_command, txn_command, add_command,
    lease_command, lock_command, watch_command, dump_command, load_command, upgrade_command,
    import_etcd_command, auth_command, user_command, role_command, token_command, index_command,
    find_command, mirror_command, shard_command, ls_command, du_command, history_command,
    diff_command, revert_command, undo_command, context_command, archive_command, top_command,
    init_command, env_command, sync_command;

#define WHEN_HELP "WHEN is " MOMENT_FORMS ".\n"

/* The value of --prefix, for a command whose operand is PREFIX. If PREFIX is the command's only
 * operand, the value is passed to it as that operand. */
extern const char *ctl_prefix;
#define PREFIX_OPTION                                                                              \
    {.name = "prefix",                                                                             \
     .type = OPT_STRING,                                                                           \
     .value = &ctl_prefix,                                                                         \
     .argument = "PREFIX",                                                                         \
     .help = "the same as the argument PREFIX"}

static inline struct slice ctl_body(const struct ctl *c)
{
    return slice_of(c->reply.body.data, c->reply.body.len);
}

/* ---- auth.c ---- */

extern const char *const ctl_accesses[]; /* ends with NULL */
/* Finds out whether the cluster requires authentication, and if so fails for a user without the role admin. */
int ctl_check_admin(struct ctl *c, struct client *cluster, bool *enabled, struct err *err);

/* ---- complete.c ---- */

void ctl_complete(struct ctl *c, struct completion *to, const char *what);

/* ---- fences.c ---- */

/* Gives the client the fences of RAFTKV_IF and of the option --if. */
int ctl_fences_start(struct ctl *c, const struct opt_each *option, struct err *err);
/* Reads the keys of RAFTKV_IF, and fails unless the fences hold. This is for a change that cannot carry them. */
[[nodiscard]] int ctl_fences_verify(struct ctl *c, struct err *err);
int ctl_fence_add(struct ctl *c, struct slice key, uint64_t version, struct err *err);

/* ---- input.c ---- */

/* Reads a whole file, or standard input for "-", into `out`. Set the maximum of `out` to one
 * byte more than the largest allowed input: input that fills it fails with ERR_TOO_LARGE. */
int ctl_read_file(const char *path, struct buf *out, struct err *err);
/* The same for an open file. `name` is for messages. */
int ctl_read_fd(int fd, const char *name, struct buf *out, struct err *err);

/* Returns the directory for temporary files, which may be large. */
const char *ctl_temp_dir(void);

/* ---- output.c ---- */

/* Prints the error of a failed call and returns the matching exit status. `about` names the key
 * or subcommand concerned, and may be NULL. */
int ctl_failed(const struct ctl *c, int code, const struct err *err, const char *about);
[[gnu::format(printf, 1, 2)]] void ctl_note(const char *fmt, ...);
/* Prints the body of the last reply, ending it with a newline. */
void ctl_print_body(const struct ctl *c);
/* Formats a key for a message: in quotes, with unprintable bytes as \xNN, and truncated to fit. */
enum { SHOWN_KEY_BYTES = 160 };
const char *shown_key(const char *key, char out[SHOWN_KEY_BYTES]);
const char *shown_bytes(struct slice key, char out[SHOWN_KEY_BYTES]);
/* Prints bytes as a part of one line, with escapes that printf's %b understands. */
void print_escaped(struct slice bytes);
/* Prints the version, the operation, the key, and the value or `remark` if there is one. */
void print_item_line(uint64_t version, const char *op, const struct reply_item *item,
                     const char *remark);
/* The longest item in JSON, in which a byte can take six. */
enum { ITEM_JSON_BYTES = 6 * (LIMIT_VALUE_BYTES_CEILING + LIMIT_KEY_BYTES) + 1024 };

/* What a command that waits shows on standard error. Set only `command`. */
struct waiting {
    const char *command;
    bool on_screen;
    struct err told; /* the last reason that was printed */
};
void waiting_explain(struct waiting *p, const char *reason); /* unless it is "" or the last one */
void waiting_copied(struct waiting *p, uint64_t keys);       /* only on a terminal */
void waiting_clear(struct waiting *p);

/* A count of keys on standard error. */
struct key_progress {
    bool on, shown;
    const char *doing;              /* precedes the count; may be NULL */
    uint64_t keys, total, shown_us; /* `total` is 0 if it is not known */
};
void progress_add(struct key_progress *p, size_t keys);
void progress_end(struct key_progress *p); /* clears the line; more keys may follow */

/* A text table with aligned columns. Cells are added row by row. */
struct table;
struct table *table_new(size_t columns);
[[gnu::format(printf, 2, 3)]] void table_cell(struct table *t, const char *fmt, ...);
void table_print(struct table *t); /* also frees the table; the last column is not padded */
void table_free(struct table *t);

/* ---- terminal.c ---- */

/* If standard output is a terminal, makes it escape the control characters that JSON allows in a string. */
void terminal_protect(void);
/* Prints stored bytes exactly, except that on a terminal only text, tabs and newlines stay as they are. */
void terminal_print(struct slice bytes);

/* ---- watch/handler.c ---- */

void print_event(const struct ctl *c, const struct reply_event *e, bool initial);
/* Prints an event as JSON. `user` may be NULL. */
void print_event_json(const struct reply_event *e, const char *user, bool initial);

/* ---- mirror_print.c ---- */

/* If the last reply came from a cluster in a mirror, adds a row with its role to a table of two columns. */
void mirror_add_role(struct ctl *c, struct table *t);

/* ---- cluster.c ---- */

/* Fails if the cluster has a member of 0.5.0, which as its leader would let it join another without join_judge. */
int ctl_check_newcomer(struct ctl *c, struct client *cluster, struct err *err);
/* Sorts the members by name and prints the table of `status` and `member list`. */
void print_members(struct api_status *s);
/* Calls client_status. On failure, prints the error and returns its exit status. */
int read_status(struct ctl *c, const char *path, struct api_status *s);

#endif
