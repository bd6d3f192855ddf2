#include "lib/kv/mirror/mirror_verify.h"

#include <inttypes.h>

#include "lib/base/mem.h"
#include "lib/kv/gaps.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/wire_internal.h"

enum { NAME_BYTES = 1 + 8, JOURNAL_NAME_BYTES = NAME_BYTES + 4 };

static const struct slice nothing = {nullptr, 0};

/* ---- the rows of a mirror ---- */

struct check {
    const struct state_base *system;
    const struct state_header *header;
    kv_version version;
    mirror_fault_visitor *visit;
    void *argument;
    int code; /* the first error of the base, after which nothing is read or reported */
    struct err *err;
    uint64_t count; /* the rows of the present kind that have been passed */
    struct mirror record;
    kv_version journal_version; /* that of the last row of the journal */
    uint32_t journal_number;
};

static void need(const struct check *c, bool holds, struct slice key, const char *what)
{
    if (!holds && c->code == 0)
        c->visit(c->argument, key, what);
}

/* Passes all rows of a kind to `take`, and compares their number with the recorded one. */
static void each_row(struct check *c, uint8_t kind,
                     void (*take)(struct check *, const struct row *), const char *things,
                     uint64_t recorded)
{
    struct err detail;
    struct row row;
    if (c->code != 0)
        return;
    int code = c->system->seek(c->system->self, slice_of(&kind, 1), false, true, &detail);
    for (c->count = 0; code == 0; c->count++) {
        code = c->system->next(c->system->self, &row, &detail);
        if (code != 0 || row.key.len == 0 || row.key.data[0] != kind)
            break;
        take(c, &row);
    }
    c->code = base_result(code, &detail, c->err);
    err_set(&detail, ERR_CORRUPT, "the number of %s should be %" PRIu64 ", but is %" PRIu64, things,
            recorded, c->count);
    need(c, c->count == recorded, nothing, detail.text);
}

/* A restore ends the role, and leaves the rows as they are. */
static void take_record(struct check *c, const struct row *row)
{
    const struct mirror *m = &c->record;
    const struct mirror_position *at = &m->position;
    uint64_t role = c->header->mirror_role;
    if (row->key.len != NAME_BYTES || be64dec(row->key.data + 1) != 0 ||
        !mirror_record_decode(row->value, &c->record)) {
        need(c, false, row->key, "the record of the mirror is malformed");
        return;
    }
    need(c, (m->parts > 0) == (at->journal_rows > 0 || at->events > 0), row->key,
         "the record of the mirror contradicts itself about the parts of a version");
    need(c, role == MIRROR_NONE || !digest_equal(m->side.partner, (struct digest){}), row->key,
         "the record of the mirror names no partner");
    need(c, role == MIRROR_COPYING || at->cursor_len == 0, row->key,
         "the record of the mirror has a cursor, but the cluster is not copying");
    need(
        c, m->parts == 0 || role == MIRROR_NONE || role == MIRROR_COPYING || role == MIRROR_STANDBY,
        row->key, "the record of the mirror has parts of a version, but the cluster is no standby");
}

/* Returns whether the items are well formed, and are changes at `version` that have all of `flags`. */
static bool are_changes_at(struct slice items, kv_version version, unsigned flags)
{
    for (struct item item; item_next(&items, &item);)
        if (item.row.version != version || (item.flags & (flags | ITEM_COPIED)) != flags)
            return false;
    return items.len == 0;
}

static void take_part(struct check *c, const struct row *row)
{
    kv_version has = c->header->mirror_role == MIRROR_NONE ? row->version : c->version;
    need(c, row->key.len == NAME_BYTES && be64dec(row->key.data + 1) == c->count, row->key,
         "the part of a version has the wrong number");
    need(c, are_changes_at(row->value, has + 1, 0), row->key,
         "the part is malformed, or does not belong to the next version");
}

/* Trimming may have removed the first rows of the oldest version. */
static void take_journal_row(struct check *c, const struct row *row)
{
    if (row->key.len != JOURNAL_NAME_BYTES || be64dec(row->key.data + 1) != row->version ||
        row->version > c->version) {
        need(c, false, row->key, "the row of the journal has the wrong name or version");
        return;
    }
    uint32_t number = be32dec(row->key.data + NAME_BYTES);
    need(c, c->count > 0 || row->version == c->header->journal_first_version, row->key,
         "the journal begins with this row, but the header names another version");
    need(c,
         c->count == 0 ||
             number == (row->version == c->journal_version ? c->journal_number + 1 : 0),
         row->key, "the row of the journal before this one is missing");
    need(c, row->value.len > 0 && are_changes_at(row->value, row->version, ITEM_SYSTEM), row->key,
         "the row of the journal is malformed");
    c->journal_version = row->version;
    c->journal_number = number;
}

static void check_gaps(struct check *c)
{
    struct err detail;
    struct row row;
    if (c->code != 0)
        return;
    int code = c->system->get(c->system->self, slice_str(GAPS_ROW), true, &row, &detail);
    c->code = base_result(code, &detail, c->err);
    need(c, code != 0 || gaps_valid(row.value), slice_str(GAPS_ROW),
         "the list of lost versions is malformed");
}

int mirror_verify(const struct state_base *base, const struct state_header *header,
                  mirror_fault_visitor *visit, void *argument, struct err *err)
{
    struct check *c = mem_alloc(sizeof(*c));
    raft_index applied = 0;
    *c = (struct check){
        .system = base->system, .header = header, .visit = visit, .argument = argument, .err = err};
    c->code = base->view(base->self, &applied, err);
    c->version = state_version_at(header, applied);
    need(c, header->mirror_role == MIRROR_NONE || header->mirror_revision > 0, nothing,
         "the header has a role in a mirror, but no step has led there");
    each_row(c, SYSTEM_MIRROR, take_record, "records of the mirror", header->mirror_revision > 0);
    each_row(c, SYSTEM_PART, take_part, "parts of the next version", c->record.parts);
    each_row(c, SYSTEM_JOURNAL, take_journal_row, "rows of the journal", header->journal_rows);
    check_gaps(c);
    int code = c->code;
    mem_free(c);
    return code;
}

/* ---- the log ---- */

/* The header of a standby does not say where its own writes ended. A deposed cluster has imported
 * nothing after the last version that its partner had. */
kv_version mirror_own_after(const struct state_header *h)
{
    if (h->mirror_role == MIRROR_DEPOSED && h->gap_after > h->imported_sessions_version)
        return h->gap_after;
    return mirror_owns(h->mirror_role) || h->mirror_role == MIRROR_DEPOSED
               ? h->imported_sessions_version
               : h->frozen_version;
}

void mirror_page_changes(struct slice items, struct slice sessions,
                         const struct mirror_changes *visit)
{
    for (struct item item; item_next(&items, &item);)
        if (!(item.flags & ITEM_SYSTEM))
            visit->key(visit->self, &item.row, item.flags & ITEM_DELETED);
    for (struct session s; page_session_next(&sessions, &s);)
        visit->session(visit->self, s.client);
}

bool mirror_step_changes(struct slice encoded, const struct mirror_changes *visit)
{
    struct mirror_step step;
    struct page page;
    if (!mirror_step_decode(encoded, &step))
        return false;
    if (step.kind != MIRROR_IMPORT || !page_decode(step.page, &page))
        return step.kind == MIRROR_PROMOTE;
    mirror_page_changes(page.items, page.sessions, visit);
    return page.flags & PAGE_DROPS_SESSIONS;
}

void mirror_part_changes(const struct row *row, const struct mirror_changes *visit)
{
    if (row->key.len > 0 && row->key.data[0] == SYSTEM_PART)
        mirror_page_changes(row->value, nothing, visit);
}
