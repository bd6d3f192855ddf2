/*
 * Two clusters for the tests of mirrors and shards. Each is a state in memory that records its log. The
 * logs are then applied to state files, and made into data directories, which are checked and damaged.
 */
#ifndef RAFTKV_TESTS_UNIT_VERIFY_SITES_H
#define RAFTKV_TESTS_UNIT_VERIFY_SITES_H

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/index/index.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/txn/txn.h"
#include "tests/unit/store_proof.h"
#include "tests/unit/tap.h"
#include "tests/unit/verify.h"

enum { ENTRIES_MAX = 2000, MARKS_MAX = 16, UPGRADE = 3, BATCH = 40 };

struct site {
    struct digest id;
    struct kv_rig rig;
    struct entry *log[ENTRIES_MAX];
    struct mark {
        const char *name;
        raft_index index;
        struct state_header header;
    } marks[MARKS_MAX];
    size_t mark_count;
};

static struct site east = {.id = {1, 1}}, west = {.id = {2, 2}};
static struct prng prng;

/* ---- the logs ---- */

static int append(struct site *s, struct entry *e)
{
    struct apply_result result;
    must(++s->rig.index < ENTRIES_MAX && state_apply(s->rig.state, e, &result, nullptr) == 0);
    s->log[s->rig.index] = e;
    return result.status;
}

static void command(struct site *s, struct command c)
{
    raft_index index = s->rig.index + 1;
    c = with_time(c, 1700000000000 + index, index * 10);
    must(append(s, make_entry(&c, index, 1)) == 0);
}

static void begin(struct site *s)
{
    const struct membership first = make_membership(3, 7);
    kv_rig_init(&s->rig, &state_options_default);
    append(s, make_configuration(&first, 1, 1));
    append(s, make_noop(2, 1));
    command(s, (struct command){.op = COMMAND_UPGRADE});
}

/* A cluster that takes no writes refuses these, and its log grows all the same. */
static void work(struct site *s, unsigned count)
{
    while (count-- > 0)
        append(s, store_history_entry(&prng, s->rig.state, UPGRADE, 1));
}

static void write_batch(struct site *s)
{
    static char keys[BATCH][16], value[700];
    struct command_write writes[BATCH];
    struct buf space;
    buf_init(&space, LIMIT_BATCH_BYTES);
    snprintf(value, sizeof(value), "{\"n\": %" PRIu64 ", \"pad\": \"%600s\"}", s->rig.index, "");
    for (unsigned i = 0; i < BATCH; i++) {
        snprintf(keys[i], sizeof(keys[i]), "doc/%02u", i);
        writes[i] = (struct command_write){
            .op = COMMAND_PUT, .key = slice_str(keys[i]), .value = slice_str(value)};
    }
    command(s, make_batch(&space, writes, BATCH));
    buf_release(&space);
}

static void create_index(struct site *s)
{
    const struct index_definition definition = {.name = slice_str("n"),
                                                .prefix = slice_str("doc/"),
                                                .path = slice_str("/n"),
                                                .type = INDEX_NUMBER};
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    must(index_create_append(&steps, &definition, nullptr) == 0);
    command(s, (struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)});
    buf_release(&steps);
}

static void mark(struct site *s, const char *name)
{
    must(s->mark_count < MARKS_MAX);
    s->marks[s->mark_count++] = (struct mark){name, s->rig.index, *state_header(s->rig.state)};
}

static const struct mark *mark_of(const struct site *s, const char *name)
{
    size_t i = 0;
    while (i < s->mark_count && strcmp(s->marks[i].name, name) != 0)
        i++;
    must(i < s->mark_count);
    return &s->marks[i];
}

static void release_sites(void)
{
    struct site *const sites[] = {&east, &west};
    for (size_t i = 0; i < 2; i++) {
        for (raft_index k = 1; k <= sites[i]->rig.index; k++)
            entry_unref(sites[i]->log[k]);
        kv_rig_release(&sites[i]->rig);
    }
}

/* ---- state files ---- */

struct stored_state {
    struct store_file file;
    struct state *state;
};

static void reopen(struct stored_state *r)
{
    struct kv_image image;
    if (r->state)
        state_free(r->state);
    store_file_reopen(&r->file);
    must(kv_writer_image(r->file.writer, &image, nullptr) == 0);
    r->state = state_new(&state_options_default, &r->file.base, &image.image);
    mem_free(image.sessions);
}

static void flush(struct stored_state *r)
{
    for (const struct memtable *m; (m = state_freeze(r->state)); state_flushed(r->state, m))
        store_file_flush(&r->file, m);
}

static const char *files_differ(struct stored_state stores[2], struct kv_rig *rig)
{
    const char *what = nullptr;
    kv_rig_flush(rig);
    for (struct stored_state *r = stores; r < stores + 2 && !what; r++) {
        flush(r);
        what = store_kv_differs_open(r->file.writer, r->file.reader, rig->map);
        what = what ? what : store_file_unproved(&r->file);
    }
    return what || digest_equal(stores[0].file.digest, stores[1].file.digest) ? what
                                                                              : "the digests";
}

/* One file is flushed only at the marks, and the other is flushed and reopened at random. */
static void test_files(const struct site *s)
{
    struct stored_state stores[2] = {};
    struct kv_rig rig;
    kv_rig_init(&rig, &state_options_default);
    for (int i = 0; i < 2; i++) {
        store_file_open(&stores[i].file);
        reopen(&stores[i]);
    }
    for (const struct mark *m = s->marks; m < s->marks + s->mark_count; m++) {
        while (rig.index < m->index) {
            struct state *const states[] = {rig.state, stores[0].state, stores[1].state};
            struct apply_result result;
            rig.index++;
            for (size_t i = 0; i < 3; i++)
                must(state_apply(states[i], s->log[rig.index], &result, nullptr) == 0);
            if (prng_chance(&prng, 1, 2))
                continue;
            flush(&stores[1]);
            if (prng_chance(&prng, 1, 10))
                reopen(&stores[1]);
        }
        const char *what = files_differ(stores, &rig);
        ok(!what, "%s: the files are intact, and equal the state in memory %s", m->name,
           what ? what : "");
        if (strcmp(m->name, "whole") == 0)
            ok(store_file_number(&stores[1].file,
                                 "SELECT count(*) FROM (SELECT 1 FROM history UNION ALL "
                                 "SELECT 1 FROM landmarks UNION ALL SELECT 1 FROM large "
                                 "WHERE id NOT IN (SELECT value_id FROM kv))") == 0,
               "the copy has left no events, landmarks or replaced values");
    }
    for (int i = 0; i < 2; i++) {
        state_free(stores[i].state);
        store_file_close(&stores[i].file);
    }
    kv_rig_release(&rig);
}

/* ---- data directories ---- */

static const struct site *scripted;

static struct entry *script(raft_index index, raft_term term)
{
    const struct entry *logged = scripted->log[index];
    struct entry *e = entry_new(logged->kind, logged->data, logged->size);
    entry_place(e, index, term);
    return e;
}

static const char *make(const struct site *s, raft_index applied, raft_index compacted)
{
    const struct dir_plan plan = {
        .last = applied, .applied = applied, .compacted = compacted, .script = script};
    scripted = s;
    return verify_make_dir("site", &plan);
}

/* Each log begins at the mark before, so that neighbours are compared and replayed. */
static void test_sound(const struct site *s)
{
    const char *paths[MARKS_MAX];
    struct found f;
    for (size_t i = 0; i < s->mark_count; i++) {
        const struct mark *m = &s->marks[i];
        char role[64] = "; format 3";
        if (m->header.mirror_role != MIRROR_NONE)
            snprintf(role, sizeof(role), "mirror role %s",
                     mirror_role_names[m->header.mirror_role]);
        if (m->header.shard_revision > 0)
            snprintf(role, sizeof(role), "shard with revision %" PRIu64, m->header.shard_revision);
        paths[i] = make(s, m->index, i > 0 ? m[-1].index : 0);
        const char *pair[] = {paths[i], paths[i - (i > 0)]};
        find_data(pair, i > 0 ? 2 : 1, &f);
        found_sound(&f, m->name);
        found_fact(&f, role, m->name);
        ok(!strstr(found_text(&f), "states are not compared") &&
               !strstr(found_text(&f), "could not be checked"),
           "%s: it is compared with the state before, and replayed", m->name);
        found_release(&f);
    }
    const char *last = make(s, s->rig.index, 0);
    find_data_of(last, &f);
    found_sound(&f, "the last state, with the whole log");
    found_release(&f);
    find_replay(last, nullptr, &f);
    found_sound(&f, "its replay");
    found_release(&f);
}

#define KIND(letter)       "substr(key, 1, 1) = CAST('" letter "' AS BLOB)"
#define LAST(table, where) "key = (SELECT max(key) FROM " table " WHERE " where ")"
#define NEWEST_ROW         "version = (SELECT max(version) FROM kv)"

struct damage {
    const struct site *site;
    const char *mark, *sql, *text;
};

static void find_damage(const struct damage *cases, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        /* Without the first entry there is no replay, which would find all of these too. */
        const char *path =
            make(cases[i].site, mark_of(cases[i].site, cases[i].mark)->index, UPGRADE);
        struct found f;
        verify_sql(path, "kv.1.db", cases[i].sql);
        find_data_of(path, &f);
        found_wrong(&f, cases[i].text, cases[i].mark);
        found_release(&f);
    }
}

#endif
