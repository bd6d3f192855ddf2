/*
 * Gives up a damaged log, and with it the member's identity.
 *
 *     a leader confirms a majority without it --> REPAIR_MOVING --> all files moved --> REPAIR_REPLACING --> added
 *
 * The damaged files may hold the only other copy of an acknowledged entry, so nothing is moved before that confirmation.
 * The record then has the members' URLs. The empty node joins through them, and so can never bootstrap a cluster.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/policy/dispensable_log.h"

enum { LOST_LOG_POLL_US = 100000 };

bool lost_log_begin(struct healing *h, const struct err *err)
{
    struct member *me = h->member;
    struct snapshot_info *known = mem_zalloc(sizeof(*known));
    if (damaged_read_members(me->dir, known)) {
        h->members = known->membership;
        if (!digest_equal(known->cluster_id, (struct digest){}))
            member_name_cluster(me, known->cluster_id);
    }
    mem_free(known);
    if (h->members.configuration.count <= 1 && me->options.cluster_count <= 1 &&
        me->options.join_count == 0)
        return false;
    h->task = TASK_LOST_LOG;
    member_enter(me, MEMBER_LOG_LOST);
    h->began_us = clock_now_us();
    h->log_error = *err;
    heal_log(LOG_ERROR, "log damaged",
             "this node has its member replaced if a leader confirms a majority without it",
             err->text);
    heal_report(h, true, "no leader has answered yet");
    return true;
}

/* ---- the confirmation ---- */

static bool is_self(const struct member *me, const struct api_member *m)
{
    return strcmp(m->name, me->options.name) == 0 && strcmp(m->url, me->options.advertise) == 0;
}

static void give_up_log(struct healing *h, const struct api_status *s)
{
    struct repair_record r = h->record;
    struct err err = {};
    size_t len = 0;
    r.need = REPAIR_MOVING;
    r.due = false;
    snprintf(r.cause, sizeof(r.cause), "%s", h->log_error.text);
    for (const struct api_member *m = s->members; m < s->members + s->member_count; m++)
        if (!is_self(h->member, m) && len + strlen(m->url) + 2 <= sizeof(r.urls))
            len += (size_t)snprintf(r.urls + len, sizeof(r.urls) - len, "%s%s", len ? "," : "",
                                    m->url);
    const struct member_options *o = &h->member->options;
    ASSERT(member_state(h->member) == MEMBER_LOG_LOST && o->heal == MEMBER_HEAL_ALL);
    ASSERT(!heal_has_conflict(h->member) && !dispensable_log_obstacle(s, o->name, o->advertise));
    if (damaged_discard(h->member->dir, nullptr, &err) != 0)
        member_give_up(h->member, &err);
    else
        heal_restart_with(h, &r);
}

static void status_came(void *contact, const struct http_result *result)
{
    struct contact *c = contact;
    struct healing *h = c->healing;
    const struct member *me = h->member;
    struct api_status *s = mem_alloc(sizeof(*s));
    contact_answered(c, false);
    if (!h->stopped && !member_stopping(me) && result->code == 0 && result->status == 200 &&
        api_status_decode(result->body, s, nullptr) == 0 && s->leader[0] &&
        (!member_knows_cluster(me) || digest_equal(s->cluster, me->cluster_id))) {
        const char *obstacle = dispensable_log_obstacle(s, me->options.name, me->options.advertise);
        if (obstacle)
            heal_report(h, true, "%s", obstacle);
        else
            give_up_log(h, s);
    }
    mem_free(s);
}

static void ask_status(struct contact *c)
{
    char url[LIMIT_URL_BYTES + sizeof("/status")];
    snprintf(url, sizeof(url), "%s/status", c->url);
    const struct http_call call = {.method = HTTP_GET,
                                   .url = url,
                                   .timeout_ms = HEAL_ASK_TIMEOUT_MS,
                                   .reply_max = HEAL_REPLY_BYTES,
                                   .idempotent = true};
    http_client_call(c->healing->member->client, &call, status_came, c);
}

void lost_log_due(struct healing *h, uint64_t now_us)
{
    if (now_us >= h->began_us + HEAL_PATIENCE_US) {
        heal_log(LOG_ERROR, "not replaced", h->activity, nullptr);
        member_give_up(h->member, &h->log_error);
        return;
    }
    contacts_poll(h, now_us, ask_status);
    loop_timer_at(h->timer, now_us + LOST_LOG_POLL_US);
}

/* ---- the next start ---- */

static int move_files(struct healing *h, struct err *err)
{
    struct repair_record r = h->record;
    r.need = REPAIR_REPLACING;
    repair_record_count(&r, clock_wall_ms());
    int code = damaged_keep_all(h->member->dir, err);
    code = code ? code : heal_record(h, &r, err);
    if (code == 0)
        heal_log(LOG_WARN, "log given up",
                 "the member's files are in the folder " DAMAGED_FOLDER
                 ", and this node replaces it as a new member",
                 r.cause);
    return code;
}

int lost_log_resume(struct healing *h, struct err *err)
{
    struct member_options *o = &h->member->options;
    int code = h->record.need == REPAIR_MOVING ? move_files(h, err) : 0;
    if (code != 0 || h->record.need != REPAIR_REPLACING)
        return code;
    memcpy(h->join_urls, h->record.urls, sizeof(h->join_urls));
    o->standby = false;
    o->join_count = 0;
    for (char *rest = h->join_urls; rest && o->join_count < MEMBER_JOIN_MAX;)
        o->join[o->join_count++] = strsep(&rest, ",");
    return 0;
}
