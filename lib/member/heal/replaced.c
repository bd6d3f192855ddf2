/* What the cluster remembers of its replacements. Hellos and their answers carry the table, and each member stores it. */
#include <stdio.h>
#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/mark.h"
#include "lib/member/heal/heal_internal.h"

/* ---- the table ---- */

static void written(struct member *me, bool succeeded)
{
    if (succeeded && member_has_replica(me)) /* the table may have changed meanwhile */
        replaced_store(me->healing);
}

void replaced_init(struct healing *h)
{
    h->replaced.file = members_file_new(h->member, REPLACEMENTS_NAME, written);
}

void replaced_store(struct healing *h)
{
    if (h->replaced.table.count > 0 && !h->stopped)
        members_file_write(h->replaced.file, h->replaced.text);
}

static void table_changed(struct healing *h)
{
    struct replaced *r = &h->replaced;
    if (r->table.count > 0)
        replacement_table_encode(&r->table, h->member->cluster_id, r->text);
    replaced_store(h);
}

void heal_replacements_told(struct member *me, const char *text)
{
    struct replaced *r = &me->healing->replaced;
    if (!text || !member_has_replica(me) || strcmp(text, r->text) == 0)
        return;
    replacement_table_merge(&r->table, text, me->cluster_id);
    table_changed(me->healing);
}

void replaced_recall(struct healing *h)
{
    heal_replacements_told(h->member, members_file_read(h->replaced.file));
}

const char *heal_replacements_text(const struct member *me)
{
    return me->healing->replaced.text[0] ? me->healing->replaced.text : nullptr;
}

uint32_t replaced_today(const struct healing *h, const char *name)
{
    return replacement_table_today(&h->replaced.table, name, clock_wall_ms());
}

/* ---- a leader ---- */

void heal_note_replacement(struct member *me, raft_id former, const char *successor, bool automatic)
{
    struct replacement_table *t = &me->healing->replaced.table;
    struct replacement_record r = {
        .former = former, .wall_ms = clock_wall_ms(), .automatic = automatic};
    snprintf(r.name, sizeof(r.name), "%s", member_name_of(me, former));
    r.displaced = strcmp(r.name, successor) != 0;
    replacement_table_add(t, &r);
    table_changed(me->healing);
    addresses_greet_members(me);
}

/* A request that is repeated has been counted already. A spare may take the place of a node that keeps failing. */
int heal_judge_replacement(const struct member *me, raft_id former, const char *successor,
                           struct err *err)
{
    const uint32_t today = replaced_today(me->healing, successor);
    if (today < me->options.heal_limit || strcmp(member_name_of(me, former), successor) != 0 ||
        replacement_table_find(&me->healing->replaced.table, former))
        return 0;
    MARK(REPLACEMENTS_STOPPED);
    return err_caused(
        err, ERR_CONFLICT, CAUSE_REPAIRS_STOPPED,
        "%s has been replaced %u time%s within a day, which is the leader's --heal-limit; find "
        "out why it loses its data directory",
        successor, today, today == 1 ? "" : "s");
}

int heal_judge_joiner(const struct member *me, const char *name, struct err *err)
{
    if (membership_by_name(replica_membership(me->replica), name) ||
        !replacement_table_displaced(&me->healing->replaced.table, name))
        return 0;
    return err_caused(err, ERR_CONFLICT, CAUSE_DISPLACED, "another node has replaced the member %s",
                      name);
}

/* ---- the report ---- */

static bool is_first_of_name(const struct replacement_table *t, uint32_t at)
{
    for (uint32_t i = 0; i < at; i++)
        if (strcmp(t->list[i].name, t->list[at].name) == 0)
            return false;
    return true;
}

void replaced_describe(const struct healing *h, struct problems *checks)
{
    const struct replacement_table *t = &h->replaced.table;
    struct buf names;
    buf_init(&names, REPLACEMENT_TABLE_BYTES);
    for (uint32_t i = 0; i < t->count; i++) {
        const uint32_t today = is_first_of_name(t, i) ? replaced_today(h, t->list[i].name) : 0;
        if (today > 0)
            buf_printf(&names, "%s%s %u time%s", names.len > 0 ? ", " : "", t->list[i].name, today,
                       today == 1 ? "" : "s");
    }
    if (names.len > 0)
        problems_add_check(checks, PROBLEM_WARNING, CAUSE_MEMBERS_REPLACED, "replacement",
                           "members have been replaced without an operator within a day (%s); "
                           "check that their volumes are mounted and keep their data",
                           (const char *)names.data);
    buf_release(&names);
}
