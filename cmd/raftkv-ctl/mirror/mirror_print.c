/* Prints the state of a mirror, and the writes that a promotion has lost. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/mirror/mirror.h"
#include "cmd/raftkv-ctl/mirror/mirror_replay.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/http/http_server.h"

/* ---- status ---- */

void mirror_print_json(const struct api_mirror *m)
{
    struct buf json;
    buf_init(&json, (size_t)8 * sizeof(*m));
    ASSERT(api_mirror_encode(m, &json) == 0);
    puts((const char *)json.data);
    buf_release(&json);
}

static void row(struct table *t, const char *name, const char *text)
{
    table_cell(t, "%s", name);
    table_cell(t, "%s", text);
}

static void row_number(struct table *t, const char *name, uint64_t number)
{
    table_cell(t, "%s", name);
    table_cell(t, "%" PRIu64, number);
}

/* Only a leader knows these. */
static void add_link(struct table *t, const struct api_mirror *m)
{
    char text[MIRROR_SPAN_BYTES];
    if (m->partner_heard) {
        row(t, "partner role", mirror_role_names[m->partner_role]);
        table_cell(t, "last contact");
        table_cell(t, "%s ago", mirror_span("", m->silent_ms, text));
    } else {
        row(t, "last contact", mirror_span("none for ", m->silent_ms, text));
    }
    if (m->side.role == MIRROR_STANDBY || m->side.role == MIRROR_SOURCE)
        row(t, "lag", mirror_lag(m, text));
}

static void print_site(const struct site *site)
{
    const struct api_mirror *m = &site->mirror;
    char id[HEX128_BYTES];
    struct table *t = table_new(2);
    row(t, "role", mirror_role_names[m->side.role]);
    row(t, "cluster", site->id);
    row(t, "endpoints", (const char *)site->endpoints.data);
    row_number(t, "version", m->side.version);
    if (m->side.role == MIRROR_COPYING)
        row_number(t, "keys copied", m->copied);
    if (m->side.role == MIRROR_PROMOTED || m->side.role == MIRROR_DEPOSED)
        row_number(t, "last common version", m->side.parted);
    if (m->side.role != MIRROR_NONE) {
        row(t, "partner", hex128(m->side.partner, id));
        row(t, "partner URLs", m->urls);
    }
    if (!site->has_leader)
        row(t, "leader", "none, so this may be out of date");
    else if (m->side.role != MIRROR_NONE && m->side.role != MIRROR_DEPOSED)
        add_link(t, m);
    if (m->problem[0])
        row(t, m->broken ? "broken" : "problem", m->problem);
    table_print(t);
}

int mirror_status(struct ctl *c, struct sites *s, struct err *)
{
    size_t printed = 0;
    for (int owners = 1; owners >= 0; owners--) { /* the primary comes first */
        for (const struct site *site = s->list; site < s->list + s->count; site++) {
            if (mirror_owns(site->mirror.side.role) != (owners == 1))
                continue;
            if (c->output == OUTPUT_TEXT && printed++ > 0)
                putchar('\n');
            if (c->output == OUTPUT_JSON)
                mirror_print_json(&site->mirror);
            else
                print_site(site);
        }
    }
    fflush(stdout);
    if (s->trouble.code != 0)
        ctl_note("mirror status: not every endpoint has answered: %s", s->trouble.text);
    return 0;
}

void mirror_add_role(struct ctl *c, struct table *t)
{
    struct api_mirror m;
    struct err err;
    char id[HEX128_BYTES];
    if (!c->reply.partner[0] ||
        mirror_decode(client_read(c->client, "/mirror", &c->reply, &err), &c->reply, &m, &err) != 0)
        return;
    table_cell(t, "mirror");
    table_cell(t, "%s, partner %s", mirror_role_names[m.side.role], hex128(m.side.partner, id));
}

/* ---- lost ---- */

static int read_lost(struct ctl *c, const struct site *deposed, const char *cursor,
                     struct reply_lost *page, struct err *err)
{
    struct buf path;
    buf_init(&path, (size_t)3 * LIMIT_CURSOR_BYTES + 32);
    buf_append_str(&path, cursor ? "/mirror/lost?cursor=" : "/mirror/lost");
    ASSERT(!cursor || target_encode(slice_str(cursor), true, &path) == 0);
    int code = client_read(deposed->client, (const char *)path.data, &c->reply, err);
    buf_release(&path);
    if (code != 0 || reply_lost_decode(ctl_body(c), page, err) == 0)
        return code;
    err_prefix(err, "invalid reply from %s", c->reply.endpoint);
    return err->code = ERR_INTERNAL;
}

int mirror_lost(struct ctl *c, struct sites *s, struct err *err)
{
    struct site *deposed;
    struct mirror_replay replay = {};
    char *cursor = nullptr;
    bool complete = true, users_lost = false;
    int code = sites_choose(s, ROLE(DEPOSED), "a deposed cluster", &deposed, err);
    for (bool more = code == 0; more && !ferror(stdout);) {
        struct reply_lost page;
        code = read_lost(c, deposed, cursor, &page, err);
        if (code != 0)
            break;
        for (size_t i = 0; code == 0 && i < page.events.count; i++)
            if (mirror_options.batches)
                code = mirror_replay_add(&replay, &page.events.events[i], err);
            else
                print_event(c, &page.events.events[i], false);
        reply_events_release(&page.events);
        complete &= page.complete;
        users_lost |= page.users_lost;
        if (cursor && page.next && strcmp(cursor, page.next) == 0)
            code = err_set(err, ERR_INTERNAL, "the cursor from %s does not advance",
                           c->reply.endpoint);
        mem_free(cursor);
        cursor = page.next;
        more = code == 0 && cursor;
    }
    mem_free(cursor);
    const uint64_t leased = code == 0 ? mirror_replay_print(&replay) : 0;
    mirror_replay_release(&replay);
    if (users_lost && fflush(stdout) == 0)
        ctl_note("mirror lost: users, roles or tokens were changed after version %" PRIu64
                 ", so the new primary may still accept what was revoked; find those changes in "
                 "the audit log of the former primary, and repeat them",
                 deposed->mirror.side.parted);
    if (code == 0 && complete && leased > 0)
        return err_set(err, ERR_PRECONDITION_FAILED,
                       "keys that were left out, because a batch cannot give them their leases: "
                       "%" PRIu64 "; the command lists them without --batches",
                       leased);
    if (code == 0 && complete && users_lost)
        return err_set(err, ERR_PRECONDITION_FAILED, "the output has only the lost writes of keys");
    if (code != 0 || complete)
        return code;
    return err_set(err, ERR_COMPACTED,
                   "earlier writes are lost too, but the history no longer reaches back to version "
                   "%" PRIu64,
                   deposed->mirror.side.parted);
}
