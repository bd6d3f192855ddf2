/*
 * Declarations shared by the commands that concern all shards of a store.
 *
 *   shard.c           the options of the shard command, and the subcommands cancel and retire
 *   shard_survey.c    starts a survey of the shards, and changes one of them
 *   shard_move.c      the subcommand move
 *   shard_adopt.h     the subcommand adopt
 *   shard_disable.c   the subcommand disable
 *   shard_print.c     the subcommand list, and the table of status
 *   backup_shards.c   the backup of a sharded store
 */
#ifndef RAFTKV_CMD_CTL_SHARD_H
#define RAFTKV_CMD_CTL_SHARD_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/doctor/survey.h"

#define SHARD_WAIT_FOREVER UINT64_MAX

struct shard_options {
    const char *start, *end, *to;
    uint64_t wait_ms, above_version;
    bool force, ignore_silent;
};
extern struct shard_options shard_options;

/* ---- shard_survey.c ---- */

struct survey *survey_new(struct ctl *c);
static inline struct ctl *survey_ctl(const struct survey *v)
{
    return v->context;
}
/* Adds the clusters of all endpoints, and fails if none answers. */
int survey_add_all(struct survey *v, struct err *err);
/* Fails if one of those endpoints has not answered, and belongs to no cluster of the survey. */
int survey_check_endpoints(const struct survey *v, struct err *err);
/* Calls survey_of_store with the command's timeout. Without a consistency, it relies on a node's own map. */
struct survey *survey_if_sharded(struct ctl *c, struct client *endpoints, const char *consistency,
                                 struct err *err);
/* Requests a change, and takes the response as the cluster's last answer. */
int shard_change(struct ctl *c, struct shard *s, enum client_change how, const char *path,
                 struct slice body, struct err *err);
/* The same for a change that was decided from that answer. Fails with ERR_AGAIN if the cluster's map has
 * changed since, whereupon the subcommand runs again with a new survey. */
int shard_change_as_read(struct ctl *c, struct shard *s, enum client_change how, const char *path,
                         struct slice body, struct err *err);
/* Appends the URLs of the cluster's members. Fails if it has no leader. */
int shard_members(struct shard *s, struct buf *urls, struct err *err);

/* ---- the subcommands ---- */

int shard_move(struct survey *v, struct err *err);
int shard_adopt(struct survey *v, struct err *err);
int shard_disable_store(struct survey *v, struct err *err);
int shard_list(struct survey *v, struct err *err);

/* ---- shard.c ---- */

uint64_t shard_deadline_us(void); /* of --wait */
int shard_cancel_at(struct ctl *c, struct shard *s, uint64_t id, bool force, struct err *err);

/* ---- shard_print.c ---- */

/* Writes the field "ranges" with the ranges of the map that belong to `owner`. */
struct json_writer;
void put_ranges(struct json_writer *w, const struct shard_map *map, struct digest owner);
/* Returns the value of raftkv_NAME in the text of GET /metrics, or 0. */
double shard_metric(const struct buf *text, const char *name);
void shard_print_json(const struct shard *s);
/* Prints nothing unless the store is sharded. Returns an exit status. */
int print_shards(struct ctl *c);

/* ---- backup.c and backup_shards.c ---- */

struct backup_options;
struct backup_result;
void backup_report(const struct ctl *c, const struct backup_options *how,
                   const struct backup_result *result);
/* Backs up all shards into the directory how->path, which ends with a slash. Unless `keep` is 0, it makes
 * a new directory in that one, and deletes all but that many of those. */
int backup_shards(struct survey *v, const struct backup_options *how, uint64_t keep,
                  struct err *err);
/* Writes the manifest of a directory that has these files, as shard1.db and so on, unless a key lacks its one owner. */
int backup_shards_finish(const char *directory, const struct backup_result *files,
                         struct shard_map *const *maps, size_t count, struct err *err);

#endif
