/*
 * At the end of a run of raftkv-etcd, one member's directory is changed as an operator might change it by mistake.
 * Its start must be refused; see "Changes to the folder member" in raftkv-dropin(7).
 */
#include <string.h>

#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/etcd_files/wal_write.h"

enum { REFUSAL_S = 10 };

static void delete_member(const char *directory)
{
    os_disk_erase(text("%s/member", directory));
}

static void delete_data(const char *directory)
{
    os_disk_erase(text("%s/raftkv", directory));
}

static void put_back_old_seal(const char *directory)
{
    write_secret(text("%s/member/wal/raftkv-seal.wal", directory), "1\n");
}

static void restore_snapshot(const char *directory)
{
    const struct etcd_dir_member member = {.id = 1, .url = "http://10.0.0.1:2380"};
    const struct wal_write_dir restored = {1, member.id, &member, 1, .snapshot = {1, 1}};
    delete_member(directory);
    if (wal_write(directory, nullptr, &restored, nullptr) != 0)
        violated(PROMISE_CRASH, ALL_KEYS, "etcd's files cannot be written to %s", directory);
}

static const struct mistake {
    const char *name;
    void (*make)(const char *directory);
    int error;
    const char *finding; /* a part of the message */
} mistakes[] = {
    {"member/ is deleted", delete_member, ERR_USAGE, "member/ has been emptied"},
    {"raftkv/ is deleted", delete_data, ERR_LOCKED, "has lost the data"},
    {"member/ is replaced by an old copy", put_back_old_seal, ERR_USAGE, "member is older"},
    {"a snapshot is restored into member/", restore_snapshot, ERR_USAGE, "both etcd and RaftKV"},
};

static const char *last_line;

static void on_output(void *node, int, const char *line)
{
    last_line = text("%s", line);
    if (world.setup->telling == TELL_ALL)
        tell(((const struct node *)node)->host->name, "%s", line);
}

static const char *situation_of(const struct mistake *m)
{
    return text("seal: %s", m->name);
}

void etcd_seals_register(void)
{
    for (size_t i = 0; i < COUNT(mistakes); i++)
        coverage_add_to(LAYOUT_ETCD, situation_of(&mistakes[i]));
}

static void require_refusal(const struct mistake *m, const char *by, int status, const char *line)
{
    if (status != err_exit_status(m->error) || !strstr(line, m->finding))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "%s, but %s has the status %d: %s", m->name, by,
                 status, line);
}

/* With --initial-cluster-state existing, the member would first ask a leader whether it is a new one. */
static void try_start(struct node *n, const struct mistake *m)
{
    n->start[1] = nullptr;
    const struct arguments a = node_command_line(n);
    last_line = "";
    struct os_process *p = os_spawn(&(struct os_command){.host = n->host,
                                                         .program = &world.programs->etcd,
                                                         .arguments = a.list,
                                                         .owner = n,
                                                         .output = on_output});
    int status = os_wait(p, os_now() + REFUSAL_S * OS_S);
    require_refusal(m, "the start", status, last_line);
}

void etcd_seals_try(void)
{
    struct prng p = random_stream("seal", 0);
    const struct mistake *m = &mistakes[prng_below(&p, COUNT(mistakes))];
    struct node *chosen = nullptr;
    unsigned count = 0;
    EACH_NODE(n)
        if (n->member && n->stopping && !n->host->full_until && !damage_of(n)->id &&
            os_returned(n->process) && one_in(&p, ++count))
            chosen = n;
    if (!chosen)
        return;
    tell("operator", "%s: %s", chosen->host->name, m->name);
    os_disk_write_back(chosen->host);
    m->make(chosen->host->directory);
    int status = run_program(&world.programs->etcd,
                             text("raftkv-etcd check --temp-dir . %s", chosen->host->directory));
    require_refusal(m, "raftkv-etcd check", status, ctl_error());
    try_start(chosen, m);
    reach(situation_of(m));
}
