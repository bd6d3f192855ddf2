/*
 * Checks a single data directory. lib/store checks pages, CRCs and formats, and this file checks
 * that the log and the states are consistent with each other.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"
#include "lib/kv/cluster_id.h"
#include "lib/kv/mirror/mirror_verify.h"
#include "lib/store/state/kv_store.h"
#include "lib/verify/data_internal.h"
#include "lib/verify/scratch_internal.h"

enum { ROWS_TOLD_MAX = 20 };

/* ---- the log ---- */

raft_index data_applied(const struct data_directory *d)
{
    return d->has_state && (d->states[0].facts.has & KV_HAS_APPLIED) ? d->states[0].facts.applied
                                                                     : d->log.base;
}

static void membership_note(struct data_directory *d, raft_index index, const struct membership *m)
{
    if (d->membership_count == d->membership_space) {
        d->membership_space = d->membership_space ? d->membership_space * 2 : 8;
        d->memberships =
            mem_realloc(d->memberships, sizeof(d->memberships[0]) * d->membership_space);
    }
    d->memberships[d->membership_count++] = (struct data_membership){
        .index = index,
        .value = membership_cluster_id(m),
        .has_self = membership_by_id(m, d->log.member_id) != nullptr,
        .unclaimed = m->configuration.count > 0 && membership_unclaimed(&m->addresses[0]),
    };
}

static void entry_seen(void *self, const struct entry *e)
{
    struct data_directory *d = self;
    struct membership m;
    data_line_add(d, e);
    if (e->kind == RAFT_CONFIGURATION &&
        membership_decode(slice_of(e->data, e->size), e->index, &m, nullptr) == 0) {
        membership_note(d, e->index, &m);
        d->latest = m;
    }
}

/* Returns the configuration in effect at `index`, or NULL if none is known. */
static const struct data_membership *membership_at(const struct data_directory *d, raft_index index)
{
    const struct data_membership *found = nullptr;
    for (size_t i = 0; i < d->membership_count; i++)
        if (d->memberships[i].index <= index)
            found = &d->memberships[i];
    return found;
}

/* Only raftkv-etcd founds a cluster with unclaimed members. etcd's id and the attempt are not in entry 1. */
static struct digest founded_id(const struct data_membership *first, struct digest stored)
{
    return first->unclaimed ? cluster_id_derive(first->value, stored.hi, cluster_attempt(stored))
                            : first->value;
}

static void log_judge(const struct data_directory *d)
{
    const struct log_facts *f = &d->log;
    const struct inspection *in = &d->in;
    static const struct digest none;
    bool has_cluster = !digest_equal(f->cluster_id, none);
    char found[HEX128_BYTES], stored[HEX128_BYTES];
    if ((f->has & LOG_HAS_CLUSTER) && !has_cluster && (f->base > 0 || d->line_count > 0))
        inspect_tell(in, FINDING_WRONG, "raft.db",
                     "the log is not empty, but table meta has no cluster id");
    if (d->membership_count > 0 && d->memberships[0].index == 1 && has_cluster &&
        !digest_equal(founded_id(d->memberships, f->cluster_id), f->cluster_id))
        inspect_tell(in, FINDING_WRONG, "raft.db",
                     "the membership in entry 1 gives cluster id %s, but table meta says %s",
                     hex128(founded_id(d->memberships, f->cluster_id), found),
                     hex128(f->cluster_id, stored));
    const struct data_membership *m = membership_at(d, f->hard.removed);
    if ((f->has & LOG_HAS_REMOVED) && f->hard.removed > 0 && m && m->index == f->hard.removed &&
        m->has_self)
        inspect_tell(in, FINDING_WRONG, "raft.db",
                     "table meta says that entry %" PRIu64
                     " removed this member, but that entry still lists it",
                     f->hard.removed);
    if (d->line_count > 0 && data_line_at(d, 1) && d->membership_count == 0)
        inspect_tell(in, FINDING_WRONG, "raft.db",
                     "the log begins at entry 1, but has no membership entry");
}

/* ---- the state ---- */

struct rows_look {
    const struct data_directory *d;
    struct data_state *state;
    const char *file;
    unsigned told;
    struct data_items puts; /* see is_put_nowhere */
};

static void session_seen(void *self, const struct session *s)
{
    struct rows_look *l = self;
    data_items_add(&l->state->sessions,
                   (struct data_item){.name = data_client_name(slice_str(s->client)),
                                      .content = session_digest(s).lo,
                                      .written = s->used_index});
}

/* Returns the version after which each row was written by the entry at version - shift. The header of
 * a shard or a converted cluster does not say where its shift last rose, but the log shows the last entry that
 * can have raised it. */
static kv_version own_after(const struct rows_look *l)
{
    const struct kv_facts *f = &l->state->facts;
    const struct data_line *last = data_line_at(l->d, f->applied);
    bool is_shard = f->header.shard_revision > 0;
    kv_version known =
        is_shard ? f->header.imported_sessions_version : mirror_own_after(&f->header);
    if (!is_shard && !(last && last->shifted > 0))
        return known;
    kv_version shifted = (last ? last->shifted : f->applied) + f->header.shift;
    return shifted > known ? shifted : known;
}

/* A dense version does not name its entry, but that is not before version - shift. */
static bool is_put_nowhere(struct rows_look *l, const struct row *row)
{
    const struct data_directory *d = l->d;
    if (!d->log.whole || row->version <= d->log.base + l->state->facts.header.shift ||
        l->state->facts.applied > d->log.last)
        return false;
    return !data_log_writes(d, &l->puts, row);
}

/* Returns whether the log contradicts the row, and then says how. */
static bool is_contradicted(struct rows_look *l, const struct row *row, struct err *how)
{
    const struct state_header *h = &l->state->facts.header;
    if (row->version <= own_after(l)) {
        raft_index index = data_import_contradicts(l->d, row);
        return index > 0 && err_set(how, ERR_CORRUPT,
                                    "log entry %" PRIu64
                                    " imports that version with a different value or timestamp",
                                    index);
    }
    if (state_has(h, FEATURE_DENSE_VERSIONS) && h->stage == STAGE_OPEN)
        return is_put_nowhere(l, row) &&
               err_set(how, ERR_CORRUPT, "no log entry puts that key, value and timestamp");
    const struct data_line *line = data_line_at(l->d, row->version - h->shift);
    return line && !data_line_writes(l->d, line, row) &&
           err_set(how, ERR_CORRUPT, "that log entry %s",
                   line->row_count > 0 ? "puts a different key, value or timestamp"
                                       : "puts nothing");
}

static void row_seen(void *self, const struct row *row)
{
    struct rows_look *l = self;
    struct err how;
    data_items_add(&l->state->rows, (struct data_item){.name = data_key_name(row->key),
                                                       .content = kv_row_digest(row).lo,
                                                       .written = row->version,
                                                       .leased = row->lease != 0});
    if (!is_contradicted(l, row, &how) || l->told++ >= ROWS_TOLD_MAX)
        return;
    struct buf key;
    buf_init(&key, 512);
    inspect_show_key(row->key, &key);
    inspect_tell(&l->d->in, FINDING_WRONG, l->file,
                 "table kv, key %s: its version is %" PRIu64 ", but %s", (const char *)key.data,
                 row->version, how.text);
    buf_release(&key);
}

static void part_key_seen(void *parts, const struct row *row, bool)
{
    data_items_add(parts, (struct data_item){.name = data_key_name(row->key)});
}

static void system_row_seen(void *self, const struct row *row)
{
    const struct rows_look *l = self;
    mirror_part_changes(row, &(struct mirror_changes){part_key_seen, nullptr, &l->state->parts});
}

static void cluster_judge(const struct data_directory *d, const struct data_state *s)
{
    static const struct digest none;
    char theirs[HEX128_BYTES], ours[HEX128_BYTES];
    if (!(d->log.has & LOG_HAS_CLUSTER) || !(s->facts.has & KV_HAS_CLUSTER) ||
        digest_equal(d->log.cluster_id, s->facts.cluster_id))
        return;
    /* raft.db gets the cluster id first, so an empty state may lack it. */
    if (digest_equal(s->facts.cluster_id, none) && s->facts.applied == 0)
        return;
    inspect_tell(&d->in, FINDING_WRONG, s->file,
                 "the file belongs to cluster %s, but raft.db to cluster %s",
                 hex128(s->facts.cluster_id, theirs), hex128(d->log.cluster_id, ours));
}

static void membership_judge(const struct data_directory *d, const struct data_state *s)
{
    const struct data_membership *m = membership_at(d, s->facts.applied);
    if (!m || !(s->facts.has & KV_HAS_MEMBERSHIP))
        return;
    raft_index index = s->facts.membership.configuration.index;
    if (index != m->index)
        inspect_tell(&d->in, FINDING_WRONG, s->file,
                     "table meta has the membership of entry %" PRIu64
                     ", but by the log that of entry %" PRIu64
                     " is in effect at log index %" PRIu64,
                     index, m->index, s->facts.applied);
    else if (!digest_equal(membership_cluster_id(&s->facts.membership), m->value))
        inspect_tell(&d->in, FINDING_WRONG, s->file,
                     "the membership in table meta differs from that of entry %" PRIu64
                     " in the log",
                     index);
}

static void state_judge(const struct data_directory *d, const struct data_state *s, bool in_force)
{
    const struct kv_facts *f = &s->facts;
    const struct log_facts *log = &d->log;
    cluster_judge(d, s);
    if (!(f->has & KV_HAS_APPLIED) || !(log->has & LOG_HAS_BASE))
        return;
    if (f->applied > log->last && f->applied > log->base && log->whole)
        inspect_tell(&d->in, FINDING_WRONG, s->file,
                     "applied up to %" PRIu64 ", but the log in raft.db ends at %" PRIu64,
                     f->applied, log->last);
    if (f->applied < log->base && in_force)
        inspect_tell(&d->in, FINDING_WRONG, s->file,
                     "applied up to %" PRIu64 ", but the log in raft.db begins after %" PRIu64
                     ": the entries between them are lost",
                     f->applied, log->base);
    raft_term term = data_term_at(d, f->applied);
    if (term && f->applied_term != term)
        inspect_tell(&d->in, FINDING_WRONG, s->file,
                     "applied up to entry %" PRIu64 " of term %" PRIu64
                     ", but in raft.db that entry has term %" PRIu64,
                     f->applied, f->applied_term, term);
    if (f->applied >= log->base)
        membership_judge(d, s);
}

static void state_look(struct data_directory *d, const char *file, bool in_force)
{
    ASSERT(d->state_count < DATA_STATES_MAX);
    struct data_state *s = &d->states[d->state_count++];
    struct rows_look look = {.d = d, .state = s, .file = file};
    struct kv_eyes eyes = {
        .row = row_seen, .session = session_seen, .self = &look, .system = system_row_seen};
    snprintf(s->file, sizeof(s->file), "%s", file);
    kv_inspect(&d->in, file, &eyes, &s->facts);
    mem_free(look.puts.list);
    data_items_sort(&s->rows);
    data_items_sort(&s->sessions);
    state_judge(d, s, in_force);
}

struct files_look {
    struct data_directory *d;
    char in_force[64];
    bool found;
};

/* Looks for the current state file, which is inspected before the snapshots. Files of other
 * generations were left by a crash. */
static void file_seen(void *self, const char *name, uint64_t generation)
{
    struct files_look *l = self;
    if (strcmp(name, l->in_force) == 0)
        l->found = true;
    else if (generation > 0 && generation != l->d->log.kv_generation)
        inspect_tell(
            &l->d->in, FINDING_NOTE, name,
            "not the current state file, which is %s; the node deletes it at its next start",
            l->in_force);
}

static void snapshot_seen(void *self, const char *name, uint64_t generation)
{
    struct data_directory *d = self;
    if (generation > 0)
        return;
    if (d->state_count == DATA_STATES_MAX) {
        inspect_tell(&d->in, FINDING_UNKNOWN, name,
                     "not checked, because there are too many snapshots");
        return;
    }
    state_look(d, name, false);
    const struct kv_facts *f = &d->states[d->state_count - 1].facts;
    if ((f->has & KV_HAS_APPLIED) && f->applied != inspect_snapshot_index(name))
        inspect_tell(&d->in, FINDING_WRONG, name,
                     "holds the state at log index %" PRIu64 ", which does not match its name",
                     f->applied);
}

static void states_look(struct data_directory *d)
{
    struct files_look l = {.d = d};
    struct err err = {};
    if (!(d->log.has & LOG_HAS_GENERATION)) {
        inspect_tell(
            &d->in, FINDING_UNKNOWN, "raft.db",
            "the state is not checked, because the name of the current state file cannot be read");
        return;
    }
    snprintf(l.in_force, sizeof(l.in_force), "kv.%" PRIu64 ".db", d->log.kv_generation);
    if (inspect_files(&d->in, file_seen, &l, &err) != 0)
        inspect_tell_err(&d->in, FINDING_UNKNOWN, &err);
    if (l.found)
        state_look(d, l.in_force, true);
    else if (d->log.base > 0)
        inspect_tell(&d->in, FINDING_WRONG, l.in_force,
                     "missing, and cannot be rebuilt because the log begins after entry %" PRIu64,
                     d->log.base);
    else
        inspect_tell(&d->in, FINDING_NOTE, l.in_force,
                     "missing; the node rebuilds it from the log at its next start");
    d->has_state = l.found;
    if (inspect_files(&d->in, snapshot_seen, d, &err) != 0)
        inspect_tell_err(&d->in, FINDING_UNKNOWN, &err);
}

/* ---- the directory ---- */

static void facts_tell(const struct data_directory *d)
{
    const struct log_facts *f = &d->log;
    char hex[HEX128_BYTES], id[HEX64_BYTES], format[VERIFY_FORMAT_BYTES];
    if (!f->has)
        return;
    inspect_tell(&d->in, FINDING_FACT, "raft.db",
                 "member %s, %s, of cluster %s, term %" PRIu64 ", log from %" PRIu64 " to %" PRIu64,
                 f->name, hex64(f->member_id, id), hex128(f->cluster_id, hex), f->hard.term,
                 f->base + 1, f->last);
    for (size_t i = 0; i < d->state_count; i++) {
        const struct kv_facts *k = &d->states[i].facts;
        if (k->has && !k->whole)
            inspect_tell(&d->in, FINDING_FACT, d->states[i].file,
                         "applied up to %" PRIu64 ", but parts of the file cannot be read",
                         k->applied);
        else if (k->has)
            inspect_tell(&d->in, FINDING_FACT, d->states[i].file,
                         "applied up to %" PRIu64 ", %" PRIu64 " keys, %" PRIu64
                         " sessions, digest %s; %s",
                         k->applied, k->rows, k->sessions, hex128(k->digest, hex),
                         verify_format(&k->header, format));
    }
}

static void copy_look(struct data_directory *d)
{
    log_inspect(&d->in, entry_seen, d, &d->log);
    data_items_sort(&d->imports);
    /* The configuration at the log's base precedes those in its entries. */
    if ((d->log.has & LOG_HAS_BASE) && d->log.base > 0) {
        if (d->membership_count == 0)
            d->latest = d->log.base_membership;
        membership_note(d, d->log.base_membership.configuration.index, &d->log.base_membership);
        struct data_membership first = d->memberships[d->membership_count - 1];
        memmove(d->memberships + 1, d->memberships, sizeof(first) * (d->membership_count - 1));
        d->memberships[0] = first;
    }
    log_judge(d);
    states_look(d);
    facts_tell(d);
    data_note_loss(d);
}

void data_directory_release(struct data_directory *d)
{
    mem_free(d->lines);
    mem_free(d->rows);
    mem_free(d->names);
    mem_free(d->imports.list);
    for (size_t i = 0; i < d->state_count; i++) {
        mem_free(d->states[i].rows.list);
        mem_free(d->states[i].sessions.list);
        mem_free(d->states[i].parts.list);
    }
    mem_free(d->memberships);
    mem_free(d->states);
}

void data_directory_look(struct data_directory *d, const char *path, const char *scratch,
                         const struct finding_sink *sink)
{
    char *to = scratch_path(scratch, SCRATCH_COPY);
    struct err err = {};
    *d = (struct data_directory){.in = {.shown = path, .sink = *sink}};
    d->states = mem_calloc(DATA_STATES_MAX, sizeof(d->states[0]));
    if (data_dir_copy(path, to, &d->in.copy, &err) != 0) {
        d->unread = true;
        sink->tell(sink->self, FINDING_UNKNOWN, err.text);
    } else {
        copy_look(d);
        data_dir_close(d->in.copy);
        d->in.copy = nullptr;
    }
    if (temp_dir_erase(to, &err) != 0)
        sink->tell(sink->self, FINDING_NOTE, err.text);
    mem_free(to);
}

static void tell_loss(const struct data_directory *all, size_t count,
                      const struct finding_sink *sink)
{
    if (data_tell_owed(all, count, FINDING_LOSS, sink))
        return;
    for (size_t i = 0; i < count; i++) {
        if (all[i].log.lacks_wal || all[i].log.lost_end) {
            data_tell(sink, FINDING_LOSS,
                      "acknowledged writes may be missing: %s has %s raft.db-wal", all[i].in.shown,
                      all[i].log.lacks_wal ? "no" : "an incomplete");
            return;
        }
    }
}

int verify_data(const char *const *paths, size_t count, const char *scratch,
                const struct finding_sink *sink, struct err *err)
{
    if (count > VERIFY_DIRECTORIES_MAX)
        return err_set(err, ERR_USAGE, "cannot check more than %d directories",
                       VERIFY_DIRECTORIES_MAX);
    for (size_t i = 0; i < count; i++) {
        int code = data_dir_recognise(paths[i], err);
        if (code == ERR_NOT_FOUND)
            return code;
    }
    struct data_directory *all = mem_calloc(count, sizeof(*all));
    for (size_t i = 0; i < count; i++) {
        struct err refusal;
        data_directory_look(&all[i], paths[i], scratch, sink);
        if (!all[i].unread && data_dir_refuse_foreign(paths[i], ERR_CORRUPT, &refusal) != 0)
            sink->tell(sink->self, FINDING_WRONG, refusal.text);
    }
    data_compare(all, count, scratch, sink);
    tell_loss(all, count, sink);
    for (size_t i = 0; i < count; i++)
        data_directory_release(&all[i]);
    mem_free(all);
    return 0;
}
