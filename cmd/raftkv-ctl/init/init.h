/*
 * The parts of `raftkv-ctl init`. Its directory has the plan cluster.json, the authorities, and a folder for each machine. Each
 * form of the command changes the plan or the authorities, and then derives all folders from them again. A command that was
 * interrupted is therefore completed by the next one.
 */
#ifndef RAFTKV_CMD_CTL_INIT_H
#define RAFTKV_CMD_CTL_INIT_H

#include <limits.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/json/deployment.h"

#define INIT_ARCHIVER   "archiver"
#define INIT_PROMETHEUS "prometheus"
#define INIT_AUTHORITY  "authority"
#define INIT_ARCHIVE    "RAFTKV_ARCHIVE" /* the archiver's variable that names the archive */

struct init {
    struct ctl *ctl;
    const char *shown;      /* the directory as the user has named it */
    char dir[PATH_MAX / 2]; /* its absolute path */
    struct deployment plan;
    /* The names of the folders that this command has changed, each with a NUL. */
    struct buf changed;
    uint64_t first_step; /* the plan's `authority_step` before the work began */
    bool resumes;        /* an interrupted command may have changed any folder */
};

/* The number of steps in which an authority is replaced: all machines trust the new authority too,
 * the new authority issues the certificates, and the old one is dropped. */
static constexpr uint64_t INIT_AUTHORITY_STEPS = 3;
enum init_authority : uint8_t { INIT_OLDEST, INIT_ISSUING, INIT_NEWEST };

static inline uint64_t init_generation(const struct init *in, enum init_authority which)
{
    return (in->plan.authority_step + which) / INIT_AUTHORITY_STEPS;
}

/* ---- init.c ---- */

/* If `ca` is the file ca.crt of a directory of init, sets `trust` to what a member reports once it
 * has installed its folder. Otherwise, or if the plan gives the nodes the operator's own files,
 * `trust` is left unchanged. `ca` may be nullptr. */
[[nodiscard]] int init_expected_trust(const char *ca, uint64_t *trust, struct err *err);

/* ---- plan.c: the names, addresses and variables of the plan ---- */

[[nodiscard]] int init_plan_check(const struct deployment *plan, struct err *err);
struct deployment_node *init_node_find(struct deployment *plan, const char *name);
/* These need a plan that has been checked. */
const char *init_node_url(const struct deployment_node *n, char out[LIMIT_URL_BYTES + 1]);
const char *init_node_hosts(const struct deployment_node *n, char out[DEPLOYMENT_TEXT_BYTES]);
/* Initializes `out` with the URLs of all nodes, separated by commas, beginning with that of node `first`. */
const char *init_endpoints(const struct deployment *plan, size_t first, struct buf *out);
const char *init_variable(const struct deployment *plan, const char *name); /* or nullptr */
/* Fails unless a shell script and a unit of systemd can both take the path literally. */
[[nodiscard]] int init_path_check(const char *what, const char *path, struct err *err);

/* ---- files.c ---- */

[[gnu::format(printf, 3, 4)]] const char *init_path(const struct init *in, char out[PATH_MAX],
                                                    const char *format, ...);
/* Returns the path of a file of an authority, or with "" that of its directory. */
const char *init_authority_path(const struct init *in, enum init_authority which, const char *name,
                                const char *suffix, char out[PATH_MAX]);
/* The file .unfinished exists from the first change until the changed folders have been reported, and has `first_step`. */
void init_begin(struct init *in);
[[nodiscard]] int init_end(const struct init *in, struct err *err);
/* Replaces a file unless it has that content, and notes its folder as changed. The folder "." is the directory itself. */
[[nodiscard]] int init_put(struct init *in, const char *folder, const char *name, struct slice text,
                           struct err *err);
/* Appends a file to `out`, whose maximum limits it. */
[[nodiscard]] int init_read(const char *path, struct buf *out, struct err *err);
[[nodiscard]] int init_copy(struct init *in, const char *from, const char *folder, const char *name,
                            struct err *err);

/* ---- folders.c ---- */

/* Issues the certificates that are missing, or with `renew` all, and writes all folders. */
[[nodiscard]] int init_write_folders(struct init *in, bool renew, struct err *err);
[[nodiscard]] int init_delete_folder(struct init *in, const char *name, struct err *err);

/* ---- running.c: the steps that contact the cluster ---- */

/* Waits for the founders, enables authentication, and stores the tokens that are missing or no longer valid. */
[[nodiscard]] int init_secure(struct init *in, uint64_t wait_ms, struct err *err);
/* Fails if the node is known to be a member. */
[[nodiscard]] int init_check_removed(struct init *in, const char *name, struct err *err);
/* Fails unless every member has installed the present step of the authority's replacement. */
[[nodiscard]] int init_check_authority_step(struct init *in, struct err *err);

#endif
