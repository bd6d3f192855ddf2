/*
 * Sets aside the intact files of a member that this node must not be any more, so that it starts again as an empty node.
 * Either a volume has come back after its member was replaced, or the node has founded a cluster by mistake (calls.c).
 *
 *     REPAIR_RETIRING --> restart --> all files moved to former.ID.TIME --> REPAIR_REPLACING, if the members are known
 *
 * Nothing deletes that folder.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/member/heal/heal_internal.h"

/* ---- retiring ---- */

static bool may_retire(const struct member *me)
{
    return member_is_active(me) && !me->dropin && !me->healing->stopped && !heal_has_conflict(me);
}

static bool is_own_place(const struct member *me, const struct api_member *m)
{
    return strcmp(m->name, me->options.name) == 0 && strcmp(m->url, me->options.advertise) == 0;
}

static void say_kept(struct healing *h, const char *why)
{
    if (!h->replaced.said)
        heal_log(LOG_ERROR, "former member stays", why, nullptr);
    h->replaced.said = true;
}

/* `s` has the members through which the node is to join, or is NULL. */
static void retire(struct healing *h, const char *cause, const struct api_status *s)
{
    struct member *me = h->member;
    struct repair_record r = h->record;
    size_t len = 0;
    if (damaged_log_is_linked(me->dir)) {
        say_kept(h, "raft.db is a symbolic link, so the node does not move its files aside");
        return;
    }
    r.need = REPAIR_RETIRING;
    r.due = false;
    r.member_id = me->id;
    r.generation = clock_wall_ms() / 1000;
    r.urls[0] = '\0';
    snprintf(r.cause, sizeof(r.cause), "%s", cause);
    for (uint32_t i = 0; s && i < s->member_count; i++) {
        const struct api_member *m = &s->members[i];
        if (!is_own_place(me, m) && len + strlen(m->url) + 2 <= sizeof(r.urls))
            len += (size_t)snprintf(r.urls + len, sizeof(r.urls) - len, "%s%s", len ? "," : "",
                                    m->url);
    }
    heal_restart_with(h, &r);
}

void heal_retire(struct member *me, const char *cause)
{
    if (may_retire(me))
        retire(me->healing, cause, nullptr);
}

int former_resume(struct healing *h, struct err *err)
{
    struct repair_record r = h->record;
    char folder[FORMER_NAME_BYTES], what[2 * ERR_TEXT_BYTES];
    if (r.need != REPAIR_RETIRING)
        return 0;
    int code = damaged_keep_former(h->member->dir, r.member_id, r.generation, folder, err);
    r.need = r.urls[0] ? REPAIR_REPLACING : REPAIR_NOTHING;
    code = code ? code : heal_record(h, &r, err);
    if (code != 0)
        return code;
    h->replaced.retired = true;
    snprintf(what, sizeof(what),
             "the files stay in the folder %s of the data directory until you delete them, and "
             "this node starts as an empty one",
             folder);
    heal_log(LOG_WARN, "former member kept", what, r.cause);
    return 0;
}

bool heal_has_retired(const struct member *me)
{
    return me->healing->replaced.retired;
}

/* ---- a volume that has come back ---- */

/* A record alone may be that of a replacement which was never committed. */
static bool lists_silent_successor(const struct member *me, const struct api_status *s)
{
    bool found = false;
    for (const struct api_member *m = s->members; m < s->members + s->member_count; m++) {
        if (m->id == me->id)
            return false;
        found |= is_own_place(me, m) && !m->reachable;
    }
    return found && s->leader[0] && digest_equal(s->cluster, me->cluster_id);
}

static void status_came(void *healing, const struct http_result *result)
{
    struct healing *h = healing;
    struct api_status *s = mem_alloc(sizeof(*s));
    h->replaced.asks = false;
    if (may_retire(h->member) && result->code == 0 && result->status == 200 &&
        api_status_decode(result->body, s, nullptr) == 0 && lists_silent_successor(h->member, s)) {
        MARK(VOLUME_RETURNED);
        retire(h, "this data directory has come back after its member was replaced", s);
    }
    mem_free(s);
}

/* A majority that has been rolled back may not list this member either, but then has no record of its replacement. */
void heal_greeted_by(struct member *me, const char *url)
{
    struct healing *h = me->healing;
    const struct replacement_record *r = replacement_table_find(&h->replaced.table, me->id);
    char target[LIMIT_URL_BYTES + sizeof("/status")];
    if (!r || r->displaced || me->options.heal != MEMBER_HEAL_ALL || !may_retire(me) ||
        h->replaced.asks)
        return;
    if (replaced_today(h, me->options.name) >= me->options.heal_limit) {
        say_kept(h, "this member has been replaced, and the replacements of this node have "
                    "reached --heal-limit; its successor's data may be below the mount point");
        return;
    }
    snprintf(target, sizeof(target), "%s/status", url);
    const struct http_call call = {.method = HTTP_GET,
                                   .url = target,
                                   .timeout_ms = HEAL_ASK_TIMEOUT_MS,
                                   .reply_max = HEAL_REPLY_BYTES,
                                   .idempotent = true};
    h->replaced.asks = true;
    http_client_call(me->client, &call, status_came, h);
}
