/*
 * Declarations shared by the parts of the mirror command.
 *
 *   mirror.c          the options, and the subcommands switch, promote and stop
 *   mirror_sites.c    finds the clusters behind a list of endpoints
 *   mirror_start.c    the subcommand start
 *   mirror_print.c    the subcommands status and lost
 *   mirror_replay.c   the lines of lost --batches
 */
#ifndef RAFTKV_CMD_CTL_MIRROR_H
#define RAFTKV_CMD_CTL_MIRROR_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/auth_options.h"
#include "lib/json/api_mirror.h"

enum { SITES_MAX = 4 };
#define MIRROR_WAIT_FOREVER UINT64_MAX
#define ROLE(name)          (1U << MIRROR_##name)

struct mirror_options {
    const char *to, *to_token_file, *source_urls, *standby_urls;
    struct auth_login to_login;
    uint64_t wait_ms, above_version;
    bool batches;
};
extern struct mirror_options mirror_options;

/* One of the clusters that the endpoints lead to. */
struct site {
    struct api_mirror mirror;
    char id[HEX128_BYTES];
    bool has_leader;
    struct buf endpoints;  /* those at which it has answered, separated by commas */
    struct client *client; /* for these endpoints and this cluster only */
};

struct sites {
    struct site list[SITES_MAX];
    size_t count;
    struct err trouble; /* of an endpoint that gave no answer; its code is 0 if there is none */
};

/* ---- mirror_sites.c ---- */

/* Asks all endpoints at once, so that a site that is gone costs only one timeout. Fails if none answers.
 * The caller releases `s` in any case. */
int sites_find(const struct ctl *c, struct sites *s, struct err *err);
void sites_release(struct sites *s);
/* Selects the one site whose role is in the set `roles`. `what` names that role in a message. */
int sites_choose(struct sites *s, unsigned roles, const char *what, struct site **out,
                 struct err *err);

/* ---- the subcommands ---- */

int mirror_start(struct ctl *c, struct sites *s, struct err *err);
int mirror_status(struct ctl *c, struct sites *s, struct err *err);
int mirror_lost(struct ctl *c, struct sites *s, struct err *err);

/* ---- mirror_print.c ---- */

void mirror_print_json(const struct api_mirror *m);

#endif
