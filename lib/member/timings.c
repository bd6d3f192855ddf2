/*
 * Measures this member's row of the timings, and exchanges rows with the other members.
 *
 * A link probe is a hello that carries its sender's row, and its reply has the receiver's.
 * The probes also keep a connection to each member open, so that an election needs no handshake.
 */
#include "lib/member/timings.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/json/peer_timings.h"
#include "lib/member/member_internal.h"
#include "lib/policy/processor_test.h"
#include "lib/policy/rate_test.h"
#include "lib/policy/timing_meter.h"
#include "lib/replica/contact.h"
#include "lib/replica/hand_over.h"

#define MEMORY_MARK ";memory=" /* it follows a row, with the sender's memory limit in bytes */

enum {
    REPORT_BYTES = PEER_TIMINGS_BYTES + sizeof(MEMORY_MARK) + 20,
    /* Samples are taken at irregular times, so that they do not keep step with a scheduler that throttles this process. */
    SAMPLE_MIN_US = 300000,
    SAMPLE_SPREAD_US = 200000,
    LARGE_PROBE_BYTES = 1500,
    ROW_LIFE_US = 15000000,
    PROBE_GAP_US = 1000, /* the shortest, whatever hastens them */
};

struct probed_peer {
    raft_id id; /* 0: the slot is free, unless a link probe or a piece is in flight */
    struct timings *timings;
    struct link_meter meter;
    bool in_flight, hastened;
    uint64_t sent_us, heard_us;
    struct rate_test test;
    uint64_t piece_bytes, piece_sent_us; /* the former is 0 unless a piece is in flight */
    struct timing_row row;               /* its id is 0 if there is none */
    /* The peer's memory limit, or 0 if it is unknown. It outlasts the row, because an absent member
     * gets the same entries later. */
    uint64_t memory_limit;
};

struct timings {
    struct member *member;
    struct loop_timer *timer;
    struct prng chance;
    uint64_t sample_due_us;
    struct rate_meter sent, computed;
    struct processor_test processor_test;
    struct median_meter syncs, pauses, appends;
    struct peak_meter pause_medians, pause_samples;
    struct timing_row own;
    struct timing_table table;
    struct probed_peer peers[2 * RAFT_MEMBERS_MAX];
};

#define EACH_PEER(p, t)                                                                            \
    for (struct probed_peer * (p) = (t)->peers; (p) < (t)->peers + 2 * RAFT_MEMBERS_MAX; (p)++)

static bool is_active(const struct member *me)
{
    return member_is_active(me) && !replica_removed(me->replica) && !member_paused(me);
}

static const struct raft *raft_of(const struct timings *t)
{
    return replica_raft(t->member->replica);
}

static bool votes(const struct timings *t, raft_id id)
{
    return raft_configuration_is_voter(raft_configuration_latest(raft_of(t)), id);
}

static struct probed_peer *find_peer(struct timings *t, raft_id id)
{
    EACH_PEER(p, t)
        if (p->id == id && (id != 0 || (!p->in_flight && p->piece_bytes == 0)))
            return p;
    return nullptr;
}

static void follow_members(struct timings *t)
{
    const struct member *me = t->member;
    const struct raft_configuration *c = raft_configuration_latest(raft_of(t));
    EACH_PEER(p, t)
        if (p->id != 0 && !raft_configuration_find(c, p->id))
            p->id = 0;
    for (uint32_t i = 0; i < c->count && raft_configuration_find(c, me->id); i++) {
        const raft_id id = c->members[i].id;
        struct probed_peer *p = id != me->id && !find_peer(t, id) ? find_peer(t, 0) : nullptr;
        if (p)
            *p = (struct probed_peer){.id = id, .timings = t};
    }
}

/* ---- the table ---- */

static bool has_slowed(const struct timing_link *before, const struct timing_link *after)
{
    return before->round_trip_us > 0 &&
           timing_far_exceeds(after->round_trip_us, before->round_trip_us);
}

static bool is_news(const struct timing_row *before, const struct timing_row *after)
{
    bool differs = (before->lag_us > TIMING_KEEPS_UP_US) != (after->lag_us > TIMING_KEEPS_UP_US) ||
                   before->tested_rate != after->tested_rate ||
                   before->has_spare_processor != after->has_spare_processor;
    for (uint32_t i = 0; i < MIN(before->link_count, after->link_count); i++)
        differs |= before->links[i].state != after->links[i].state ||
                   has_slowed(&before->links[i], &after->links[i]);
    return differs;
}

/* Returns the highest rate that has been tested with so many voters that they form a majority with this one. */
static uint64_t tested_rate(struct timings *t, uint64_t now_us)
{
    uint64_t highest = 0;
    EACH_PEER(p, t) {
        const uint64_t rate = p->id != 0 ? rate_test_passed(&p->test, now_us) : 0;
        unsigned voters = 1, carrying = 1;
        if (rate <= highest)
            continue;
        EACH_PEER(other, t)
            if (other->id != 0 && votes(t, other->id)) {
                voters++;
                if (rate_test_passed(&other->test, now_us) >= rate)
                    carrying++;
            }
        highest = carrying > voters / 2 ? rate : highest;
    }
    return highest;
}

/* Updates this member's row, and the table. The others learn at once of anything that changes the
 * fault tolerance, and of a link that has become slow, because such a link is seldom probed. */
static void update_table(struct timings *t, uint64_t now_us)
{
    const struct replica *replica = t->member->replica;
    const struct timing_row before = t->own;
    t->own.lag_us = replica_lag_us(replica, now_us);
    t->own.rests = replica_rests(replica, now_us);
    t->own.tested_rate = tested_rate(t, now_us);
    t->own.has_spare_processor = t->processor_test.passed;
    t->own.link_count = 0;
    t->table.count = 1;
    EACH_PEER(p, t) {
        if (p->id == 0 || t->own.link_count == RAFT_MEMBERS_MAX - 1)
            continue;
        t->own.links[t->own.link_count++] =
            (struct timing_link){p->id, p->meter.state, link_meter_round_trip_us(&p->meter)};
        if (p->row.id != 0 && now_us < p->heard_us + ROW_LIFE_US)
            t->table.rows[t->table.count++] = p->row;
    }
    t->table.rows[0] = t->own;
    const bool was_suspect = t->table.suspect.id == t->own.id;
    t->table.leader = raft_leader(raft_of(t));
    t->table.suspect = timing_suspect_of(&t->table, raft_configuration_latest(raft_of(t)));
    if (is_news(&before, &t->own) || (!was_suspect && t->table.suspect.id == t->own.id))
        EACH_PEER(p, t)
            p->hastened = true;
}

/* ---- memory limits ---- */

static void write_report(const struct timings *t, char out[REPORT_BYTES])
{
    peer_timings_write(t->member->cluster_id, &t->own, out);
    const size_t len = strlen(out);
    snprintf(out + len, REPORT_BYTES - len, MEMORY_MARK "%" PRIu64, budget_limit());
}

static uint64_t memory_limit_in(const char *report)
{
    const char *mark = strstr(report, MEMORY_MARK);
    return mark ? strtoull(mark + strlen(MEMORY_MARK), nullptr, 10) : 0;
}

uint64_t member_least_memory(const struct member *me, const char **name)
{
    uint64_t least = budget_limit();
    *name = nullptr;
    if (!member_has_replica(me))
        return least;
    EACH_PEER(p, me->timings)
        if (p->id != 0 && p->memory_limit > 0 && p->memory_limit < least) {
            least = p->memory_limit;
            *name = member_name_of(me, p->id);
        }
    return least;
}

/* ---- probing ---- */

static uint64_t probe_due_us(const struct probed_peer *p)
{
    if (p->id == 0 || p->in_flight)
        return UINT64_MAX;
    return MAX(p->hastened ? 0 : p->meter.due_us, p->sent_us + PROBE_GAP_US);
}

static void schedule(struct timings *t)
{
    uint64_t due_us = t->sample_due_us;
    EACH_PEER(p, t)
        due_us = MIN(due_us, probe_due_us(p));
    loop_timer_at(t->timer, due_us);
}

/* A link probe that was lost behind other data is repeated as soon as that has gone. */
static bool excuse_has_ended(struct timings *t, const struct probed_peer *p, uint64_t now_us)
{
    return p->id != 0 && !p->in_flight && p->meter.excused &&
           !replica_link_is_full(t->member->replica, p->id, now_us);
}

/* Returns false if another node has answered in the peer's place. */
static bool take_row(struct probed_peer *p, const struct http_result *result, uint64_t now_us)
{
    const char *text = http_result_header(result, PEER_TIMINGS_HEADER);
    const struct timing_row before = p->row;
    const bool valid = text && peer_timings_read(text, p->timings->member->cluster_id, &p->row) &&
                       p->row.id == p->id;
    p->row.id = valid ? p->id : 0;
    if (valid)
        p->memory_limit = memory_limit_in(text);
    /* The peer's own link probe has crossed this one, so it is not known which row is newer. */
    p->hastened |= valid && p->heard_us >= p->sent_us && is_news(&before, &p->row);
    p->heard_us = now_us;
    return valid || !text;
}

static void probe_ended(void *peer, const struct http_result *result)
{
    struct probed_peer *p = peer;
    struct timings *t = p->timings;
    const uint64_t now_us = clock_now_us();
    p->in_flight = false;
    if (p->id == 0 || !is_active(t->member))
        return;
    struct link_probe_result r = {.outcome = LINK_PROBE_REFUSED,
                                  .took_us = now_us - p->sent_us,
                                  .leads = raft_state(raft_of(t)) == RAFT_LEADER,
                                  .full = replica_link_is_full(t->member->replica, p->id, now_us)};
    const struct member_address *address = member_address_of(t->member, p->id);
    const bool refused = result->code == 0 &&
                         (result->status == 401 || result->status == 403 || result->status == 503);
    if (address)
        peer_errors_tls(t->member, p->id, address->url, result);
    if (result->code == 0 && take_row(p, result, now_us) && !refused)
        r.outcome = LINK_PROBE_ANSWERED;
    else if (result->code != 0 && result->trouble == HTTP_SILENT)
        r.outcome = LINK_PROBE_SILENT;
    else if (result->trouble == HTTP_CLOSED)
        p->row.id = 0;
    link_meter_note(&p->meter, &r, now_us);
    update_table(t, now_us);
    schedule(t);
}

static void probe(struct timings *t, struct probed_peer *p, uint64_t now_us)
{
    char text[REPORT_BYTES + LARGE_PROBE_BYTES];
    write_report(t, text);
    const size_t len = strlen(text);
    if (!p->meter.probes_small && len < LARGE_PROBE_BYTES) {
        memset(text + len, ';', LARGE_PROBE_BYTES - len);
        text[LARGE_PROBE_BYTES] = '\0';
    }
    p->sent_us = now_us;
    p->hastened = false;
    p->meter.due_us = t->sample_due_us; /* in case it has no address yet */
    p->in_flight =
        peer_transport_probe_link(t->member->transport, p->id,
                                  (struct http_header){PEER_TIMINGS_HEADER, text}, probe_ended, p);
}

bool timings_answer(struct timings *t, struct http_request *r)
{
    struct member *me = t->member;
    const char *text = http_request_header(r, PEER_TIMINGS_HEADER, nullptr);
    const uint64_t now_us = clock_now_us();
    char own[REPORT_BYTES];
    struct timing_row row;
    if (!text || !is_active(me))
        return false;
    struct probed_peer *p = peer_timings_read(text, me->cluster_id, &row) && row.id != 0
                                ? find_peer(t, row.id)
                                : nullptr;
    if (p) {
        /* Hasten the next probe of a link that is down if the peer has returned, or has just found
         * that its own link to this member works again. */
        p->hastened |= p->meter.state == LINK_DOWN && (p->row.id == 0 || is_news(&p->row, &row));
        p->row = row;
        p->memory_limit = memory_limit_in(text);
        p->heard_us = now_us;
    }
    update_table(t, now_us);
    schedule(t);
    write_report(t, own);
    const struct http_header header = {PEER_TIMINGS_HEADER, own};
    http_reply(r, &(struct http_reply){.status = 200, .headers = &header, .header_count = 1});
    return true;
}

/* ---- rate tests ---- */

static void test_rate(struct timings *t, struct probed_peer *p, uint64_t now_us);

static void piece_ended(void *peer, const struct http_result *result)
{
    struct probed_peer *p = peer;
    const uint64_t now_us = clock_now_us(), took_us = now_us - p->piece_sent_us;
    const uint64_t beyond_us = took_us - MIN(link_meter_shortest_us(&p->meter), took_us);
    rate_test_note(&p->test, p->piece_bytes, result->status == 200 ? beyond_us : UINT64_MAX,
                   now_us);
    p->piece_bytes = 0;
    if (p->id != 0 && is_active(p->timings->member))
        test_rate(p->timings, p, now_us);
}

static void test_rate(struct timings *t, struct probed_peer *p, uint64_t now_us)
{
    const struct timing_row *suspect = timing_row_of(&t->table, t->table.suspect.id);
    const bool is_wanted = suspect && suspect->id != t->own.id && suspect->id != p->id &&
                           p->row.id != 0 && p->meter.state == LINK_WORKS && votes(t, p->id) &&
                           votes(t, t->own.id);
    const uint64_t bytes =
        rate_test_next(&p->test, is_wanted ? MAX(suspect->send_rate, 1) : 0, now_us);
    p->piece_sent_us = now_us;
    if (bytes > 0 && peer_transport_test_rate(t->member->transport, p->id, bytes, piece_ended, p))
        p->piece_bytes = bytes;
}

/* ---- processor tests ---- */

static uint64_t processor_time_us(void)
{
    struct timespec used = {};
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000 + (uint64_t)used.tv_nsec / 1000;
}

/* Computes for `work_us`, and returns for how long the computation was held up. The steps are
 * counted too, because a simulated clock may stand still. */
static uint64_t compute_for(uint64_t work_us)
{
    enum { STEPS_A_US = 50, STEP_MAX_US = 1000 };
    uint64_t worked_us = 0, delay_us = 0, last_us = clock_now_us();
    for (uint64_t steps = STEPS_A_US * work_us;
         steps > 0 && worked_us < work_us && delay_us < PROCESSOR_TEST_DELAY_US; steps--) {
        const uint64_t step_us = clock_now_us() - last_us;
        *(step_us > STEP_MAX_US ? &delay_us : &worked_us) += step_us;
        last_us += step_us;
    }
    return delay_us;
}

/* Runs a processor test if one is due, and returns the time afterwards. */
static uint64_t test_processor(struct timings *t, uint64_t now_us)
{
    const uint64_t rate =
        timing_rate_to_test(&t->table, raft_configuration_latest(raft_of(t)), t->own.id);
    const uint64_t work_us = processor_test_next(&t->processor_test, rate, now_us);
    if (work_us == 0)
        return now_us;
    processor_test_note(&t->processor_test, compute_for(work_us), now_us);
    return clock_now_us();
}

/* ---- periodic work ---- */

static uint64_t shortest_append_us(struct timings *t)
{
    uint64_t shortest_us = UINT64_MAX;
    EACH_PEER(p, t)
        if (p->id != 0 && votes(t, p->id) && p->meter.state == LINK_WORKS) {
            const uint64_t append_us = peer_transport_take_append_us(t->member->transport, p->id);
            shortest_us = MIN(shortest_us, append_us);
        }
    return shortest_us == UINT64_MAX ? 0 : shortest_us;
}

static void take_samples(struct timings *t, uint64_t now_us)
{
    struct member *me = t->member;
    t->own.sync_us = median_meter_add(&t->syncs, replica_sync_us(me->replica, now_us));
    /* A sample shows only the rest of a pause, so even their median is now and then far too short. */
    t->own.pause_us = peak_meter_add(&t->pause_medians,
                                     median_meter_add(&t->pauses, now_us - t->sample_due_us + 1));
    t->own.longest_pause_us = peak_meter_add(&t->pause_samples, now_us - t->sample_due_us);
    replica_entries_moved(me->replica, peer_transport_moved_us(me->transport));
    const uint64_t sent = me->site.socket_bytes + peer_transport_bytes_sent(me->transport) +
                          http_client_traffic(me->client).sent;
    t->own.send_rate = rate_meter_add(&t->sent, sent, now_us);
    t->own.append_us = median_meter_add(&t->appends, shortest_append_us(t));
    rate_meter_add(&t->computed, processor_time_us(), now_us);
    t->own.processor_rate = t->computed.average;
}

static void work_due(void *timings)
{
    struct timings *t = timings;
    uint64_t now_us = clock_now_us();
    const bool active = is_active(t->member);
    if (active && now_us >= t->sample_due_us) {
        take_samples(t, now_us);
        now_us = test_processor(t, now_us);
    }
    if (now_us >= t->sample_due_us)
        t->sample_due_us = now_us + SAMPLE_MIN_US + prng_below(&t->chance, SAMPLE_SPREAD_US);
    if (!active) {
        loop_timer_at(t->timer, t->sample_due_us);
        return;
    }
    follow_members(t);
    update_table(t, now_us);
    EACH_PEER(p, t) {
        p->hastened |= excuse_has_ended(t, p, now_us);
        if (now_us >= probe_due_us(p))
            probe(t, p, now_us);
        if (p->id != 0 && p->piece_bytes == 0)
            test_rate(t, p, now_us);
    }
    schedule(t);
}

void timings_iterate(struct timings *t, uint64_t now_us)
{
    struct replica *replica = t->member->replica;
    replica_probe_read(replica, now_us);
    if (t->own.lag_us > TIMING_KEEPS_UP_US && replica_lag_us(replica, now_us) <= TIMING_KEEPS_UP_US)
        work_due(t);
}

/* ---- life cycle ---- */

struct timings *timings_new(struct member *me)
{
    struct timings *t = mem_zalloc(sizeof(*t));
    t->member = me;
    t->timer = loop_timer_new(me->loop, work_due, t);
    return t;
}

void timings_start(struct timings *t)
{
    const struct member *me = t->member;
    t->own = (struct timing_row){.id = me->id, .lag_us = TIMING_NEVER};
    t->table = (struct timing_table){.count = 1, .rows = {t->own}};
    t->sample_due_us = clock_now_us();
    prng_seed(&t->chance, me->id);
    replica_set_timings(me->replica, &t->table);
    loop_timer_at(t->timer, t->sample_due_us);
}

void timings_free(struct timings *t)
{
    loop_timer_free(t->timer);
    mem_free(t);
}
