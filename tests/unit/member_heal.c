/* Each condition under which a member keeps its state, its log or its cluster; see lib/store/deletions.md. */
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/replica/replica_internal.h"
#include "tests/unit/member_rig.h"

enum { BRIEFLY_S = 10, PATIENCE_S = HEAL_PATIENCE_US / SECOND };

#define DIVERGED_FILE "diverged.0000000000000002.kv.1.db"

static const struct err damage = {.code = ERR_CORRUPT, .cause = CAUSE_DAMAGED, .text = "damage"};

static enum repair_need stored_need(void)
{
    struct repair_record r;
    REQUIRE(repair_record_read(w.me.dir, &r, nullptr) == 0);
    return r.need;
}

static const char *path_of(const char *name)
{
    static char path[1024];
    snprintf(path, sizeof(path), "%s/%s", data_dir_path(w.me.dir), name);
    return path;
}

static void commit_entries(int count)
{
    for (int i = 0; i < count; i++)
        rig_put_now(w.rig, LEADER, "k", "v");
    rig_run(w.rig, 2 * RIG_HEARTBEAT);
}

static void compact_log(void)
{
    w.me.replica->options.trailing_entries = 0;
    rig_checkpoint(w.rig, SELF);
}

/* ---- commit conflicts ---- */

static raft_term term_now(void)
{
    return raft_term_current(rig_core(w.rig, SELF));
}

/* Returns a history in which the member's last committed entry has that term. */
static struct term_history history(raft_term term, uint64_t nonce)
{
    struct term_history h = {};
    term_history_end_at(&h, raft_commit_index(rig_core(w.rig, SELF)), term);
    h.runs[0].nonce = nonce;
    return h;
}

static void hear_terms(struct term_history h)
{
    char text[TERM_HISTORY_BYTES];
    term_history_encode(&h, LEADER, text);
    heal_terms_told(&w.me, LEADER, text);
}

static void begin_conflict(void)
{
    hear_terms(history(term_now() + 1, 0));
    REQUIRE(heal_has_conflict(&w.me));
}

static void conflict_lasts(void)
{
    struct member *me = begin(3);
    const struct term_history none = {};
    struct err err = damage;
    begin_conflict();
    for (int starts = 0; starts < 2; starts++, restart()) {
        CHECK(replica_diverged(me->replica));
        heal_state_damaged(me, "damage");
        CHECK_EQ(run(BRIEFLY_S), 0);
        CHECK_EQ(stored_need(), REPAIR_CONFLICT);
        CHECK(!heal_admits_snapshot(me, &none));
    }
    CHECK_EQ(heal_take_log_error(me, &err), ERR_CORRUPT);
    heal_snapshot_installed(me, LEADER, &none); /* one that had begun before the conflict */
    CHECK_EQ(stored_need(), REPAIR_CONFLICT);
    replica_digests_forget(me->replica); /* as that installation does */
    heal_iterate(me);
    CHECK(replica_diverged(me->replica));
    finish();
}

static void conflict_is_stored_at_once(void)
{
    begin(3);
    begin_conflict();
    restart();
    CHECK(heal_has_conflict(&w.me));
    finish();
}

static void copy_ends_no_conflict(void)
{
    begin(3);
    begin_conflict();
    w.damages_copied = 1;
    run(1);
    CHECK_EQ(stored_need(), REPAIR_CONFLICT);
    finish();
}

/* A thread that fails keeps the mutex, because its process ends. */
static bool restarts_after(void (*failed)(struct member *, const struct err *))
{
    failed(&w.me, &damage);
    pthread_mutex_unlock(&w.me.healing->mutex);
    return w.restarts;
}

static void fatal_damage_ends_no_conflict(void)
{
    void (*const failures[])(struct member *, const struct err *) = {heal_state_failed,
                                                                     heal_log_failed};
    for (size_t i = 0; i < 2; i++) {
        begin(3);
        CHECK(restarts_after(failures[i]));
        finish();
        begin(3);
        begin_conflict();
        CHECK(!restarts_after(failures[i]));
        CHECK_EQ(stored_need(), REPAIR_CONFLICT);
        finish();
    }
}

static void history_follows_the_log(void)
{
    struct member *me = begin(3);
    const raft_term first = term_now();
    commit_entries(3);
    const raft_index last_of_first = applied_index();
    REQUIRE(replica_transfer(rig_replica(w.rig, LEADER), 3, w.rig->now_us, nullptr) == 0);
    rig_run(w.rig, RIG_ELECTION);
    REQUIRE(replica_transfer(rig_replica(w.rig, 3), LEADER, w.rig->now_us, nullptr) == 0);
    rig_run(w.rig, RIG_ELECTION);
    commit_entries(100);
    struct term_history h = {};
    term_history_follow(&h, replica_raft(me->replica));
    REQUIRE(h.count >= 3 && h.last == applied_index());
    const struct term_run *run = &h.runs[h.count - 3];
    CHECK(run[0].term == first && run[1].first == last_of_first + 1);
    CHECK(run[2].term == term_now() && run[2].first == last_of_first + 2);
    compact_log();
    h = (struct term_history){};
    term_history_follow(&h, replica_raft(me->replica));
    CHECK(h.count == 1 && h.runs[0].first == raft_snapshot_index(replica_raft(me->replica)));
    finish();
}

static void append_shows_conflict(void)
{
    struct member *me = begin(3);
    struct rig_snapshot *s = rig_snapshot_take(w.rig, LEADER);
    const raft_index commit = s->cut.index;
    rig_stop(w.rig, LEADER);
    rig_feed(w.rig,
             (struct raft_message){.type = RAFT_APPEND,
                                   .from = LEADER,
                                   .to = SELF,
                                   .term = s->cut.term + 1,
                                   .prev_index = commit,
                                   .prev_term = s->cut.term + 1},
             1, 1, 0);
    CHECK(replica_diverged(me->replica));
    s->cut.index += 10;
    s->cut.term++;
    CHECK_EQ(rig_snapshot_give(w.rig, SELF, s), ERR_NOT_FOUND);
    CHECK(!heal_admits_snapshot(me, &(struct term_history){}));
    CHECK_EQ(stored_need(), REPAIR_CONFLICT);
    rig_settle(w.rig);
    finish();
}

static void nonce_outlasts_restart(void)
{
    struct member *me = begin(3);
    const struct term_history first = history(term_now(), 11), second = history(term_now(), 13);
    hear_terms(first);
    restart();
    CHECK(heal_admits_snapshot(me, &first));
    CHECK(!heal_admits_snapshot(me, &second));
    finish();
}

static void base_of_log_is_recalled(void)
{
    struct member *me = begin(3);
    const struct term_history other = history(term_now() + 1, 0);
    me->stored.snapshot_index = other.last;
    me->stored.snapshot_term = term_now();
    restart();
    CHECK(term_history_conflicts(&me->healing->terms, &other));
    finish();
}

static void history_comes_with_snapshot(void)
{
    struct member *me = begin(3);
    struct term_history senders = history(term_now(), 11);
    term_history_end_at(&senders, senders.last + 1, term_now() + 1);
    const struct term_history other = history(term_now(), 13);
    heal_snapshot_installed(me, LEADER, &senders);
    restart();
    CHECK(!heal_admits_snapshot(me, &other));
    finish();
}

static void leaders_draw_nonces(void)
{
    struct term_history drawn[3];
    for (size_t i = 0; i < 3; i++) {
        struct member *me = begin(3);
        set_replica(rig_replica(w.rig, LEADER));
        heal_iterate(me);
        drawn[i] = me->healing->terms;
        CHECK_EQ(count_files(LOG_TERMS_NAME), 1);
        finish();
    }
    CHECK(term_history_conflicts(&drawn[0], &drawn[1]) ||
          term_history_conflicts(&drawn[0], &drawn[2]));
}

static void leader_leaves_earlier_terms(void)
{
    struct member *me = begin(3);
    me->healing->terms = history(term_now() - 1, 0); /* its own first entry is not committed yet */
    set_replica(rig_replica(w.rig, LEADER));
    heal_iterate(me);
    CHECK_EQ(me->healing->terms.runs[0].nonce, 0);
    finish();
}

/* The helper thread has written the whole state, or only its first byte. `crc` is 0 in an offer. */
static void receive(raft_id from, raft_term term, uint32_t crc, bool whole)
{
    struct snapshot_receive *r = &w.snapshots.receive;
    const struct snapshot_info info = {.index = applied_index() + 1,
                                       .term = term,
                                       .bytes = STATE_BYTES,
                                       .crc = crc,
                                       .membership = w.rig->first};
    REQUIRE(snapshots_receive_piece(&w.me, from, &info, 0, slice_str("x")));
    r->next = whole ? STATE_BYTES : 1;
    r->verified = info;
    w.helped(&r->work);
}

static void received_state_shows_conflict(void)
{
    struct member *me = begin(3);
    receive(LEADER, term_now() - 1, 1, true);
    w.helped(&w.snapshots.receive.work);
    CHECK(heal_has_conflict(me) && !replica_installing(me->replica));
    CHECK_EQ(w.deleted[DELETE_RECEIVED], 1);
    finish();
}

static void source_shows_conflict(void)
{
    struct member *me = begin(3);
    w.played[LEADER].terms = history(term_now() + 1, 0);
    heal_state_damaged(me, "damage");
    CHECK_EQ(run(BRIEFLY_S), 0);
    CHECK_EQ(stored_need(), REPAIR_CONFLICT);
    finish();
}

/* ---- the source of a repair ---- */

/* Each letter is a member, of which the first leads and the second needs a state:
 *
 *     a b  it has that digest     -  it is silent       0  it has no state       r  it is removed
 *     d    its state is damaged   q  it has diverged    s  it has other sessions
 *     o    it is of another cluster                     u  it does not list the second
 *     l    it is a learner
 *
 * Those of the last three lines have the digest a. */
static void play(const char *members)
{
    for (raft_id id = 1; members[id - 1]; id++) {
        const char c = members[id - 1];
        w.played[id] = (struct played){.silent = c == '-',
                                       .stateless = c == '0',
                                       .removed = c == 'r',
                                       .damaged = c == 'd',
                                       .diverged = c == 'q',
                                       .of_other_cluster = c == 'o',
                                       .omits_self = c == 'u',
                                       .digest = c == 'b',
                                       .sessions = c == 's'};
        if (c == 'l')
            w.me.replica->membership.configuration.members[id - 1].flags = 0;
    }
}

static struct member *begin_repair(const char *members, enum repair_need need)
{
    struct member *me = begin((raft_id)strlen(members));
    play(members);
    if (need == REPAIR_DIVERGED)
        replica_mark_diverged(me->replica, w.rig->now_us);
    else
        heal_state_damaged(me, "damage");
    return me;
}

static void sources(void)
{
    enum when { AT_ONCE, AFTER_A_MINUTE, NEVER };
    static const struct {
        const char *members;
        enum repair_need need;
        enum when when;
        bool confirmed;
    } rows[] = {
        {"a.a", REPAIR_DAMAGED, AT_ONCE, true},  {"a.a", REPAIR_DIVERGED, AT_ONCE, true},
        {"a.0", REPAIR_DAMAGED, AT_ONCE, false}, {"a.0", REPAIR_DIVERGED, NEVER, false},
        {"a.-", REPAIR_DIVERGED, NEVER, false},  {"a.-", REPAIR_DAMAGED, AFTER_A_MINUTE, false},
        {"a.b", REPAIR_DAMAGED, NEVER, false},   {"a.s", REPAIR_DAMAGED, NEVER, false},
        {"a.q", REPAIR_DIVERGED, NEVER, false},  {"a.r", REPAIR_DIVERGED, NEVER, false},
        {"q.0", REPAIR_DAMAGED, NEVER, false},   {"d.d", REPAIR_DAMAGED, NEVER, false},
        {"o.o", REPAIR_DAMAGED, NEVER, false},   {"0.u", REPAIR_DAMAGED, NEVER, false},
        {"a.ab", REPAIR_DAMAGED, NEVER, false},  {"a.aab", REPAIR_DAMAGED, AT_ONCE, true},
        {"a.l-", REPAIR_DIVERGED, NEVER, false},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        case_row("%s, need %d", rows[i].members, (int)rows[i].need);
        const struct member *me = begin_repair(rows[i].members, rows[i].need);
        const enum when when = run(BRIEFLY_S) ? AT_ONCE : run(PATIENCE_S) ? AFTER_A_MINUTE : NEVER;
        CHECK_EQ(when, rows[i].when);
        CHECK_EQ(me->healing->transfer.confirmed, rows[i].confirmed);
        finish();
    }
}

static void source_must_reach_the_log(void)
{
    begin(3);
    commit_entries(100);
    compact_log();
    heal_state_damaged(&w.me, "damage");
    w.played[LEADER].lags = w.played[3].lags = true;
    CHECK_EQ(run(BRIEFLY_S), 0);
    finish();
}

static void repair_needs_permission(void)
{
    begin_repair("a.a", REPAIR_DAMAGED)->options.heal_limit = 0;
    CHECK_EQ(run(BRIEFLY_S), 0);
    finish();
    begin_repair("a.a", REPAIR_DIVERGED)->options.heal = MEMBER_HEAL_OFF;
    CHECK_EQ(run(BRIEFLY_S), 0);
    CHECK_EQ(stored_need(), REPAIR_DIVERGED);
    finish();
}

static void repair_needs_damage(void)
{
    struct member *me = begin(3);
    struct err err = {.code = ERR_IO, .text = "the state cannot be opened"};
    CHECK_EQ(heal_take_state_error(me, &err), ERR_IO);
    CHECK(!heal_state_is_damaged(me));
    finish();
}

static void dispute_lasts(void)
{
    begin_repair("a.b", REPAIR_DAMAGED);
    CHECK_EQ(run(BRIEFLY_S), 0);
    restart();
    play("a.-");
    CHECK_EQ(run(BRIEFLY_S + PATIENCE_S), 0);
    play("a.0");
    CHECK_EQ(run(BRIEFLY_S), LEADER);
    finish();
}

/* ---- making room ---- */

static bool makes_room(raft_id sender, uint32_t crc, uint64_t free_bytes)
{
    w.free_bytes = free_bytes;
    w.closed = nullptr;
    receive(sender, term_now(), crc, false);
    CHECK_EQ(w.deleted[DELETE_DAMAGED], 0); /* not while the state is open */
    if (w.closed)
        w.closed(&w.snapshots);
    const bool deleted = w.deleted[DELETE_DAMAGED] > 0;
    finish();
    return deleted;
}

static struct member *fetches(const char *members, enum repair_need need, enum damage_extent extent)
{
    struct member *me = begin_repair(members, need);
    if (extent != EXTENT_USABLE)
        heal_state_unusable(me, extent, &damage);
    REQUIRE(run(BRIEFLY_S) != 0);
    return me;
}

static void room_needs_a_read_state(void)
{
    fetches("a.a", REPAIR_DAMAGED, EXTENT_USABLE);
    CHECK(makes_room(LEADER, 1, SNAPSHOT_RESERVE));
    fetches("a.a", REPAIR_DAMAGED, EXTENT_USABLE);
    CHECK(!makes_room(LEADER, 0, SNAPSHOT_RESERVE)); /* an offer */
    fetches("a.a", REPAIR_DAMAGED, EXTENT_USABLE);
    CHECK(!makes_room(3, 1, SNAPSHOT_RESERVE)); /* not the member that was checked */
    begin_repair("a.a", REPAIR_DAMAGED);
    w.leaderless = true; /* so the state is read as a backup */
    REQUIRE(run(BRIEFLY_S) != 0);
    CHECK(!makes_room(w.fetches_from, 1, SNAPSHOT_RESERVE));
}

static void room_must_be_needed_and_suffice(void)
{
    fetches("a.a", REPAIR_DAMAGED, EXTENT_USABLE);
    CHECK(!makes_room(LEADER, 1, SNAPSHOT_RESERVE + STATE_BYTES));
    fetches("a.a", REPAIR_DAMAGED, EXTENT_USABLE);
    CHECK(!makes_room(LEADER, 1, SNAPSHOT_RESERVE - STATE_BYTES));
}

static void room_needs_the_verdict(void)
{
    fetches("a.a", REPAIR_DIVERGED, EXTENT_USABLE);
    CHECK(!makes_room(LEADER, 1, SNAPSHOT_RESERVE));
    fetches("a.q", REPAIR_DAMAGED, EXTENT_USABLE); /* unconfirmed */
    CHECK(!makes_room(LEADER, 1, SNAPSHOT_RESERVE));
    fetches("a.0", REPAIR_DAMAGED, EXTENT_HALTED); /* it is the third member's turn */
    CHECK(!makes_room(LEADER, 1, SNAPSHOT_RESERVE));
    fetches("a.0", REPAIR_DAMAGED, EXTENT_ABSENT); /* of two without a state, it has the lower id */
    CHECK(makes_room(LEADER, 1, SNAPSHOT_RESERVE));
    fetches("0.a", REPAIR_DAMAGED, EXTENT_ABSENT);
    w.me.healing->transfer.is_snapshot = true;
    CHECK(!makes_room(3, 1, SNAPSHOT_RESERVE));
}

static void room_needs_a_stored_finding(void)
{
    begin_repair("a.a", REPAIR_DAMAGED);
    w.renames_fail = true;
    REQUIRE(run(BRIEFLY_S) != 0);
    CHECK(!makes_room(LEADER, 1, SNAPSHOT_RESERVE));
}

/* ---- the state that a snapshot replaces ---- */

static void install(void)
{
    w.snapshots.receive.generation = 2;
    snapshots_install(&w.me, 2, &(struct snapshot_cut){});
    w.closed(&w.snapshots);
    w.snapshots.install.work.done(&w.snapshots.install.work);
}

static void replaced_state_is_kept(void)
{
    begin_repair("a.a", REPAIR_DIVERGED); /* which no poll has seen yet */
    install();
    CHECK(count_files(DIVERGED_FILE) == 1 && w.deleted[DELETE_OTHERS] == 1);
    finish();
    begin_repair("a.a", REPAIR_DAMAGED);
    install();
    CHECK_EQ(access(path_of(DAMAGED_FOLDER "/kv.1.db"), F_OK), 0);
    heal_poll(&w.me, w.rig->now_us);
    CHECK_EQ(w.deleted[DELETE_KEPT], 0);
    w.disk_free = 0;
    heal_poll(&w.me, w.rig->now_us);
    CHECK_EQ(w.deleted[DELETE_KEPT], 1);
    finish();
}

/* The member starts while the disk of its linked state is not mounted, and the disk comes back during the repair. */
static void hide_state(void)
{
    struct member *me = begin(3);
    struct err err = damage;
    REQUIRE(unlink(path_of("kv.1.db")) == 0 && symlink("mounted", path_of("kv.1.db")) == 0);
    set_replica(nullptr);
    REQUIRE(heal_resume(me, &err) == 0 && heal_take_state_error(me, &err) == 0);
    set_replica(rig_replica(w.rig, SELF));
    heal_replica_started(me);
    write_file("mounted");
    REQUIRE(run(BRIEFLY_S) == LEADER);
}

static void hidden_state_is_kept(void)
{
    hide_state();
    CHECK(!makes_room(LEADER, 1, SNAPSHOT_RESERVE));
    hide_state();
    heal_snapshot_begins(&w.me);
    CHECK(count_files("kv.1.db") == 0 && count_files("mounted") == 1);
    finish();
    hide_state();
    CHECK_EQ(heal_snapshot_committed(&w.me, nullptr), 0);
    CHECK(access(path_of(DAMAGED_FOLDER "/kv.1.db"), F_OK) != 0 && count_files("mounted") == 1);
    finish();
}

static void diverged_state_survives_crash(void)
{
    struct member *me = begin_repair("a.a", REPAIR_DIVERGED);
    run(1);
    restart();
    CHECK(replica_diverged(me->replica));
    me->kv_generation = 2;
    restart();
    CHECK(count_files(DIVERGED_FILE) == 1 && stored_need() == REPAIR_NOTHING);
    finish();
}

static void diverged_state_survives_failed_rename(void)
{
    struct member *me = begin_repair("a.a", REPAIR_DIVERGED);
    struct err err = {};
    run(1);
    w.renames_fail = true;
    install();
    CHECK(w.restarts && w.deleted[DELETE_OTHERS] == 0);
    me->stored.kv_generation = 2;
    CHECK(heal_resume(me, &err) != 0);
    CHECK_EQ(stored_need(), REPAIR_DIVERGED);
    finish();
}

static void finding_is_stored_before_snapshot(void)
{
    struct member *me = begin_repair("a.a", REPAIR_DAMAGED);
    CHECK(heal_admits_snapshot(me, &(struct term_history){}));
    CHECK_EQ(stored_need(), REPAIR_DAMAGED);
    finish();
}

static void finding_holds_the_log(void)
{
    for (unsigned polls = 0; polls < 2; polls++) {
        begin(3);
        commit_entries(100);
        heal_state_damaged(&w.me, "damage");
        run(polls);
        compact_log();
        CHECK_EQ(w.rig->nodes[SELF].compactions, 0);
        finish();
    }
}

/* ---- giving up a member's files ---- */

/* The status of a sound cluster, in which the member `id` has this node's place and is silent. */
static struct api_status *status_with(raft_id id)
{
    static struct api_status s;
    s = (struct api_status){
        .has_cluster = true, .cluster = w.rig->cluster_id, .leader = "n1", .commit = 1};
    for (raft_id i = 1; i <= 3; i++) {
        struct api_member *m = &s.members[s.member_count++];
        *m = (struct api_member){.id = i == SELF ? id : i,
                                 .role = "voter",
                                 .state = "follower",
                                 .match = 1,
                                 .reachable = i != SELF};
        snprintf(m->name, sizeof(m->name), "n%d", (int)i);
        snprintf(m->url, sizeof(m->url), "http://n%d", (int)i);
    }
    return &s;
}

/* The reasons for a node to keep its files in place. */
enum reason {
    NO_REASON,
    HEALS_ONLY_STATE,
    HAS_CONFLICT,
    LOG_IS_LINKED,
    AT_LIMIT,
    NO_LEADER,
    OTHER_CLUSTER,
    PLACE_ANSWERS,
    OTHER_NAME,
    OTHER_URL,
    COMMON_REASONS,
    /* for a damaged log */
    NO_DAMAGE = COMMON_REASONS,
    FOLDER_IS_USERS,
    LOG_REASONS,
    /* for a volume that has come back */
    NO_RECORD = COMMON_REASONS,
    DISPLACED,
    STILL_LISTED,
    LATE_CONFLICT,
    VOLUME_REASONS
};

static struct api_status *arrange(int reason, raft_id id)
{
    struct member *me = begin(3);
    struct api_status *s = status_with(id);
    case_row("reason %d", reason);
    switch (reason) {
    case HEALS_ONLY_STATE: me->options.heal = MEMBER_HEAL_STATE; break;
    case HAS_CONFLICT: begin_conflict(); break;
    case LOG_IS_LINKED:
        REQUIRE(unlink(path_of("raft.db")) == 0 && symlink("elsewhere", path_of("raft.db")) == 0);
        break;
    case AT_LIMIT: me->options.heal_limit = 0; break;
    case NO_LEADER: s->leader[0] = '\0'; break;
    case OTHER_CLUSTER: s->cluster.lo++; break;
    case PLACE_ANSWERS: s->members[SELF - 1].reachable = true; break;
    case OTHER_NAME: s->members[SELF - 1].name[0] = 'm'; break;
    case OTHER_URL: s->members[SELF - 1].url[strlen("http://")] = 'm'; break;
    default: break;
    }
    return s;
}

static void damaged_log_is_kept(void)
{
    for (int reason = NO_REASON; reason < LOG_REASONS; reason++) {
        const struct api_status *s = arrange(reason, SELF);
        struct err err = damage;
        if (reason == NO_DAMAGE)
            err.cause = CAUSE_OTHER_RELEASE;
        if (reason == FOLDER_IS_USERS)
            write_file(DAMAGED_FOLDER);
        set_replica(nullptr);
        if (heal_take_log_error(&w.me, &err) == 0) {
            heal_start(&w.me);
            run(1);
            answer_status(s);
        }
        CHECK_EQ(stored_need() == REPAIR_MOVING, reason == NO_REASON);
        finish();
    }
}

static void returned_volume_is_kept(void)
{
    enum { SUCCESSOR = 9 };
    for (int reason = NO_REASON; reason < VOLUME_REASONS; reason++) {
        struct api_status *s = arrange(reason, SUCCESSOR);
        if (reason != NO_RECORD)
            heal_note_replacement(&w.me, SELF, reason == DISPLACED ? "spare" : "n2", true);
        if (reason == STILL_LISTED)
            s->members[2].id = SELF;
        heal_greeted_by(&w.me, "http://n1");
        if (reason == LATE_CONFLICT)
            begin_conflict();
        answer_status(s);
        CHECK_EQ(stored_need() == REPAIR_RETIRING, reason == NO_REASON);
        restart();
        CHECK_EQ(count_files("former."), reason == NO_REASON);
        CHECK_EQ(count_files("kv.1.db"), reason != NO_REASON);
        finish();
    }
}

/* ---- replacements ---- */

static void replacements_are_limited(void)
{
    struct member *me = begin(3);
    struct err err = {};
    me->options.heal_limit = 1;
    CHECK_EQ(heal_judge_replacement(me, 3, "n3", &err), 0);
    heal_note_replacement(me, 3, "n3", true);
    CHECK_EQ(heal_judge_replacement(me, 3, "n3", &err), 0); /* the same request again */
    finish();

    me = begin(3);
    struct replacement_table t = {};
    char text[REPLACEMENT_TABLE_BYTES];
    me->options.heal_limit = 1;
    replacement_table_add(&t, &(struct replacement_record){8, clock_wall_ms(), true, false, "n3"});
    replacement_table_add(&t, &(struct replacement_record){9, clock_wall_ms(), true, true, "n9"});
    replacement_table_add(&t, &(struct replacement_record){7, clock_wall_ms(), false, true, "n1"});
    replacement_table_encode(&t, me->cluster_id, text);
    heal_replacements_told(me, text);
    restart();
    CHECK_EQ(heal_judge_replacement(me, 3, "n3", &err), ERR_CONFLICT);
    CHECK_EQ(heal_judge_replacement(me, 1, "n3", &err), 0); /* as a spare */
    CHECK_EQ(heal_judge_joiner(me, "n9", &err), ERR_CONFLICT);
    CHECK_EQ(heal_judge_joiner(me, "n1", &err), 0);
    CHECK_EQ(heal_judge_joiner(me, "n8", &err), 0);
    finish();
}

static void replacement_needs_silence(void)
{
    struct member *me = begin(3);
    heal_ask_replacement(me, "http://n1", &w.rig->first.addresses[2]);
    CHECK(strstr(w.replacement, "\"if_silent\":true") != nullptr);
    finish();
}

/* ---- founding ---- */

static void called_node_founds_nothing(void)
{
    struct member *me = begin(3);
    set_replica(nullptr);
    calls_begin(me);
    rig_sleep(w.rig, 5 * SECOND);
    CHECK_EQ(calls_judge(me), FOUNDING_ALLOWED);
    calls_note(me, nullptr, LEADER, "http://n1");
    CHECK_EQ(calls_judge(me), FOUNDING_FORBIDDEN);
    finish();
}

static bool withdraws(void)
{
    w.me.calls.founded_us = w.rig->now_us;
    calls_note(&w.me, nullptr, 9, "http://n9");
    return stored_need() == REPAIR_RETIRING;
}

static void late_call(void)
{
    struct member *me = begin(3);
    w.host = "n7"; /* the call was meant for another node */
    CHECK(!withdraws());
    w.host = "n2";
    CHECK(withdraws());
    restart();
    set_replica(nullptr);
    me->calls = (struct calls){};
    calls_begin(me);
    CHECK_EQ(calls_judge(me), FOUNDING_FORBIDDEN);
    finish();
    begin(3);
    begin_conflict();
    CHECK(!withdraws());
    finish();
    begin(3)->dropin = (struct dropin *)&w; /* the files of raftkv-etcd are not only its own */
    CHECK(!withdraws());
    finish();
}

/* The other founders answer one round of hellos as empty nodes, or fail to. */
static void greet_founders(int code)
{
    w.timer(w.me.forming);
    while (w.request_count > 0) {
        const struct request q = w.requests[--w.request_count];
        struct hello h = {.id = q.to, .count = w.me.options.cluster_count};
        struct buf body;
        snprintf(h.name, sizeof(h.name), "n%d", (int)q.to);
        snprintf(h.url, sizeof(h.url), "http://n%d", (int)q.to);
        memcpy(h.list, w.me.options.cluster, h.count * sizeof(h.list[0]));
        buf_init(&body, HEAL_REPLY_BYTES);
        REQUIRE(hello_encode(&h, &body) >= 0);
        q.done(q.argument, &(struct http_result){.code = code,
                                                 .status = 200,
                                                 .detail = "",
                                                 .body = slice_of(body.data, body.len)});
        buf_release(&body);
    }
}

static void overtaken_founder_withdraws(void)
{
    enum { OVERTAKEN, HELLOS_FAIL, ADDED_ELSEWHERE, ROWS };
    for (int i = 0; i < ROWS; i++) {
        struct member *me = begin(3);
        struct digest cluster = membership_cluster_id(&w.rig->first);
        case_row("row %d", i);
        set_replica(nullptr);
        me->options.cluster_count = 3;
        memcpy(me->options.cluster, w.rig->first.addresses, 3 * sizeof(me->options.cluster[0]));
        REQUIRE(forming_start(me, nullptr) == 0);
        greet_founders(0);
        if (i == HELLOS_FAIL)
            greet_founders(ERR_UNREACHABLE);
        cluster.lo += i == ADDED_ELSEWHERE;
        REQUIRE(forming_adopt(me, cluster));
        w.posted->done(w.posted);
        set_replica(rig_replica(w.rig, SELF));
        calls_note(me, nullptr, 9, "http://n9");
        CHECK_EQ(stored_need() == REPAIR_RETIRING, i != ADDED_ELSEWHERE);
        finish();
    }
}

static void add_learner(void)
{
    const struct raft_change add = {.kind = RAFT_ADD_LEARNER, .id = 4};
    const struct member_address address = {.id = 4, .name = "n4", .url = "http://n4"};
    REQUIRE(replica_change(rig_replica(w.rig, LEADER), &add, &address, w.rig->now_us, nullptr) ==
            0);
    commit_entries(0);
}

static void written_cluster_stays(void)
{
#define AT(field) offsetof(struct state_header, field)
    static const size_t signs[] = {AT(history_bytes), AT(last_lease_id),   AT(leases),
                                   AT(indexes),       AT(mirror_revision), AT(shard_revision)};
#undef AT
    enum {
        SIGNS = sizeof(signs) / sizeof(signs[0]),
        GATED = SIGNS,
        UNAPPLIED,
        USERS,
        MEMBERS,
        NO_SIGN
    };
    for (size_t i = 0; i <= NO_SIGN; i++) {
        struct member *me = begin(3);
        struct state_header h = {.format = i == GATED ? 0 : STATE_FORMAT_LATEST};
        case_row("sign %zu", i);
        w.rig->nodes[SELF].hold.machine = i == UNAPPLIED;
        commit_entries(1);
        w.auth_version = i == USERS;
        if (i == MEMBERS)
            add_learner();
        if (i < SIGNS)
            ((uint8_t *)&h)[signs[i]] = 1;
        me->replica->header = h;
        CHECK_EQ(withdraws(), i == NO_SIGN);
        finish();
    }
}

static const struct test_case cases[] = {
    {"a commit conflict outlasts damage, a restart and a snapshot", conflict_lasts},
    {"a commit conflict is stored at once", conflict_is_stored_at_once},
    {"a copy of the live data ends no commit conflict", copy_ends_no_conflict},
    {"fatal damage ends no commit conflict", fatal_damage_ends_no_conflict},
    {"the history has each term of the log", history_follows_the_log},
    {"a leader draws no nonce for an earlier term", leader_leaves_earlier_terms},
    {"an append shows a commit conflict", append_shows_conflict},
    {"a received state shows a commit conflict", received_state_shows_conflict},
    {"the source of a repair shows a commit conflict", source_shows_conflict},
    {"two leaders of a term draw different nonces", leaders_draw_nonces},
    {"a leader's nonce outlasts a restart", nonce_outlasts_restart},
    {"the base of the log counts without a stored history", base_of_log_is_recalled},
    {"the history comes with a snapshot", history_comes_with_snapshot},
    {"a state is fetched only on sufficient agreement of the digests", sources},
    {"a state is fetched only if the log continues it", source_must_reach_the_log},
    {"a state is fetched only with permission", repair_needs_permission},
    {"a state is fetched only for damage", repair_needs_damage},
    {"a dispute outlasts a restart and a silence", dispute_lasts},
    {"room is made only for a state that its sender has read", room_needs_a_read_state},
    {"room is made only if it is needed and suffices", room_must_be_needed_and_suffice},
    {"room is made only by a damaged state, and in turn", room_needs_the_verdict},
    {"room is made only after the finding is stored", room_needs_a_stored_finding},
    {"a replaced state is kept", replaced_state_is_kept},
    {"a state that an unmounted disk has hidden is kept", hidden_state_is_kept},
    {"a diverged state survives a crash in its replacement", diverged_state_survives_crash},
    {"a diverged state survives a failure to rename it", diverged_state_survives_failed_rename},
    {"a finding is stored before a snapshot is taken", finding_is_stored_before_snapshot},
    {"a finding holds the log", finding_holds_the_log},
    {"a damaged log stays unless it is dispensable", damaged_log_is_kept},
    {"a volume that comes back stays unless its successor is silent", returned_volume_is_kept},
    {"replacements are remembered and limited", replacements_are_limited},
    {"a replacement is asked on condition of silence", replacement_needs_silence},
    {"a node that is called founds no cluster", called_node_founds_nothing},
    {"a late call ends a cluster without writes", late_call},
    {"a founder that the others have overtaken withdraws too", overtaken_founder_withdraws},
    {"a cluster with any sign of a write stays", written_cluster_stays},
};
CASES_MAIN(cases)
