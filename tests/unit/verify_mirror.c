/*
 * The files of the two clusters of a mirror. Two states in memory go through a copy, two switches and a
 * promotion, and record their logs. The logs are then applied to state files, and made into data
 * directories, which are checked, damaged and restored.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/index.h"
#include "lib/kv/mirror_page.h"
#include "lib/kv/txn.h"
#include "lib/store/backup.h"
#include "lib/store/restore.h"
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
    must(++s->rig.index < ENTRIES_MAX && state_apply(s->rig.state, e, &result, NULL) == 0);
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
    must(index_create_append(&steps, &definition, NULL) == 0);
    command(s, (struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)});
    buf_release(&steps);
}

static struct mirror mirror_of(struct site *s)
{
    struct mirror m;
    must(state_mirror(s->rig.state, &m, NULL) == 0);
    return m;
}

static void take(struct site *s, struct mirror_step step)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_ENTRY_BYTES);
    must(mirror_step_append(&encoded, &step) == 0);
    command(s,
            (struct command){.op = COMMAND_MIRROR, .mirror = slice_of(encoded.data, encoded.len)});
    buf_release(&encoded);
}

static void decide(struct site *s, struct site *partner, enum mirror_step_kind expected)
{
    const struct mirror mine = mirror_of(s), theirs = mirror_of(partner);
    const struct mirror_step step = mirror_next(s->id, &mine.side, partner->id, &theirs.side);
    must(step.kind == expected);
    take(s, step);
}

/* Sends one page, and returns whether the standby is then up to date. */
static bool feed(struct site *from, struct site *to)
{
    static const struct mirror_page_limits limits = {.bytes = 20000, .items = 16, .sessions = 2};
    const struct mirror m = mirror_of(to);
    struct mirror_page_facts facts;
    struct buf page;
    buf_init(&page, MIRROR_PAGE_BYTES_MAX);
    must(state_export(from->rig.state, &m.side, &m.position, &limits, &page, NULL) == 0);
    must(mirror_page_check(slice_of(page.data, page.len), &facts));
    take(to, (struct mirror_step){.kind = MIRROR_IMPORT,
                                  .revision = m.side.revision,
                                  .page = slice_of(page.data, page.len)});
    buf_release(&page);
    return facts.current;
}

static void catch_up(struct site *from, struct site *to)
{
    while (!feed(from, to))
        continue;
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

/* The version of the empty standby is above that of its source, so the first page lowers it. */
static void copy(void)
{
    const struct slice urls = slice_str("http://partner.example");
    create_index(&east);
    write_batch(&east);
    work(&east, 100);
    while (west.rig.index < 150)
        append(&west, make_noop(west.rig.index + 1, 1));
    take(&west, (struct mirror_step){.kind = MIRROR_FOLLOW, .partner = east.id, .urls = urls});
    take(&east, (struct mirror_step){.kind = MIRROR_OFFER, .partner = west.id, .urls = urls});
    mark(&west, "before the first page");
    while (mirror_of(&west).copied < BATCH) {
        feed(&east, &west);
        work(&east, 1);
    }
    mark(&west, "copying");
    write_batch(&east); /* replaces large values that have been copied */
    command(&east, make_delete("doc/00"));
    catch_up(&east, &west);
    mark(&west, "whole");
}

static void follow(void)
{
    work(&east, 100);
    catch_up(&east, &west);
    write_batch(&east);
    while (mirror_of(&west).position.events == 0)
        must(!feed(&east, &west));
    mark(&west, "with parts");
    mark(&east, "source");
    work(&west, 5);
    catch_up(&east, &west);
    mark(&west, "standby");
}

static void hand_over(struct site *from, struct site *to)
{
    take(from, (struct mirror_step){.kind = MIRROR_SEAL});
    work(from, 5);
    mark(from, "sealed");
    catch_up(from, to);
    decide(from, to, MIRROR_GIVE);
    decide(to, from, MIRROR_OPEN);
    work(to, 80);
    work(from, 20);
    catch_up(to, from);
    mark(to, "opened");
    mark(from, "given");
}

static void promote(void)
{
    work(&east, 20);
    take(&west, (struct mirror_step){.kind = MIRROR_PROMOTE});
    work(&west, 20);
    mark(&west, "promoted");
    decide(&east, &west, MIRROR_DEPOSE);
    work(&east, 10);
    mark(&east, "deposed");
    decide(&west, &east, MIRROR_RELEASE);
    work(&west, 10);
    mark(&west, "released");
}

/* ---- state files ---- */

struct replica {
    struct store_file file;
    struct state *state;
};

static void reopen(struct replica *r)
{
    struct kv_image image;
    if (r->state)
        state_free(r->state);
    store_file_reopen(&r->file);
    must(kv_writer_image(r->file.writer, &image, NULL) == 0);
    r->state = state_new(&state_options_default, &r->file.base, &image.image);
    mem_free(image.sessions);
}

static void flush(struct replica *r)
{
    for (const struct memtable *m; (m = state_freeze(r->state)); state_flushed(r->state, m))
        store_file_flush(&r->file, m);
}

static const char *files_differ(struct replica replicas[2], struct kv_rig *rig)
{
    const char *what = NULL;
    kv_rig_flush(rig);
    for (struct replica *r = replicas; r < replicas + 2 && !what; r++) {
        flush(r);
        what = store_kv_differs_open(r->file.writer, r->file.reader, rig->map);
        what = what ? what : store_file_unproved(&r->file);
    }
    return what || digest_equal(replicas[0].file.digest, replicas[1].file.digest) ? what
                                                                                  : "the digests";
}

/* One file is flushed only at the marks, and the other is flushed and reopened at random. */
static void test_files(const struct site *s)
{
    struct replica replicas[2] = {0};
    struct kv_rig rig;
    kv_rig_init(&rig, &state_options_default);
    for (int i = 0; i < 2; i++) {
        store_file_open(&replicas[i].file);
        reopen(&replicas[i]);
    }
    for (const struct mark *m = s->marks; m < s->marks + s->mark_count; m++) {
        while (rig.index < m->index) {
            struct state *const states[] = {rig.state, replicas[0].state, replicas[1].state};
            struct apply_result result;
            rig.index++;
            for (size_t i = 0; i < 3; i++)
                must(state_apply(states[i], s->log[rig.index], &result, NULL) == 0);
            if (prng_chance(&prng, 1, 2))
                continue;
            flush(&replicas[1]);
            if (prng_chance(&prng, 1, 10))
                reopen(&replicas[1]);
        }
        const char *what = files_differ(replicas, &rig);
        ok(!what, "%s: the files are intact, and equal the state in memory %s", m->name,
           what ? what : "");
        if (strcmp(m->name, "whole") == 0)
            ok(store_file_number(&replicas[1].file,
                                 "SELECT count(*) FROM (SELECT 1 FROM history UNION ALL "
                                 "SELECT 1 FROM landmarks UNION ALL SELECT 1 FROM large "
                                 "WHERE id NOT IN (SELECT value_id FROM kv))") == 0,
               "the copy has left no events, landmarks or replaced values");
    }
    for (int i = 0; i < 2; i++) {
        state_free(replicas[i].state);
        store_file_close(&replicas[i].file);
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
    return verify_make_dir("mirror", &plan);
}

/* Each log begins at the mark before, so that neighbours are compared and replayed. */
static void test_sound(const struct site *s)
{
    const char *paths[MARKS_MAX];
    struct found f;
    for (size_t i = 0; i < s->mark_count; i++) {
        const struct mark *m = &s->marks[i];
        char role[64] = "; format 3";
        if (m->header.role != MIRROR_NONE)
            snprintf(role, sizeof(role), "mirror role %s", mirror_role_names[m->header.role]);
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
    find_replay(last, NULL, &f);
    found_sound(&f, "its replay");
    found_release(&f);
}

#define KIND(letter)       "substr(key, 1, 1) = CAST('" letter "' AS BLOB)"
#define LAST(table, where) "key = (SELECT max(key) FROM " table " WHERE " where ")"
#define NEWEST_ROW         "version = (SELECT max(version) FROM kv)"

static void test_damage(void)
{
    static const struct {
        const struct site *site;
        const char *mark, *sql, *text;
    } cases[] = {
        {&east, "source", "DELETE FROM system WHERE " KIND("m"),
         "the number of records of the mirror should be 1, but is 0"},
        {&east, "source", "UPDATE system SET value = x'00' WHERE " KIND("m"),
         "the record of the mirror is malformed"},
        {&east, "source",
         "UPDATE system SET value = CAST(zeroblob(16) || substr(value, 17) AS BLOB) WHERE " KIND(
             "m"),
         "names no partner"},
        {&east, "source", "DELETE FROM system WHERE " LAST("system", KIND("j")),
         "the number of rows of the journal should be"},
        {&east, "source",
         "DELETE FROM system WHERE key = (SELECT min(key) FROM system WHERE " KIND("j") ")",
         "the header names another version"},
        {&east, "source", "UPDATE system SET value = substr(value, 2) WHERE " KIND("j"),
         "the row of the journal is malformed"},
        {&east, "source", "UPDATE system SET version = 3 WHERE " KIND("j"),
         "has the wrong name or version"},
        {&west, "with parts", "DELETE FROM system WHERE " LAST("system", KIND("p")),
         "the number of parts of the next version should be"},
        {&west, "with parts", "UPDATE system SET value = x'00' WHERE " KIND("p"),
         "the part is malformed"},
        {&west, "copying", "UPDATE kv SET timestamp = 5", "imports that version with a different"},
        {&west, "standby", "UPDATE kv SET timestamp = 5", "imports that version with a different"},
        {&west, "standby", "UPDATE kv SET version = version + 1 WHERE " NEWEST_ROW,
         "is not between 1 and the state's version"},
        {&west, "opened", "UPDATE kv SET timestamp = 5 WHERE " NEWEST_ROW, "that log entry puts a"},
        {&west, "promoted", "UPDATE kv SET timestamp = 5 WHERE " NEWEST_ROW,
         "that log entry puts a"},
        {&east, "deposed", "UPDATE kv SET timestamp = 5 WHERE " NEWEST_ROW,
         "that log entry puts a"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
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

/* ---- restores ---- */

static void test_restore(const struct site *s, const char *name)
{
    const struct mark *m = mark_of(s, name);
    const char *from = make(s, m->index, 0), *to = store_fresh_path("restored");
    kv_version version = state_version_at(&m->header, m->index);
    char file[4096];
    struct restored r;
    struct backup_facts facts;
    struct found f;
    snprintf(file, sizeof(file), "%s/kv.1.db", from);
    must(restore_state(file, to, &r, NULL) == 0);
    snprintf(file, sizeof(file), "%s/kv.2.db", to);
    ok(backup_prove(file, &facts, NULL) == 0 && facts.header.role == MIRROR_NONE &&
           facts.header.floor == r.begins &&
           state_version_at(&facts.header, r.begins) == r.begins && r.version == version &&
           r.begins >= version + RESTORE_STEP,
       "%s: the restored cluster has no mirror, and higher versions", name);
    is_i64(restore_mirror_advice(&r) != NULL, m->header.role != MIRROR_PROMOTED,
           "%s: whether the operator is told about the partner", name);
    find_data_of(to, &f);
    found_sound(&f, "the restored directory");
    found_release(&f);
}

static void test_incomplete_copy(void)
{
    const char *from = make(&west, mark_of(&west, "copying")->index, 0);
    char file[4096];
    struct restored r;
    struct err err = {0};
    struct found f;
    snprintf(file, sizeof(file), "%s/kv.1.db", from);
    ok(restore_state(file, store_fresh_path("restored"), &r, &err) == ERR_CORRUPT &&
           strstr(err.text, BACKUP_COPY_INCOMPLETE),
       "an incomplete copy is not restored: %s", err.text);
    find_recover(&from, 1, store_fresh_path("recovered"), &f);
    found_unknown(&f, BACKUP_COPY_INCOMPLETE, "nor is it recovered");
    ok(strstr(found_text(&f), "the indexes are not compared with the keys") != NULL,
       "a note names the check that cannot be made");
    found_release(&f);
}

int main(void)
{
    struct site *const sites[] = {&east, &west};
    prng_seed(&prng, 3);
    begin(&east);
    begin(&west);
    copy();
    follow();
    hand_over(&east, &west);
    hand_over(&west, &east);
    promote();
    ok(mark_of(&east, "opened")->header.shift > 0,
       "the shift has risen in a cluster that had keys");
    for (size_t i = 0; i < 2; i++) {
        test_files(sites[i]);
        test_sound(sites[i]);
    }
    test_damage();
    test_restore(&east, "source");
    test_restore(&east, "sealed");
    test_restore(&west, "with parts");
    test_restore(&west, "promoted");
    test_restore(&east, "deposed");
    test_incomplete_copy();
    for (size_t i = 0; i < 2; i++) {
        for (raft_index k = 1; k <= sites[i]->rig.index; k++)
            entry_unref(sites[i]->log[k]);
        kv_rig_release(&sites[i]->rig);
    }
    return done();
}
