/*
 * Moves a range: OFFER at the source, and then EXPECT at the target. The leaders do the rest. Both
 * steps may be repeated, so the command completes an interrupted run without knowing how far that came.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/client/credentials.h"

enum {
    SETTLE_US = 2000000, /* a delay that ends within this time is not worth a note */
    NOTE_US = 10000000,  /* between two notes */
};

#define SUCCEEDED "another move has succeeded this one; see raftkv-ctl shard list"

struct move {
    struct ctl *c;
    struct survey *v;
    struct shard *source, *target;
    struct shard_border start, end;
    uint64_t id, copied;
    uint64_t deadline_us, settled_us;
    struct waiting progress;
};

static struct key_range range_of(const struct move *m)
{
    return (struct key_range){shard_key(&m->start), shard_key(&m->end)};
}

static int target_failed(int code, struct err *err)
{
    const struct err why = *err;
    return err_reword(err, code, &why, "the target: %s%s", why.text,
                      client_denied(code)
                          ? "; it must accept the same credentials as the store, or "
                            "have authentication disabled"
                          : "");
}

static bool wait_for(struct move *m, const char *reason)
{
    /* The reason changes with each member that a leader tries. */
    if (clock_now_us() >= m->settled_us) {
        waiting_explain(&m->progress, reason);
        m->settled_us = reason[0] ? clock_now_us() + NOTE_US : 0;
    }
    return poll_wait(m->deadline_us);
}

/* ---- the two clusters ---- */

static int find_target(struct move *m, struct err *err)
{
    const struct client_options options = {.endpoints = shard_options.to,
                                           .timeout_ms = (uint32_t)m->c->timeout_ms};
    struct client *client = nullptr;
    credentials_note_endpoints(&credentials_usual, shard_options.to);
    int code = client_new(&options, &client, err);
    code = code ? code : topology_resolve(client, SCOPE_CLUSTER, &m->c->reply, err);
    code = code ? code : survey_add_first(m->v, client, &m->target, err);
    for (size_t i = 0; code == 0 && i < client_endpoint_count(client); i++)
        survey_add(m->v, m->target->id, client_endpoint(client, i));
    client_free(client);
    return code ? target_failed(code, err) : 0;
}

/* Whether the source has offered this range to this target, and has not decided yet. */
static bool is_offered(const struct move *m)
{
    const struct shard_move *move = &m->source->map->move;
    return (move->state == MOVE_OFFERED || move->state == MOVE_SEALED) &&
           digest_equal(move->partner, m->target->id) &&
           slice_compare(shard_key(&move->start), shard_key(&m->start)) == 0 &&
           (!shard_options.end ||
            slice_compare(shard_key(&move->end), slice_str(shard_options.end)) == 0);
}

static int find_source(struct move *m, struct err *err)
{
    const struct shard_map *view = m->v->view;
    const struct slice start = shard_key(&m->start);
    const struct slice limit = shard_run_of(view, shard_row_of(view, start)).high;
    char key[SHOWN_KEY_BYTES];
    m->source = survey_owner(m->v, start);
    if (!m->source)
        return err_set(err, ERR_INTERNAL, "no map has the address of the range's owner");
    if (!m->source->answers && m->source->asked)
        return shard_silent(m->source, err);
    if (!m->source->answers || m->source->map->detached)
        return err_set(err, ERR_CONFLICT,
                       "the owner of the range is detached from its store; see "
                       "raftkv-ctl shard list");
    shard_border_set(&m->end, is_offered(m)       ? shard_key(&m->source->map->move.end)
                              : shard_options.end ? slice_str(shard_options.end)
                                                  : limit);
    if (limit.len == 0 || slice_compare(shard_key(&m->end), limit) <= 0)
        return 0;
    return err_set(err, ERR_CONFLICT,
                   "the range belongs to several shards; move the keys below %s and the others "
                   "separately",
                   shown_bytes(limit, key));
}

/* The number of keys is that of the last flush, but the history has the later ones. */
static bool shows_use(const struct buf *metrics)
{
    static const char *const names[] = {"keys", "history_bytes", "leases",
                                        "indexes{state=\"building\"}", "indexes{state=\"ready\"}"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (shard_metric(metrics, names[i]) > 0)
            return true;
    return false;
}

/* A target that joins the store takes its users, and also whether it asks for them. */
static int check_newcomer(struct move *m, struct err *err)
{
    struct ctl *c = m->c;
    bool source = false, target = false;
    int code = client_text_from(m->target->client, m->target->at, "/metrics", &c->reply, err);
    bool used = code == 0 && shows_use(&c->reply.body);
    code = code ? code : ctl_check_admin(c, m->target->client, &target, err);
    code = code ? code : ctl_check_newcomer(c, m->target->client, err);
    if (code != 0)
        return target_failed(code, err);
    if (used)
        return target_failed(err_set(err, ERR_CONFLICT,
                                     "it has or has had keys, leases or indexes; give --to the "
                                     "endpoints of a new, empty cluster"),
                             err);
    code = ctl_check_admin(c, m->source->client, &source, err);
    if (code != 0 || source || !target)
        return code;
    return err_set(err, ERR_CONFLICT,
                   "the target has authentication enabled, but the store does not, so the move "
                   "would leave the target open to everyone; first run raftkv-ctl auth enable at "
                   "the store, or raftkv-ctl auth disable at the target");
}

/* An offer makes a shard of the source, so the target is checked beforehand. */
static int check_target(struct move *m, struct err *err)
{
    const struct shard *t = m->target;
    enum shard_refusal refusal = SHARD_TAKEN;
    if (!t->answers)
        return shard_silent(t, err);
    if (t->map->detached)
        refusal = SHARD_DETACHED;
    else if (t->mirrored)
        refusal = SHARD_MIRRORED;
    else if (t->map->revision > 0 && !digest_equal(t->map->store, m->source->map->store))
        refusal = SHARD_OTHER_STORE;
    if (refusal == SHARD_TAKEN)
        return 0;
    return target_failed(err_set(err, ERR_CONFLICT, "%s", shard_refusal_texts[refusal]), err);
}

/* Returns 0 if the cluster is free for this move, ERR_AGAIN if it will become so by itself, and
 * otherwise ERR_CONFLICT. */
static int check_free(const struct move *m, const struct shard *s, struct err *err)
{
    const struct shard_move *move = &s->map->move;
    const struct shard *source = move->gives ? s : survey_find(m->v, move->partner);
    struct err what;
    if (move->state == MOVE_IDLE || (is_offered(m) && source == m->source && shard_is_moving(s) &&
                                     move->id == source->map->move.id))
        return 0;
    shard_describe(m->v, s, &what);
    if (move->state == MOVE_PURGING ||
        (source && source->answers &&
         (source->map->move.id != move->id || source->map->move.outcome != MOVE_OPEN)))
        return err_copy(err, ERR_AGAIN, &what);
    return err_set(err, ERR_CONFLICT,
                   "%s, and can take part in only one move at a time; wait for that one, or run "
                   "raftkv-ctl shard cancel",
                   what.text);
}

static int plan(struct move *m, struct err *err)
{
    survey_repeat(m->v);
    int code = find_source(m, err);
    if (code == 0 && m->source == m->target && m->source->map->revision == 0)
        return err_set(err, ERR_USAGE, "--to and --endpoints lead to the same cluster");
    if (code == 0 && m->source == m->target)
        return shard_owns(m->target->map, shard_key(&m->start))
                   ? 0
                   : err_set(err, ERR_AGAIN, "the target has not begun to serve the range yet");
    code = code ? code : check_target(m, err);
    code = code ? code : check_free(m, m->source, err);
    return code ? code : check_free(m, m->target, err);
}

static bool is_down(const struct shard *s)
{
    return s && s->asked && !s->answers && !client_denied(s->trouble.code);
}

/* Once the wait for an earlier move has begun, it outlasts an outage of either cluster. */
static int await_turn(struct move *m, struct err *err)
{
    int code = plan(m, err);
    for (bool waits = code == ERR_AGAIN; waits && wait_for(m, err->text);) {
        code = plan(m, err);
        waits = code == ERR_AGAIN || (code != 0 && (is_down(m->source) || is_down(m->target)));
    }
    return code;
}

/* ---- the two steps ---- */

static int post(struct move *m, struct shard *s, const struct shard *partner,
                const struct buf *urls, struct err *err)
{
    const struct shard_step step = {.kind = s == m->source ? SHARD_OFFER : SHARD_EXPECT,
                                    .forced = shard_options.force,
                                    .id = m->id,
                                    .store = m->source->map->store,
                                    .partner = partner->id,
                                    .urls = slice_of(urls->data, urls->len),
                                    .start = shard_key(&m->start),
                                    .end = shard_key(&m->end)};
    struct buf body;
    buf_init(&body, (size_t)2 * MIRROR_URLS_BYTES + (size_t)16 * SHARD_BORDER_BYTES);
    int code = api_move_encode(&step, &body);
    ASSERT(code == 0);
    code = shard_change(m->c, s, CLIENT_POST, "/moves", slice_of(body.data, body.len), err);
    buf_release(&body);
    return code;
}

/* Makes the source an ordinary cluster again, after its first offer has been cancelled. */
static int end_sharding(struct move *m, int code, struct err *err)
{
    struct err why;
    const int disabled = shard_change_as_read(m->c, m->source, CLIENT_POST, "/shards/disable",
                                              slice_str("{}"), &why);
    /* After these two errors, another command has changed the map, and needs the source as a shard. */
    if (disabled != 0 && disabled != ERR_AGAIN && disabled != ERR_CONFLICT)
        err_prefix(err, "the source has become a shard, which raftkv-ctl shard disable undoes");
    return code;
}

/* Handles a failure of the target, and cancels the move at the source if the target has certainly
 * refused it. Returns 0 if the move has been completed meanwhile, in which case the target refuses
 * a repetition too. */
static int withdraw(struct move *m, bool was_shard, int code, struct err *err)
{
    struct err why;
    target_failed(code, err);
    if (m->c->reply.outcome == OUTCOME_UNKNOWN ||
        (code != ERR_CONFLICT && code != ERR_UPGRADE_PENDING)) {
        err_prefix(err, "the source waits for the target, so repeat this command");
        return code;
    }
    if (shard_cancel_at(m->c, m->source, m->id, false, &why) == 0)
        return was_shard ? code : end_sharding(m, code, err);
    const struct shard_move *move = &m->source->map->move;
    return shard_ask(m->source) && move->id == m->id && move->outcome == MOVE_DONE ? 0 : code;
}

/* A reply is read after its step, so it may show a move that another command has begun since. */
static bool is_planned(const struct move *m, const struct shard_move *move)
{
    return move->gives && digest_equal(move->partner, m->target->id) &&
           slice_compare(shard_key(&move->start), shard_key(&m->start)) == 0 &&
           slice_compare(shard_key(&move->end), shard_key(&m->end)) == 0;
}

/* The source of a mirror refuses the offer. The time for the answer does not count towards --wait. */
static int confirm_first_move(struct move *m, struct err *err)
{
    if (m->source->map->revision > 0 || m->source->mirrored)
        return 0;
    int code = confirm(
        err,
        "both clusters become shards, and a standby then needs a merge, which costs the history");
    m->deadline_us = shard_deadline_us();
    m->settled_us = clock_now_us() + SETTLE_US;
    return code;
}

static int introduce(struct move *m, struct buf *source, struct buf *target, struct err *err)
{
    const bool resumed = is_offered(m), was_shard = m->source->map->revision > 0;
    int code = shard_members(m->source, source, err);
    if (code != 0)
        return code;
    code = shard_members(m->target, target, err);
    if (code != 0)
        return target_failed(code, err);
    code = m->target->map->revision == 0 ? check_newcomer(m, err) : 0;
    code = code ? code : confirm_first_move(m, err);
    if (code == 0 && (!resumed || shard_options.force))
        code = post(m, m->source, m->target, target, err);
    if (code != 0 && !(resumed && m->target->map->revision > 0 && code == ERR_CONFLICT))
        return code;
    if (!is_planned(m, &m->source->map->move))
        return err_set(err, ERR_CONFLICT, SUCCEEDED);
    m->id = m->source->map->move.id;
    if (m->target->map->move.state == MOVE_INCOMING && m->target->map->move.id == m->id)
        return 0;
    code = post(m, m->target, m->source, source, err);
    return code ? withdraw(m, was_shard, code, err) : 0;
}

static int begin(struct move *m, struct err *err)
{
    struct buf source, target;
    buf_init(&source, MIRROR_URLS_BYTES);
    buf_init(&target, MIRROR_URLS_BYTES);
    int code = introduce(m, &source, &target, err);
    buf_release(&source);
    buf_release(&target);
    return code;
}

/* ---- the wait ---- */

/* Returns 0 once the target serves the range, or ERR_AGAIN with a reason that may be empty. */
static int judge(struct move *m, struct err *err)
{
    const struct shard *a = m->source, *b = m->target;
    const struct shard_move *move = &a->map->move;
    if (b->map->move.id == m->id && b->report.copied > m->copied)
        m->copied = b->report.copied;
    if (b->map->revision > 0 && shard_owns(b->map, shard_key(&m->start)))
        return 0;
    if (a->map->detached || b->map->detached)
        return err_set(err, ERR_CONFLICT, "the %s: %s", a->map->detached ? "source" : "target",
                       shard_refusal_texts[SHARD_DETACHED]);
    if (move->id == m->id && move->outcome > MOVE_DONE)
        return err_set(err, ERR_CONFLICT, "the range stays at %s: %s", shard_url(a),
                       move_outcome_texts[move->outcome]);
    if (move->id > m->id && b->answers && b->leads)
        return err_set(err, ERR_CONFLICT, SUCCEEDED);
    if (move->state == MOVE_OFFERED && a->report.crossings > 0 && !move->forced &&
        b->map->move.id == m->id && b->report.whole)
        return err_set(err, ERR_CONFLICT,
                       "the copy is ready, but since it began, %" PRIu64
                       " of the transactions, batches and fenced writes had keys on both sides of "
                       "the new border, and after the move such writes would fail with "
                       "cross_shard; accept that by repeating this command with --force, or run "
                       "raftkv-ctl shard cancel and choose another border",
                       a->report.crossings);
    if (!a->answers || !b->answers)
        shard_silent(a->answers ? b : a, err);
    else
        err_set(err, 0, "%s", (b->report.trouble[0] ? b : a)->report.trouble);
    return err->code = ERR_AGAIN;
}

/* The clusters move the range by themselves, so the wait outlasts elections and outages. */
static int await_end(struct move *m, struct err *err)
{
    for (;;) {
        shard_ask(m->source);
        shard_ask(m->target);
        int code = judge(m, err);
        if (code != ERR_AGAIN)
            return code;
        waiting_copied(&m->progress, m->copied);
        if (!wait_for(m, err->text))
            break;
    }
    m->c->reply.outcome = OUTCOME_UNKNOWN;
    return err_set(err, ERR_UNKNOWN,
                   "the move has begun, but was not complete in time; the clusters continue with "
                   "it, see raftkv-ctl shard list");
}

static void print_result(const struct move *m)
{
    char range[SHOWN_RANGE_BYTES];
    shown_range(range_of(m), range);
    if (m->c->output == OUTPUT_JSON)
        shard_print_json(m->target);
    else if (m->source == m->target)
        printf("%s already belong to %s\n", range, shard_url(m->target));
    else
        printf("moved %s to %s; keys copied: %" PRIu64 "\n", range, shard_url(m->target),
               m->copied);
}

int shard_move(struct survey *v, struct err *err)
{
    struct move m = {.c = survey_ctl(v),
                     .v = v,
                     .deadline_us = shard_deadline_us(),
                     .settled_us = clock_now_us() + SETTLE_US,
                     .progress = {.command = "shard move"}};
    shard_border_set(&m.start, slice_str(shard_options.start));
    int code = survey_add_first(v, survey_ctl(v)->client, &m.source, err);
    code = code ? code : find_target(&m, err);
    if (code != 0)
        return code;
    code = await_turn(&m, err);
    if (code == 0 && m.source != m.target) {
        code = begin(&m, err);
        code = code ? code : await_end(&m, err);
    }
    waiting_clear(&m.progress);
    if (code == 0)
        print_result(&m);
    return code;
}
