/* Finds the shards of a store, merges their maps, and describes them. All requests are reads, and block. */
#ifndef RAFTKV_DOCTOR_SURVEY_H
#define RAFTKV_DOCTOR_SURVEY_H

#include "lib/client/client.h"
#include "lib/json/api_shards.h"

/* A survey also meets the predecessors of restored clusters. */
enum { SURVEY_MAX = 2 * SHARD_CLUSTERS_MAX };
/* How a detached cluster gets back the ranges that no other shard has taken. */
#define SHARD_RECOVERY                                                                             \
    "run raftkv-ctl backup --shard --without-majority at that cluster, restore the file, and "     \
    "adopt the result"

/* A cluster that an endpoint leads to, or that a map names. */
struct shard {
    struct digest id;
    char name[HEX128_BYTES]; /* the same as text */
    bool given;              /* the user has named one of its nodes */
    struct buf endpoints;    /* separated by commas */
    size_t endpoint_count;
    struct client *client; /* for these endpoints and this cluster only; NULL before shard_ask */
    const struct client_options *how;
    bool asked, answers;
    struct err trouble;            /* why it does not answer */
    const struct shard *successor; /* in an adoption: the restored cluster that replaces it */
    bool adopted;                  /* by this command */
    /* The rest is from its last answer. `map` has no rows if there was none. */
    size_t at; /* the endpoint that gave it */
    bool leads, has_leader, mirrored;
    struct shard_map *map;
    struct api_shards report;
    struct client_reply reply;
};

struct survey {
    struct client_options how;      /* for the client of each cluster */
    void *context;                  /* the caller's */
    struct shard *list[SURVEY_MAX]; /* the first is at the endpoints */
    size_t count;
    /* The newest row that any map has for each key; only the rows of this map are set. */
    struct shard_map *view;
    bool overflows; /* those rows do not fit, so the view is the first cluster's map */
    struct err failures[LIMIT_ENDPOINTS]; /* the caller's, for each of its endpoints */
};

/* ---- survey.c ---- */

/* `how` is copied, but what it points to must outlive the survey. */
struct survey *survey_create(const struct client_options *how);
void survey_free(struct survey *v);
/* Adds the cluster of the first of these endpoints that answers. The map is the node's own copy,
 * unless `how` has a consistency. */
int survey_add_first(struct survey *v, struct client *endpoints, struct shard **out,
                     struct err *err);
/* The same for a reply to GET /shards, unless `code` is an error already. */
int survey_add_answer(struct survey *v, int code, const struct client_reply *reply,
                      struct shard **out, struct err *err);
/* Adds a cluster, or further URLs of one. Returns NULL if there are too many clusters. */
struct shard *survey_add(struct survey *v, struct digest id, const char *urls);
/* Adds a cluster with the URLs that any map has for it. */
void survey_add_named(struct survey *v, struct digest id);
/* Asks the clusters that have not been asked, and then the owners and partners that they name, and
 * sets the view. It does not ask a cluster of which it has a restored copy. */
void survey_complete(struct survey *v);
void survey_repeat(struct survey *v); /* the same, but asks all again */
/* Returns a complete survey if the endpoints lead to a part of a sharded store, and otherwise NULL. It sets
 * `err` only if it remains open whether the store is sharded. */
struct survey *survey_of_store(const struct client_options *how, struct client *endpoints,
                               struct err *err);

bool survey_has_store_of(const struct survey *v, const struct shard *s); /* as the first cluster */
/* Fails if the maps together have more ranges than one can hold. */
int survey_check_view(const struct survey *v, struct err *err);
/* Returns an owner in `map` that serves outside its store, as the last shard does after `shard disable`, or NULL. */
const struct shard *survey_former_owner(const struct survey *v, const struct shard_map *map);
struct shard *survey_find(const struct survey *v, struct digest id); /* or NULL */
struct shard *survey_owner(const struct survey *v, struct slice key);
/* Returns whether a row of the view names a target that has been given the range, but has not opened it. */
bool survey_awaits_owner(const struct survey *v, const struct shard_row *row);
/* Returns the restored cluster whose backup was taken from `id`, or NULL. */
struct shard *survey_restored_from(const struct survey *v, struct digest id);

/* Reads the cluster's map, from its leader if that answers. Returns s->answers. */
bool shard_ask(struct shard *s);
bool shard_is_serving(const struct shard *s);  /* it answers, and is part of a sharded store */
bool shard_is_restored(const struct shard *s); /* and has not been adopted */
bool shard_is_moving(
    const struct shard *s); /* it has a move that is undecided, or not yet opened */
/* Returns the URL by which messages name the cluster. It is valid until the next shard_ask. */
const char *shard_url(const struct shard *s);
int shard_silent(const struct shard *s, struct err *err); /* makes s->trouble the error */
bool shard_has_endpoint(const struct shard *s, const char *url, size_t len);
int shard_connect(struct shard *s); /* creates s->client, or sets s->trouble */
/* Takes the reply as the cluster's last answer, unless it is invalid. */
int shard_take_report(struct shard *s, const struct client_reply *reply, struct err *err);

/* Returns the lowest border above `key` in any of the maps, or an empty slice. */
struct slice next_border(const struct shard_map *const *maps, size_t count, struct slice key);
/* Appends a row that begins at `key`, unless it continues the last one. Returns false if the map is full. */
bool append_row(struct shard_map *map, struct slice key, const struct shard_row *row);

/* ---- survey_describe.c ---- */

/* Formats a range for a message, such as: the keys from "m" on. */
enum { SHOWN_BORDER_BYTES = 64, SHOWN_RANGE_BYTES = 2 * SHOWN_BORDER_BYTES + 32 };
const char *shown_range(struct key_range range, char out[SHOWN_RANGE_BYTES]);
/* Describes what the cluster is doing, or returns false if it just serves. */
bool shard_describe(const struct survey *v, const struct shard *s, struct err *text);
/* Describes the cluster's unfinished adoption, or returns false if it has recorded none. */
bool shard_describe_adoption(const struct shard *s, struct err *text);

#endif
