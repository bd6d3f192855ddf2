/*
 * Faults that the cluster must heal by itself; see fault.h. Each strikes one voter of a cluster that is whole, and lasts
 * until the cluster is whole again. A majority therefore always has intact logs and states.
 *
 * Nothing here repairs a node. A node that was stopped for the damage is started once, as a supervisor would do.
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/temp_dir.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/fault/fault.h"
#include "lib/check/run/fault/filler.h"
#include "lib/kv/state.h"

enum {
    WHOLE_MS = 10000,
    HEAL_MS = 30000,
    FILL_ENTRIES = 8192, /* in one tick */
    VERDICT_MS = 5000,   /* the time that a comparison of digests gets */
    COMPARISONS_MAX = 3,
};

/* ---- the cluster's condition ---- */

static struct fleet_member *member_named(struct fleet *c, const char *name)
{
    for (unsigned i = 0; i < c->count; i++)
        if (strcmp(c->members[i].name, name) == 0)
            return &c->members[i];
    return nullptr;
}

/* Returns the voters as a bit mask, or 0 unless the cluster is whole: no change of members is in progress, and each
 * voter is ready, and knows of no damage. `why` then says what is missing. */
static uint32_t voters_if_whole(struct fault_run *f, struct err *why)
{
    struct api_status status;
    struct api_node node;
    uint32_t voters = 0;
    int code = admin_members(f->fleet, f->site, &status, why);
    if (code == 0 && status.change.kind)
        code = err_set(why, ERR_AGAIN, "a change of members is in progress");
    for (uint32_t i = 0; code == 0 && i < status.member_count; i++) {
        const struct api_member *listed = &status.members[i];
        const struct fleet_member *m = member_named(f->fleet, listed->name);
        if (strcmp(listed->role, "voter") != 0)
            continue;
        if (!m || !fleet_member_answers(m) || admin_node(m, &node, nullptr) != 0)
            code = err_set(why, ERR_AGAIN, "%s does not answer as a member", listed->name);
        else if (node.id != listed->id)
            code = err_set(why, ERR_AGAIN, "%s has not replaced its former member", m->name);
        else if (node.damaged || node.diverged)
            code = err_set(why, ERR_AGAIN, "%s reports a flaw in its state", m->name);
        else if (!node.ready)
            code = err_set(why, ERR_AGAIN, "%s is not ready", m->name);
        else
            voters |= 1U << m->place;
    }
    return code == 0 ? voters : 0;
}

static int read_marks(const struct fleet_member *m, struct fault_marks *marks, struct err *err)
{
    struct api_node node;
    int code = admin_node(m, &node, err);
    marks->id = code == 0 ? node.id : 0;
    code = code ? code : admin_metric(m, "raftkv_repairs_total", &marks->repairs, err);
    return code ? code : admin_metric(m, "raftkv_kv_damages_total", &marks->copies, err);
}

/* ---- the beginning ---- */

static void skip(struct fault_run *f, const char *why)
{
    fault_say(f, "%sskipped: %.120s", f->text[0] ? ": " : "", why);
}

/* Waits until the cluster is whole, and chooses the victim, which is the leader at least half of the time. Returns NULL
 * if the fault is skipped. */
static struct fleet_member *choose_victim(struct fault_run *f)
{
    struct fault_damage *d = &f->damage;
    const uint64_t until = clock_now_us() + (uint64_t)WHOLE_MS * 1000;
    struct err err;
    while ((d->voters = voters_if_whole(f, &err)) == 0)
        if (clock_now_us() >= until || !fleet_wait(f->fleet, FAULT_TICK_MS)) {
            skip(f, err.text);
            return nullptr;
        }
    if (__builtin_popcount(d->voters) < FAULT_DAMAGE_VOTERS_MIN) {
        skip(f, "the cluster has too few voters");
        return nullptr;
    }
    const int leader = fault_leader(f);
    const bool leads = prng_chance(&f->prng, 1, 2) && leader >= 0 && d->voters >> leader & 1;
    struct fleet_member *m = &f->fleet->members[leads ? leader : fault_pick(f, d->voters)];
    if (read_marks(m, &d->before, &err) != 0) {
        skip(f, err.text);
        return nullptr;
    }
    d->heir = m;
    f->targets = 1U << m->place;
    fleet_data_dir(f->fleet, m, d->dir);
    fault_say_members(f, f->targets);
    return m;
}

static void take_down(struct fault_run *f, struct fleet_member *m, bool in_order)
{
    if (in_order)
        fault_stop(f, m);
    else
        fleet_member_end(f->fleet, m, SIGKILL, 0);
    fault_say(f, ", %s", in_order ? "stopped" : "killed");
    f->damage.before.copies = 0; /* the next process counts from 0 */
    fleet_member_update_seeds(f->fleet, m);
}

/* Starts the victim if it is down. If `what` is NULL, it has not been damaged, for the reason in `err`. */
static void struck(struct fault_run *f, const char *what, struct err *err)
{
    struct fleet_member *m = f->damage.heir;
    if (!what) {
        skip(f, err->text);
        fault_restart(f, f->targets);
        return;
    }
    fault_say(f, ": %s", what);
    f->heals = true;
    f->damage.began_us = clock_now_us();
    f->damage.due_us = f->damage.began_us + (uint64_t)HEAL_MS * 1000;
    f->fleet->repairs.faults++;
    if (m->state == MEMBER_DOWN && fleet_member_start(f->fleet, m, err) != 0)
        fleet_fail(f->fleet, "%s cannot be restarted: %s", m->name, err->text);
}

/* A start verifies the whole log. A node is therefore down while its log is damaged, so that its readiness proves the
 * log to be sound. */
static void begin_file(struct fault_run *f, enum damage_kind kind)
{
    char name[DAMAGE_NAME_BYTES], how[DAMAGE_TEXT_BYTES], what[sizeof(name) + sizeof(how)];
    const char *dir = f->damage.dir;
    struct err err;
    struct fleet_member *m = choose_victim(f);
    if (!m)
        return;
    const bool of_log = prng_chance(&f->prng, 1, 2);
    if (of_log || prng_chance(&f->prng, 1, 2))
        take_down(f, m, prng_chance(&f->prng, 1, 2));
    const bool found = of_log ? damage_log_file(dir, &f->prng, name) : damage_state_file(dir, name);
    int code = found ? damage_file(dir, name, kind, &f->prng, how, &err)
                     : err_set(&err, ERR_IO, "its directory has no such file");
    if (code == 0)
        snprintf(what, sizeof(what), "%s %s", name, how);
    struck(f, code == 0 ? what : nullptr, &err);
}

static void begin_bit(struct fault_run *f)
{
    begin_file(f, DAMAGE_BIT);
}

static void begin_sector(struct fault_run *f)
{
    begin_file(f, DAMAGE_SECTOR);
}

static void begin_truncated(struct fault_run *f)
{
    begin_file(f, DAMAGE_TRUNCATED);
}

static void begin_deleted(struct fault_run *f)
{
    begin_file(f, DAMAGE_DELETED);
}

static void begin_wipe(struct fault_run *f)
{
    struct err err;
    struct fleet_member *m = choose_victim(f);
    if (!m)
        return;
    take_down(f, m, false);
    temp_dir_erase(f->damage.dir, nullptr);
    struck(f, "data directory deleted", &err);
}

static void begin_divergence(struct fault_run *f)
{
    struct fault_damage *d = &f->damage;
    struct err err;
    struct fleet_member *m = choose_victim(f);
    if (!m)
        return;
    take_down(f, m, true);
    int code = damage_state_file(d->dir, d->diverged)
                   ? damage_diverge(d->dir, d->diverged, &err)
                   : err_set(&err, ERR_IO, "its directory has no state file");
    struck(f, code == 0 ? "a key added to its state" : nullptr, &err);
}

/* The spare exists only for this fault, because it would also replace a voter that another fault has paused. */
static void begin_lost_machine(struct fault_run *f)
{
    struct fault_damage *d = &f->damage;
    struct err err;
    char what[FAULT_TEXT_BYTES];
    struct fleet_member *m = choose_victim(f);
    if (!m)
        return;
    d->heir = fleet_add(f->fleet, f->site, START_SPARE, &err);
    if (!d->heir) {
        skip(f, err.text);
        return;
    }
    if (!fleet_await_ready(f->fleet, d->heir, HEAL_MS)) {
        if (!f->fleet->interrupted)
            fleet_fail(f->fleet, "the spare %s is not ready after %d s", d->heir->name,
                       HEAL_MS / 1000);
        return;
    }
    fleet_member_gone(f->fleet, m);
    temp_dir_erase(d->dir, nullptr);
    fleet_data_dir(f->fleet, d->heir, d->dir);
    d->voters ^= 1U << m->place | 1U << d->heir->place;
    snprintf(what, sizeof(what), "lost, with %s as a spare", d->heir->name);
    struck(f, what, &err);
}

/* ---- the healing ---- */

/* A member that gets a snapshot instead of the entry at that index has no digest there, so a comparison may find no
 * majority. */
static bool needs_another_comparison(const struct fault_damage *d)
{
    const uint64_t reached_us = d->due_us - (uint64_t)HEAL_MS * 1000;
    struct api_node node;
    return d->comparisons < COMPARISONS_MAX &&
           clock_now_us() >= reached_us + (uint64_t)VERDICT_MS * 1000 &&
           admin_node(d->heir, &node, nullptr) == 0 && node.ready && !node.diverged;
}

/* Members compare their digests only at the multiples of a stride, which a light load takes hours to reach. The time for
 * healing therefore starts again for as long as the log is growing towards the next one. */
static void hasten_comparison(struct fault_run *f)
{
    struct fault_damage *d = &f->damage;
    const raft_index stride = state_options_default.index_stride;
    const int place = fault_leader(f);
    struct api_node leader;
    if (place < 0 || admin_node(&f->fleet->members[place], &leader, nullptr) != 0)
        return;
    if (d->compared == 0 || (leader.commit >= d->compared && needs_another_comparison(d))) {
        d->compared = (leader.commit / stride + 1) * stride;
        d->comparisons++;
    }
    if (leader.commit >= d->compared)
        return;
    if (leader.commit > d->committed)
        d->due_us = clock_now_us() + (uint64_t)HEAL_MS * 1000;
    d->committed = leader.commit;
    const uint64_t missing = d->compared - leader.commit;
    filler_send(&f->fleet->members[place], missing < FILL_ENTRIES ? missing : FILL_ENTRIES);
}

/* A node may be ready long before it finds the damage, so its state file is verified here too. */
static int check_healed(struct fault_run *f, struct fault_marks *now, struct err *why)
{
    const struct fault_damage *d = &f->damage;
    char name[DAMAGE_NAME_BYTES];
    const bool sound = damage_state_file(d->dir, name) && strcmp(name, d->diverged) != 0 &&
                       damage_state_is_sound(d->dir, name);
    const uint32_t voters = voters_if_whole(f, why);
    if (voters == 0)
        return ERR_AGAIN;
    if (voters != d->voters)
        return err_set(why, ERR_AGAIN, "the cluster has other voters than it should");
    if (!sound)
        return err_set(why, ERR_AGAIN, "%s still has a flawed state file", d->heir->name);
    return read_marks(d->heir, now, why);
}

static enum fleet_remedy remedy_of(const struct fault_run *f, const struct fault_marks *now)
{
    const struct fault_marks *before = &f->damage.before;
    if (!(f->targets >> f->damage.heir->place & 1))
        return REMEDY_SPARE;
    if (now->id != before->id)
        return REMEDY_REPLACED;
    if (now->repairs > before->repairs)
        return REMEDY_FETCHED;
    return now->copies > before->copies ? REMEDY_COPIED : REMEDY_NONE;
}

static void tick_damage(struct fault_run *f)
{
    struct fault_damage *d = &f->damage;
    struct fleet_repairs *repairs = &f->fleet->repairs;
    struct fault_marks now;
    struct err why;
    if (!f->heals)
        return;
    const int code = check_healed(f, &now, &why);
    const uint64_t took_us = clock_now_us() - d->began_us;
    if (code == 0) {
        const enum fleet_remedy remedy = remedy_of(f, &now);
        fault_say(f, "; %s", fleet_remedy_texts[remedy]);
        repairs->healed[remedy]++;
        repairs->longest_us = took_us > repairs->longest_us ? took_us : repairs->longest_us;
        d->heir->votes = true;
        f->heals = false;
    } else if (clock_now_us() >= d->due_us) {
        fleet_fail(f->fleet, "the cluster has not healed %d s after the fault %s: %.160s",
                   HEAL_MS / 1000, f->fault->name, why.text);
    } else if (d->diverged[0]) {
        hasten_comparison(f);
    }
}

#define DAMAGE(name, summary, begin)                                                               \
    {name, summary, FAULT_OF_PROCESS | FAULT_OF_HEALING, begin, tick_damage, nullptr}

const struct fault fault_bit_flip =
    DAMAGE("bit-flip", "flip a bit in a member's state or log", begin_bit);
const struct fault fault_lost_sector =
    DAMAGE("lost-sector", "zero a sector of a member's state or log", begin_sector);
const struct fault fault_truncated_file =
    DAMAGE("truncated-file", "cut a file of a member's state or log short", begin_truncated);
const struct fault fault_deleted_file =
    DAMAGE("deleted-file", "delete a file of a member's state or log", begin_deleted);
const struct fault fault_wipe = DAMAGE("wipe", "delete a member's data directory", begin_wipe);
const struct fault fault_divergence =
    DAMAGE("divergence", "add a key to one member's state", begin_divergence);
const struct fault fault_lost_machine =
    DAMAGE("lost-machine", "lose a member for good, while a spare runs", begin_lost_machine);
