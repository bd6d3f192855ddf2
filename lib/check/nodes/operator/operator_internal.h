/* The operator, who changes the clusters with raftkv-ctl and raftkv-node restore, as the manual describes. */
#ifndef RAFTKV_NODES_OPERATOR_INTERNAL_H
#define RAFTKV_NODES_OPERATOR_INTERNAL_H

#include "lib/check/nodes/judge/truth_internal.h"

/* An act returns false if it does not apply to the present situation. */
struct act {
    const char *name;
    unsigned weight;
    enum layout layout; /* the only one in which it occurs, or LAYOUT_ANY */
    bool (*run)(struct prng *p);
};

/* Each list ends with a row without a name. */
extern const struct act member_acts[], cluster_acts[], *const restore_act;

extern const struct act report_acts[], etcd_acts[];

/* An act may fail at any time, so these require at the end that a member can be added, and that a store which is still one cluster can get its standby or shard. */
void members_prove_progress(struct prng *p);
void clusters_prove_progress(void);

/* ---- operator_etcd.c ---- */
void etcd_members_register(void);
void etcd_members_prove_progress(struct prng *p); /* it also promotes all learners */
void etcd_members_force(void); /* a new cluster, in some runs that have settled */
/* Repeats a POST at the members of raftkv-etcd until it succeeds, and returns the response. */
const json_t *operator_posts(struct prng *p, const char *path, const char *body);

/* scripted_clients.c. The first starts a client that waits for a lock among these keys. */
void scripted_client_waits(struct prng *p, uint32_t keys);
struct scripted_client *scripted_client_begins_session(struct prng *p, int border);
void scripted_client_continues_session(struct scripted_client *e);
void scripted_client_reads_across_moves(void); /* runs in the caller's thread */
/* Sends writes of each kind to the followers at once, without sessions. They go on by themselves. */
void scripted_clients_write(struct prng *p, const struct cluster *c, uint64_t timeout_ms);
void scripted_clients_renew(struct prng *p,
                            const struct cluster *c); /* the same with etcd's renewals */

void consult_doctor(const char *urls); /* operator_reports.c; it must find no fault */
bool blames_full_disk(void);   /* the doctor's output rightly says that a mirror is broken */
void versions_read_lost(void); /* versions.c; of a cluster that has been deposed */

bool etcd_maintenance_meets_damage(const struct call *call); /* etcd_maintenance.c */

/* Runs `shard retire`, and stops the cluster if that succeeds. */
void retire_cluster(struct cluster *c, const char *options); /* operator_reports.c */

/* ---- ctl.c ---- */

enum { EXIT_UNKNOWN = 5, EXIT_DENIED = 6 }; /* see raftkv-ctl(1) */

/* The text is split at spaces. These return the exit status, or OS_KILLED if the command has taken too long. */
[[gnu::format(printf, 2, 3)]] int ctl(const char *endpoints, const char *format, ...);
int run_program(struct os_program *program, const char *command_line);
struct os_host *operator_host(void); /* on which those two run */
struct os_process *start_program(struct os_command command, const char *command_line);
/* Repeats a command until it succeeds, or ends with the status `also`. */
[[gnu::format(printf, 3, 4)]] void ctl_insist(int also, const char *endpoints, const char *format,
                                              ...);
/* Pauses before another attempt, unless the attempts since `began` have taken too long. */
void operator_waits(uint64_t began, const char *obstacle);
void ctl_add_options(const char *more); /* for all later commands */
const char *ctl_options(void);          /* those, each after a space */
const char *ctl_output(void);           /* the standard output of the last command */
const char *ctl_error(void);            /* its last line of standard error */

/* ---- operator_rights.c ---- */

extern const struct act rights_acts[];
void write_secret(const char *path, const char *secret);
void rights_prepare(void); /* issues the certificates */
void rights_set_up(void);  /* enables authentication */
void rights_inspect(void); /* may disable it */

/* ---- operator.c ---- */

struct cluster *cluster_among(struct prng *p,
                              bool in_store); /* one that runs; NULL if there is none */
const char *store_urls(void);                 /* of all nodes that clients use */
bool room_for(unsigned clusters, unsigned nodes);

#endif
