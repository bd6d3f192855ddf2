/*
 * The files of the two clusters of a mirror, which go through a copy, two switches and a promotion. They
 * are checked, damaged and restored.
 */
#include "lib/kv/mirror/mirror_page.h"
#include "lib/store/backup/backup.h"
#include "lib/store/backup/restore.h"
#include "tests/unit/verify_sites.h"

/* ---- the logs ---- */

static struct mirror mirror_of(struct site *s)
{
    struct mirror m;
    must(state_mirror(s->rig.state, &m, nullptr) == 0);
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
    must(state_export(from->rig.state, &m.side, &m.position, &limits, &page, nullptr) == 0);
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

/* ---- damage ---- */

static void test_damage(void)
{
    static const struct damage cases[] = {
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
    find_damage(cases, sizeof(cases) / sizeof(cases[0]));
}

/* ---- false alarms ---- */

/* The keys are short and alike, and so are their versions. The copy ends as a conversion of etcd's data does. */
static void test_conversion(void)
{
    const struct slice urls = slice_str("http://partner.example");
    struct found f;
    release_sites();
    east = (struct site){.id = east.id};
    west = (struct site){.id = west.id};
    begin(&east);
    begin(&west);
    append(&west, store_upgrade_entry(west.rig.index + 1, 1, STATE_FORMAT_4));
    for (unsigned i = 0; i < 200; i++) {
        char key[] = {'a', '/', (char)('0' + i * 7 % 64), '\0'};
        command(&east, make_put(key, key));
    }
    take(&west, (struct mirror_step){.kind = MIRROR_FOLLOW, .partner = east.id, .urls = urls});
    take(&east, (struct mirror_step){.kind = MIRROR_OFFER, .partner = west.id, .urls = urls});
    catch_up(&east, &west);
    command(&west,
            (struct command){.op = COMMAND_STAGE,
                             .stage = STAGE_OPEN,
                             .mirror_revision = state_header(west.rig.state)->mirror_revision});
    find_data_of(make(&west, west.rig.index, 0), &f);
    found_sound(&f, "a cluster that has opened after a conversion");
    found_release(&f);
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
    must(restore_state(file, to, &r, nullptr) == 0);
    snprintf(file, sizeof(file), "%s/kv.2.db", to);
    ok(backup_prove(file, &facts, nullptr) == 0 && facts.header.mirror_role == MIRROR_NONE &&
           facts.header.floor == r.begins &&
           state_version_at(&facts.header, r.begins) == r.begins && r.version == version &&
           r.begins > version,
       "%s: the restored cluster has no mirror, and higher versions", name);
    is_i64(restore_mirror_advice(&r) != nullptr, m->header.mirror_role != MIRROR_PROMOTED,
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
    struct err err = {};
    struct found f;
    snprintf(file, sizeof(file), "%s/kv.1.db", from);
    ok(restore_state(file, store_fresh_path("restored"), &r, &err) == ERR_CORRUPT &&
           strstr(err.text, BACKUP_COPY_INCOMPLETE),
       "an incomplete copy is not restored: %s", err.text);
    find_recover(&from, 1, store_fresh_path("recovered"), &f);
    found_unknown(&f, BACKUP_COPY_INCOMPLETE, "nor is it recovered");
    ok(strstr(found_text(&f), "the indexes are not compared with the keys") != nullptr,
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
    test_conversion();
    release_sites();
    return done();
}
