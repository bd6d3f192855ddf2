/* The WAL that a long reader leaves behind is checkpointed in steps, between flushes. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/store/backup/backup.h"
#include "lib/store/fault/test_vfs.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { VALUE_BYTES = 100000, BACKLOG_VALUES = 250, STEP_WRITES_MAX = 2600 };

struct world {
    struct kv_rig rig;
    struct store_file file;
    raft_index checkpointed;
};

static void flush_values(struct world *w, unsigned count)
{
    static char value[VALUE_BYTES];
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof(key), "key %u", i);
        memset(value, 'a' + (int)(w->rig.index % 26), sizeof(value) - 1);
        kv_rig_apply(&w->rig, make_put(key, value));
        store_file_flush(&w->file, state_freeze(w->rig.state));
        kv_rig_flush(&w->rig);
    }
    kv_reader_refresh(w->file.reader);
}

static int checkpoint(struct world *w)
{
    return kv_writer_checkpoint(w->file.writer, &w->checkpointed, nullptr);
}

/* Ends after the first step. */
static void begin(struct world *w)
{
    struct state_options options = kv_rig_options();
    struct backup_source *source;
    raft_index index;
    *w = (struct world){};
    kv_rig_init(&w->rig, &options);
    store_file_open(&w->file);
    flush_values(w, 1);
    must(backup_source_open(w->file.dir, 1, w->file.writer, &source, &index, nullptr) == 0);
    flush_values(w, BACKLOG_VALUES);
    for (int i = 0; i < 2; i++)
        must(checkpoint(w) == 0 && !kv_writer_catching_up(w->file.writer));
    backup_source_close(source);
    must(checkpoint(w) == 0 && kv_writer_catching_up(w->file.writer) && w->checkpointed == 0);
}

static void end(struct world *w, const char *what)
{
    store_file_stop(&w->file);
    test_vfs_restart();
    store_file_reopen(&w->file);
    ok(!store_kv_differs_open(w->file.writer, w->file.reader, w->rig.map), "nothing is lost %s",
       what);
    store_file_close(&w->file);
    kv_rig_release(&w->rig);
}

static void test_steps(void)
{
    struct world w;
    uint64_t most = 0;
    begin(&w);
    for (int i = 0; i < 5 && kv_writer_catching_up(w.file.writer); i++) {
        flush_values(&w, 2);
        must(!store_kv_differs_open(w.file.writer, w.file.reader, w.rig.map));
        uint64_t before = test_vfs_calls("write");
        must(w.checkpointed == 0 && checkpoint(&w) == 0);
        uint64_t writes = test_vfs_calls("write") - before;
        most = writes > most ? writes : most;
    }
    is_u64(w.checkpointed, w.rig.index, "the steps overtake the flushes");
    ok(most <= STEP_WRITES_MAX, "no step writes more than %" PRIu64 " pages", most);
    must(test_vfs_rules("kv any powerloss", nullptr) == 0);
    end(&w, "in a power loss after the last step");
}

static void test_scarce(void)
{
    struct world w;
    begin(&w);
    must(test_vfs_rules("kv write full after=10", nullptr) == 0);
    is_i64(checkpoint(&w), ERR_DISK_FULL, "a step reports a full disk");
    must(test_vfs_rules("", nullptr) == 0 && checkpoint(&w) == 0 && w.checkpointed == 0);
    kv_writer_scarce(w.file.writer, true);
    ok(checkpoint(&w) == 0 && w.checkpointed == w.rig.index, "a lack of space allows no pause");
    end(&w, "on a full disk");
}

static void test_failure(const char *rule)
{
    struct world w;
    begin(&w);
    must(test_vfs_rules(rule, nullptr) == 0);
    is_i64(checkpoint(&w), ERR_IO, "a step fails after '%s'", rule);
    is_i64(checkpoint(&w), ERR_IO, "and is not tried again");
    end(&w, "by a failed step");
}

static void test_stop(bool given_up)
{
    struct world w;
    begin(&w);
    flush_values(&w, 2);
    uint64_t before = test_vfs_calls("write");
    if (given_up)
        kv_writer_give_up(w.file.writer);
    store_file_stop(&w.file);
    ok(given_up == (test_vfs_calls("write") == before), "closing %s the checkpoint",
       given_up ? "abandons" : "completes");
    end(&w, "by closing between two steps");
}

int main(void)
{
    test_steps();
    test_scarce();
    test_failure("kv write error after=10 count=1");
    test_failure("kv write powerloss after=10 seed=1");
    test_stop(false);
    test_stop(true);
    return done();
}
