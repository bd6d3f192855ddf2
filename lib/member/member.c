/* The life cycle and the periodic work of a member; see member.h. */
#include <stddef.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/archives.h"
#include "lib/member/change_guard_internal.h"
#include "lib/member/copies.h"
#include "lib/member/etcd_urls.h"
#include "lib/member/former_timeout.h"
#include "lib/member/listed_nodes.h"
#include "lib/member/log_reads.h"
#include "lib/member/peer_urls.h"
#include "lib/member/timings.h"
#include "lib/member/tls_names.h"
#include "lib/replica/hand_over.h"

enum { MEMBER_SECOND_US = 1000000 };

/* ---- fatal errors ---- */

/* Only damage gets advice. ERR_CORRUPT also stands for files that are intact but belong elsewhere,
 * and for etcd's own files, which the salvage cannot read. Those have other causes, or none. */
const char *member_damage_advice(const struct err *err)
{
    if (err->code != ERR_CORRUPT ||
        (err->cause != CAUSE_DAMAGED && err->cause != CAUSE_WRONG_CHECKSUM))
        return nullptr;
    return "if no other member has the data, 'raftkv-check recover --salvage' or "
           "'raftkv-etcd export --salvage' saves all that is readable";
}

static void end_process(struct member *me, const struct err *err,
                        void (*heal)(struct member *me, const struct err *err))
{
    const char *advice = member_damage_advice(err);
    if (me)
        heal(me, err);
    if (advice)
        log_error("fatal", "code=%s what=\"%s\" advice=\"%s\"", err_name(err->code), err->text,
                  advice);
    else
        log_error("fatal", "code=%s what=\"%s\"", err_name(err->code), err->text);
    log_stop();
    _exit(err_exit_status(err->code));
}

void member_fatal(void *member, const struct err *err)
{
    end_process(member, err, heal_state_failed);
}

int member_read_damaged(struct member *me, struct err *err)
{
    return me ? heal_read_failed(me, err) : err->code;
}

void member_log_fatal(void *member, const struct err *err)
{
    end_process(member, err, heal_log_failed);
}

void member_give_up(struct member *me, const struct err *err)
{
    me->failed = true;
    me->fatal = *err;
    loop_stop(me->loop);
}

/* ---- other members ---- */

void member_name_cluster(struct member *me, struct digest id)
{
    me->cluster_id = id;
    hex128(id, me->site.cluster);
}

const struct member_address *member_leader(const struct member *me)
{
    raft_id leader = member_has_replica(me) ? raft_leader(replica_raft(me->replica)) : 0;
    return leader != 0 ? member_address_of(me, leader) : nullptr;
}

const char *member_name_of(const struct member *me, raft_id id)
{
    const struct member_address *a =
        id != 0 && member_has_replica(me) ? replica_address(me->replica, id) : nullptr;
    return a ? a->name : "";
}

/* ---- periodic work ---- */

bool member_paused(const struct member *me)
{
    return me->faults && faults_have(me->faults, API_FAULT_PAUSE) && !member_stopping(me);
}

void member_wake(struct member *me)
{
    if (member_has_replica(me))
        loop_timer_at(me->tick, replica_wake_us(me->replica));
}

static void note_progress(struct member *me, uint64_t now_us)
{
    if (me->machine && machine_computes(me->machine, now_us))
        replica_apply_busy(me->replica, now_us);
    if (me->disk)
        replica_log_moved(me->replica, disk_synced_us(me->disk));
}

static void tick_due(void *argument)
{
    struct member *me = argument;
    if (member_has_replica(me) && !member_paused(me)) {
        uint64_t now_us = clock_now_us();
        space_tick(me, now_us);
        note_progress(me, now_us);
        replica_tick(me->replica, now_us, clock_wall_ms());
    }
}

static void note_commit(struct member *me)
{
    const struct raft *raft = replica_raft(me->replica);
    const raft_index commit = raft_commit_index(raft);
    if (commit > me->commit_noted)
        disk_commit(me->disk, (struct log_commit){commit, raft_term_at(raft, commit)});
    me->commit_noted = commit;
}

bool member_iterate(struct member *me, uint64_t now_us)
{
    if (!member_has_replica(me) || member_paused(me))
        return false;
    space_iterate(me, now_us);
    note_progress(me, now_us);
    upgrade_iterate(me, now_us);
    change_guard_iterate(me, now_us);
    replica_iterate(me->replica, now_us, clock_wall_ms());
    note_commit(me);
    heal_iterate(me);
    tls_names_iterate(me);
    changes_iterate(me, now_us);
    log_reads_iterate(me, now_us);
    peer_errors_iterate(me);
    timings_iterate(me->timings, now_us);
    availability_iterate(me, now_us);
    addresses_iterate(me, now_us);
    return true;
}

void member_end_iteration(struct member *me)
{
    if (!member_paused(me))
        member_wake(me);
    if (me->disk)
        worker_flush(disk_worker(me->disk));
    if (me->machine)
        machine_hand_over(me->machine);
}

static void expired_known(struct work *w)
{
    struct machine_expired *e = (struct machine_expired *)w;
    struct member *me = e->owner;
    me->expired_asked = false;
    if (member_has_replica(me))
        replica_sessions_expired(me->replica, e->ids, e->count, clock_now_us());
}

static void second_passed(void *argument)
{
    struct member *me = argument;
    uint64_t now_us = clock_now_us();
    loop_timer_at(me->second, now_us + MEMBER_SECOND_US);
    if (member_paused(me))
        return;
    heal_poll(me, now_us);
    archives_poll(me->archives, now_us);
    space_poll(me, now_us);
    if (member_service(me) >= SERVICE_CLOSED && raft_leader_ready(replica_raft(me->replica)) &&
        !me->expired_asked && !replica_installing(me->replica)) {
        me->expired_asked = true;
        me->expired.work.done = expired_known;
        me->expired.owner = me;
        me->expired.cluster_time_ms = replica_cluster_time_ms(me->replica, now_us);
        machine_post_expired(me->machine, &me->expired);
    }
    if (member_has_replica(me))
        replica_probe_disk(me->replica, now_us);
    if (me->snapshots)
        snapshots_poll(me, now_us);
    joining_poll(me, now_us);
    availability_poll(me, now_us);
    addresses_poll(me, now_us);
    copies_poll(me, now_us);
    listed_nodes_poll(me, now_us);
    etcd_urls_poll(me, now_us);
    former_timeout_poll(me->former_timeout, now_us);
    peer_transport_look_up(me->transport);
}

/* ---- life cycle ---- */

static kv_version site_applied(const struct api_site *site)
{
    const struct member *me =
        (const struct member *)((const char *)site - offsetof(struct member, site));
    /* The version of an incomplete copy may be its own, which says nothing about the source. That of a cluster
     * which is not open yet may fall. */
    return member_service(me) >= SERVICE_GATED &&
                   replica_header(me->replica)->mirror_role != MIRROR_COPYING
               ? replica_applied_version(me->replica)
               : 0;
}

struct member *member_new(struct loop *loop, const struct member_options *options)
{
    struct member *me = mem_zalloc(sizeof(*me));
    me->options = *options;
    me->loop = loop;
    me->site = (struct api_site){.name = options->name, .term = "0", .applied = site_applied};
    me->auth = auth_new();
    me->started_us = clock_now_us();
    me->tick = loop_timer_new(loop, tick_due, me);
    me->second = loop_timer_new(loop, second_passed, me);
    me->space = space_new();
    me->ballast = ballast_new(me);
    me->peer_errors = peer_errors_new();
    me->availability = availability_new();
    me->gate = upgrade_gate_new();
    me->said = member_io_said_new();
    me->etcd_urls = etcd_urls_new(me);
    me->copies = copies_new(me);
    me->listed_nodes = listed_nodes_new();
    me->healing = heal_new(me);
    me->archives = archives_new(me);
    me->timings = timings_new(me);
    me->names = tls_names_new(me);
    me->dropin = options->etcd ? dropin_new(me) : nullptr;
    if (options->faults) {
        me->faults = faults_new(member_peer_at, me);
        log_warn("faults enabled",
                 "what=\"any client that can reach this port can make this node fail\"");
    }
    return me;
}

void member_attach(struct member *me, const struct member_clients *clients)
{
    me->clients = *clients;
}

void member_run(struct member *me)
{
    second_passed(me);
}

void member_shutdown(struct member *me)
{
    me->stopping = true;
    if (!member_has_replica(me))
        return;
    replica_shutdown(me->replica);
    if (raft_state(replica_raft(me->replica)) == RAFT_LEADER)
        /* This fails if there is no other voter. */
        replica_transfer(me->replica, 0, clock_now_us(), nullptr);
}

bool member_transferring(const struct member *me)
{
    return member_has_replica(me) && raft_handing_over(replica_raft(me->replica));
}

/* The replica is freed first. It answers the writes that it has proposed with an unknown
 * outcome, and any work that the threads complete afterwards is discarded. */
void member_leave(struct member *me)
{
    if (me->faults)
        faults_clear(me->faults); /* a stalled disk would otherwise block the stop forever */
    forming_stop(me);
    copies_leave(me->copies);
    heal_leave(me->healing);
    dropin_leave(me->dropin);
    etcd_urls_stop(me);
    replica_free(me->replica);
    me->replica = nullptr;
    member_enter(me, MEMBER_LEFT);
    log_reads_stop(me);
    snapshots_leave(me);
    if (me->done)
        done_run(me->done);
    if (me->transport)
        peer_transport_free(me->transport); /* ends the calls in flight, and runs their callbacks */
    change_guard_stop(me);
    changes_stop(me);
}

void member_close(struct member *me)
{
    struct err err = {};
    heal_close(me->healing);
    copies_close(me->copies);
    peer_urls_close(me);
    dropin_close(me->dropin);
    etcd_urls_close(me);
    former_timeout_close(me->former_timeout);
    archives_close(me->archives);
    tls_names_close(me);
    snapshots_stop(me);
    machine_stop(me->machine);
    me->machine = nullptr;
    disk_stop(me->disk);
    me->disk = nullptr;
    ballast_stop(me->ballast);
    if (me->done)
        done_run(me->done);
    mem_free(me->snapshots);
    if (me->log_store && log_store_close(me->log_store, &err) != 0)
        log_warn("closing raft.db", "what=\"%s\"", err.text);
}

void member_free(struct member *me)
{
    done_queue_free(me->done);
    if (me->dir)
        data_dir_close(me->dir);
    loop_timer_free(me->tick);
    loop_timer_free(me->second);
    heal_free(me->healing);
    archives_free(me->archives);
    timings_free(me->timings);
    tls_names_free(me->names);
    etcd_urls_free(me->etcd_urls);
    former_timeout_free(me->former_timeout);
    copies_free(me->copies);
    listed_nodes_free(me->listed_nodes);
    peer_urls_free(me);
    dropin_free(me->dropin);
    mem_free(me->space);
    mem_free(me->ballast);
    mem_free(me->peer_errors);
    mem_free(me->availability);
    mem_free(me->gate);
    mem_free(me->said);
    faults_free(me->faults);
    auth_free(me->auth);
    mem_free(me);
}

/* ---- accessors ---- */

const struct err *member_failure(const struct member *me)
{
    return me->failed ? &me->fatal : nullptr;
}

bool member_leads_damaged(const struct member *me)
{
    return heal_state_is_damaged(me) && raft_state(replica_raft(me->replica)) == RAFT_LEADER;
}

bool member_tls_only(const struct member *me)
{
    return me->options.tls && !me->options.tls_transition;
}

const struct member_options *member_options(const struct member *me)
{
    return &me->options;
}

raft_id member_id(const struct member *me)
{
    return me->id;
}

struct digest member_cluster(const struct member *me)
{
    return me->cluster_id;
}

struct api_site *member_site(struct member *me)
{
    return &me->site;
}

const struct auth *member_auth(const struct member *me)
{
    return me->auth;
}

struct replica *member_replica(const struct member *me)
{
    return me->replica;
}

struct machine *member_machine(const struct member *me)
{
    return me->machine;
}

struct disk *member_disk(const struct member *me)
{
    return me->disk;
}

struct faults *member_faults(const struct member *me)
{
    return me->faults;
}

struct link member_link(const struct member *me)
{
    return (struct link){me->client};
}

uint64_t member_data_format(const struct member *me)
{
    return member_state(me) == MEMBER_RUNNING ? state_format(replica_header(me->replica)) : 0;
}

const struct kv_restored *member_restored(const struct member *me)
{
    return &me->restored;
}

uint64_t member_started_us(const struct member *me)
{
    return me->started_us;
}

bool member_stopping(const struct member *me)
{
    return me->stopping;
}
