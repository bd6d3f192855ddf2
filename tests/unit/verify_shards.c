/*
 * The files of two shards, between which a range is copied and dropped, moved, and moved back. They are
 * checked, damaged and recovered in each state of these moves.
 */
#include "lib/kv/auth/auth.h"
#include "lib/kv/shard/shard_page.h"
#include "tests/unit/verify_sites.h"

/* ---- the logs ---- */

static struct shard_side side_of(struct site *s, struct shard_position *at)
{
    struct shard_position unused;
    struct shard_side side;
    must(state_shard_side(s->rig.state, &side, at ? at : &unused, nullptr) == 0);
    return side;
}

static struct shard_move move_of(struct site *s)
{
    return side_of(s, nullptr).map->move;
}

static void take(struct site *s, struct shard_step step)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_ENTRY_BYTES);
    must(shard_step_append(&encoded, &step) == 0);
    command(s, (struct command){.op = COMMAND_SHARD, .shard = slice_of(encoded.data, encoded.len)});
    buf_release(&encoded);
}

static void decide(struct site *s, struct site *partner, enum shard_step_kind expected)
{
    const struct shard_side mine = side_of(s, nullptr), theirs = side_of(partner, nullptr);
    const struct shard_step step = shard_next(&mine, &theirs);
    must(step.kind == expected);
    take(s, step);
}

static void send_catalog(struct site *from, struct site *to)
{
    struct buf data;
    buf_init(&data, SHARD_CATALOG_BYTES_MAX);
    must(state_shard_catalog(from->rig.state, 0, &data, nullptr) == 0);
    take(to, (struct shard_step){.kind = SHARD_CATALOG, .data = slice_of(data.data, data.len)});
    buf_release(&data);
}

/* Sends one page, and returns the target's position after it. */
static struct shard_position feed(struct site *from, struct site *to)
{
    static const struct shard_page_limits limits = {
        .bytes = 200000, .items = 32, .events = 64, .sessions = 2};
    struct shard_position at;
    struct shard_failure failure;
    struct buf page;
    buf_init(&page, SHARD_PAGE_BYTES_MAX);
    side_of(to, &at);
    must(state_shard_export(from->rig.state, &at, &limits, &page, &failure, nullptr) == 0);
    must(failure.outcome == MOVE_OPEN);
    take(to, (struct shard_step){.kind = SHARD_IMPORT,
                                 .id = move_of(to).id,
                                 .data = slice_of(page.data, page.len)});
    buf_release(&page);
    side_of(to, &at);
    return at;
}

static void catch_up(struct site *from, struct site *to)
{
    while (!feed(from, to).current)
        continue;
}

/* The range has the documents, and all keys of the workload that have leases. */
static void offer(struct site *from, struct site *to)
{
    const struct slice urls = slice_str("http://partner.example");
    struct shard_step step = {.kind = SHARD_OFFER,
                              .forced = true,
                              .self = from->id,
                              .store = east.id,
                              .partner = to->id,
                              .own_urls = urls,
                              .urls = urls,
                              .start = slice_str("d")};
    take(from, step);
    step.kind = SHARD_EXPECT;
    step.self = to->id;
    step.partner = from->id;
    step.id = move_of(from).id;
    take(to, step);
}

static void purge(struct site *s)
{
    take(s, (struct shard_step){.kind = SHARD_PURGE});
    mark(s, "purging");
    while (move_of(s).state == MOVE_PURGING)
        take(s, (struct shard_step){.kind = SHARD_PURGE});
    mark(s, "purged");
}

static void add_user(struct site *s)
{
    const struct auth_change change = {.action = AUTH_USER_ADD, .user = slice_str("ann")};
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    must(auth_change_append(&steps, &change) == 0);
    command(s, (struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)});
    buf_release(&steps);
}

/* The source writes between the pages, so that each raises the target's shift. */
static void copy_and_drop(void)
{
    add_user(&east);
    create_index(&east);
    write_batch(&east);
    work(&east, 100);
    offer(&east, &west);
    send_catalog(&east, &west);
    mark(&west, "catalog taken");
    command(&west, (struct command){.op = COMMAND_INDEX_STEP});
    while (feed(&east, &west).copied < BATCH)
        work(&east, 3);
    mark(&west, "incoming");
    mark(&east, "offered");
    take(&east, (struct shard_step){
                    .kind = SHARD_CANCEL, .id = move_of(&east).id, .outcome = MOVE_CANCELLED});
    decide(&west, &east, SHARD_DROP);
    purge(&west);
}

/* The target has delete events of these keys from its last purge. */
static void move(struct site *from, struct site *to)
{
    offer(from, to);
    while (feed(from, to).copied < BATCH)
        work(from, 3);
    work(from, 40);
    write_batch(from); /* replaces large values that have been copied */
    command(from, make_delete("doc/00"));
    work(to, 10);
    catch_up(from, to);
    mark(to, "current");
    decide(from, to, SHARD_SEAL);
    work(from, 5);
    mark(from, "sealed");
    catch_up(from, to);
    decide(from, to, SHARD_GIVE);
    mark(from, "given");
    decide(to, from, SHARD_OPEN);
    work(to, 80);
    write_batch(to);
    mark(to, "opened");
    decide(from, to, SHARD_RELEASE);
    purge(from);
}

/* ---- damage and recovery ---- */

static void test_damage(void)
{
    static const struct damage cases[] = {
        {&east, "offered", "DELETE FROM system WHERE " LAST("system", KIND("s")),
         "the position of a move is missing or malformed"},
        {&east, "offered", "UPDATE system SET value = x'00' WHERE " KIND("s"),
         "the map of the shards is missing or malformed"},
        {&west, "sealed", "DELETE FROM system WHERE " LAST("system", KIND("j")),
         "the number of rows of the journal should be"},
        {&east, "offered", "UPDATE kv SET timestamp = 5", "that log entry puts a"},
        {&east, "purged", "INSERT INTO kv(key, version, timestamp, value) VALUES(x'7a', 1, 1, x'')",
         "gives keys of table kv to another cluster"},
        {&west, "incoming",
         "INSERT INTO kv(key, version, timestamp, value) VALUES(x'61', 1, 1, x'')",
         "gives keys of table kv to another cluster"},
        {&west, "incoming", "UPDATE kv SET timestamp = 5", "imports that version with a different"},
        {&west, "opened", "UPDATE kv SET timestamp = 5 WHERE " NEWEST_ROW, "that log entry puts a"},
    };
    find_damage(cases, sizeof(cases) / sizeof(cases[0]));
}

static void test_recovery(const struct site *s, const char *name)
{
    const char *from = make(s, mark_of(s, name)->index, 0), *to = store_fresh_path("recovered");
    struct found f;
    find_recover(&from, 1, to, &f);
    found_sound(&f, name);
    ok(strstr(found_text(&f), "shard adopt") != nullptr, "%s: the next step is named", name);
    found_release(&f);
    find_data_of(to, &f);
    found_sound(&f, "the recovered directory");
    found_fact(&f, "a detached shard", name);
    found_release(&f);
}

int main(void)
{
    struct site *const sites[] = {&east, &west};
    prng_seed(&prng, 3);
    begin(&east);
    begin(&west);
    copy_and_drop();
    move(&east, &west);
    move(&west, &east);
    ok(mark_of(&east, "opened")->header.shift > 0,
       "the shift has risen in a cluster that had keys");
    for (size_t i = 0; i < 2; i++) {
        test_files(sites[i]);
        test_sound(sites[i]);
    }
    test_damage();
    test_recovery(&east, "sealed");
    test_recovery(&east, "given");
    test_recovery(&west, "incoming");
    test_recovery(&west, "opened");
    release_sites();
    return done();
}
