/*
 * A thread takes backups of the run's own nodes during the load and the faults. An attempt is
 * allowed to fail. Each successful backup is restored at the end, and must contain exactly what
 * was committed at its index (see committed.h).
 */
#include <inttypes.h>
#include <time.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"
#include "lib/check/run/committed.h"
#include "lib/check/run/run_internal.h"
#include "lib/store/backup/restore.h"
#include "lib/verify/backup/backup.h"

enum {
    BACKUPS_MAX = 16, /* spread over the run, at least APART_MS apart */
    APART_MS = 1000,
    REQUEST_MS = 1000,
    STEP_MS = 20,
    STATE_BYTES_MAX = 32 << 20,
    PATH_BYTES = RUN_TEXT_BYTES + 32,
};

struct taken {
    char path[PATH_BYTES];
    uint64_t asked_us, index;
};

struct run_backups {
    struct run *run;
    pthread_t thread;
    atomic_bool stop;
    struct taken taken[BACKUPS_MAX];
    unsigned count, tries;
    unsigned damage_sequence; /* the fleet's, when the attempt began */
    struct err wrong;         /* the first backup that was corrupt or differed from the majority */
};

/* ---- taking backups ---- */

static bool stopped(void *backups)
{
    struct run_backups *b = backups;
    return atomic_load(&b->stop);
}

/* A member that a fault has damaged may offer a state that fails the verification. */
static void note(void *backups, const struct err *what)
{
    struct run_backups *b = backups;
    const bool damaged =
        b->damage_sequence % 2 == 1 || b->damage_sequence != b->run->fleet.damage_sequence;
    if (what->code == ERR_CORRUPT && !damaged && b->wrong.code == 0)
        b->wrong = *what;
}

static void take(struct run_backups *b)
{
    struct taken *t = &b->taken[b->count];
    struct backup_result result;
    struct err err = {};
    struct buf urls;
    buf_init(&urls, (size_t)FLEET_NODES_MAX * (LIMIT_URL_BYTES + 1));
    fleet_urls(&b->run->fleet, b->tries++, false, &urls);
    snprintf(t->path, sizeof(t->path), "%s/backup%u.db", b->run->dir, b->count + 1);
    b->damage_sequence = b->run->fleet.damage_sequence;
    t->asked_us = recorder_now_us(&b->run->recorder);
    const struct backup_options how = {.endpoints = (const char *)urls.data,
                                       .cluster = b->run->fleet.clusters[0],
                                       .timeout_ms = REQUEST_MS,
                                       .path = t->path,
                                       .only_endpoints = true,
                                       .note = note,
                                       .stop = stopped,
                                       .self = b};
    if (backup_fetch(&how, &result, &err) == 0) {
        t->index = result.facts.index;
        b->count++;
        mem_free(result.path);
    } else {
        note(b, &err);
    }
    buf_release(&urls);
}

/* Waits until the next backup is due. Returns false if the run is over. */
static bool await_turn(struct run_backups *b)
{
    const struct timespec step = {.tv_nsec = STEP_MS * 1000000L};
    uint64_t ms = b->run->options->time_ms / BACKUPS_MAX;
    uint64_t due_us = clock_now_us() + (ms > APART_MS ? ms : APART_MS) * 1000;
    while (!stopped(b) && clock_now_us() < due_us)
        nanosleep(&step, nullptr);
    return !stopped(b);
}

static void *take_all(void *backups)
{
    struct run_backups *b = backups;
    while (b->count < BACKUPS_MAX && await_turn(b))
        take(b);
    return nullptr;
}

void run_backups_start(struct run *r)
{
    /* A standby's backup may lack acknowledged writes, and any site may be the standby. That of a
     * shard has only some of the keys. Under a gray fault, backups would be a load that etcd does not
     * get, and their large replies keep a node from measuring its links. */
    if (r->options->endpoints || r->fleet.runs_etcd || r->fleet.sites > 1 ||
        fault_sets_gray(r->options->sets, r->options->set_count))
        return;
    r->backups = mem_zalloc(sizeof(*r->backups));
    r->backups->run = r;
    if (pthread_create(&r->backups->thread, nullptr, take_all, r->backups) == 0)
        return;
    run_judge(r->report, RUN_INCONCLUSIVE, "cannot start the thread that takes backups");
    mem_free(r->backups);
    r->backups = nullptr;
}

void run_backups_stop(struct run *r)
{
    if (!r->backups)
        return;
    atomic_store(&r->backups->stop, true);
    pthread_join(r->backups->thread, nullptr);
}

/* ---- checking backups ---- */

/* A backup makes the same claims as the initial state of a watch, and is recorded as one. */
static int record_rows(struct run *r, const struct taken *t, const struct state_base *rows,
                       struct err *err)
{
    char name[32];
    struct buf text;
    struct row row;
    snprintf(name, sizeof(name), "backup%td", t - r->backups->taken + 1);
    buf_init(&text, STATE_BYTES_MAX);
    struct json_writer *w = JSON_TO(&text);
    json_begin(w, "initial", true, "index", t->index, "next", t->index + 1, "events",
               JSON_OPEN_ARRAY);
    int code = rows->seek(rows->self, slice_str(""), false, true, err);
    while (code == 0 && (code = rows->next(rows->self, &row, err)) == 0)
        if (json_write_object(w, "op", "put", "version", row.version, "lease",
                              json_decimal(row.lease), "key", json_bytes(row.key), "value",
                              json_bytes(row.value)) != 0 ||
            buf_reserve(&text, 2) != 0)
            code = err_set(err, ERR_TOO_LARGE, "it is too large for the client history");
    if (code == ERR_NOT_FOUND) {
        ASSERT(json_finish(w) == 0);
        recorder_versioned(&r->recorder, &(struct record_versioned){.kind = "watch",
                                                                    .watcher = name,
                                                                    .request = "\"from\":0",
                                                                    .sent_us = t->asked_us});
        recorder_versioned(&r->recorder,
                           &(struct record_versioned){.kind = "events",
                                                      .watcher = name,
                                                      .reply = slice_of(text.data, text.len)});
    }
    buf_release(&text);
    return code == ERR_NOT_FOUND ? 0 : code;
}

static int restore_and_judge(struct run *r, const struct taken *t, const char *path,
                             struct history *h, struct err *err)
{
    struct restored restored;
    struct data_dir *dir = nullptr;
    struct kv_writer *writer = nullptr;
    struct kv_reader *reader = nullptr;
    struct state_base rows;
    int code = restore_state(t->path, path, &restored, err);
    if (code == 0)
        code = data_dir_open(path, &dir, err);
    if (code == 0)
        code = kv_writer_open(dir, restored.generation, &restored.cluster_id, &writer, err);
    if (code == 0)
        code = kv_reader_open(dir, restored.generation, &reader, err);
    if (code == 0) {
        kv_reader_base(reader, &rows);
        code = h ? committed_judge(h, t->index, t->asked_us * 1000, &rows, err)
                 : record_rows(r, t, &rows, err);
        kv_reader_close(reader);
    }
    kv_writer_close(writer);
    data_dir_close(dir);
    temp_dir_erase(path, nullptr);
    return code;
}

void run_backups_judge(struct run *r, struct history *h)
{
    const struct run_backups *b = r->backups;
    char path[PATH_BYTES];
    unsigned right = 0;
    if (!b)
        return;
    if (b->wrong.code)
        run_judge(r->report, RUN_VIOLATED, "a backup failed verification: %s", b->wrong.text);
    snprintf(path, sizeof(path), "%s/restored.raftkv", r->dir);
    for (unsigned i = 0; i < b->count && !fleet_interrupted(&r->fleet); i++) {
        struct err err = {};
        int code = restore_and_judge(r, &b->taken[i], path, h, &err);
        right += code == 0;
        if (code)
            run_judge(r->report, code == ERR_CORRUPT ? RUN_VIOLATED : RUN_INCONCLUSIVE,
                      "restoring and checking backup %u (index %" PRIu64 ") failed: %s", i + 1,
                      b->taken[i].index, err.text);
    }
    snprintf(r->report->backups, sizeof(r->report->backups),
             "%u taken in %u attempts; %u were restored and %s", b->count, b->tries, right,
             h ? "matched the committed writes" : "checked with the client history");
}
