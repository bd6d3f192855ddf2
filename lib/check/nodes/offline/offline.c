/* Runs the checks of files: on the directory of one member, and on logs and states that they make themselves. */
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/program.h"
#include "lib/base/temp_dir.h"
#include "lib/check/nodes/judge/truth_internal.h"
#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/verify/recover.h"

static const char *const compared = "offline: a directory's state is compared with the truth";

struct err offline_err;
static const struct node *examined;
static struct os_host *host;
static void (*task)(void); /* of the present process */
static bool may_fail;

void offline_register(void)
{
    coverage_add(compared, true);
    recoveries_register();
    state_file_register();
}

void offline_allow_failure(void)
{
    may_fail = true;
}

[[noreturn]] void offline_fail(enum promise promise, const char *what)
{
    if (!may_fail)
        violated(promise, ALL_KEYS, "%s", what);
    tell("check", "%s", what);
    _exit(EXIT_DONE);
}

void offline_require_success(int code, const char *call)
{
    if (code != 0)
        offline_fail(PROMISE_CRASH, text("%.*s fails after the run: %s", (int)strcspn(call, "("),
                                         call, offline_err.text));
}

struct membership offline_membership(void)
{
    return (struct membership){
        .configuration = {.count = 1, .members = {{.id = 1, .flags = RAFT_VOTER}}},
        .addresses = {{1, "only", "http://10.0.0.1:5001"}}};
}

/* ---- files ---- */

const char *offline_path(const char *name)
{
    const char *path = text(SCRATCH "/%s", name);
    MUST(temp_dir_erase(path, &offline_err));
    return path;
}

struct data_dir *offline_directory(const char *name)
{
    struct data_dir *dir = nullptr;
    MUST(data_dir_open(offline_path(name), &dir, &offline_err));
    return dir;
}

struct buf offline_read(const char *path)
{
    struct buf bytes = {.max = BUFFER_BYTES};
    uint8_t block[1 << 16];
    int fd = open(path, O_RDONLY);
    REQUIRE(fd >= 0, "%s does not exist", path);
    for (ssize_t len; (len = pread(fd, block, sizeof(block), (off_t)bytes.len)) > 0;)
        buf_append(&bytes, block, (size_t)len);
    close(fd);
    return bytes;
}

void offline_write(const char *path, const struct buf *bytes)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    ASSERT(fd >= 0 && pwrite(fd, bytes->data, bytes->len, 0) == (ssize_t)bytes->len);
    close(fd);
}

/* ---- a member's directory ---- */

/* The end of a log may never have been committed, and there is then no such commit. */
static const struct commit *commit_of(const struct cluster *c, const struct kv_facts *f)
{
    for (size_t i = c->commit_count; i > 0; i--)
        if (c->commits[i - 1]->index == f->applied && c->commits[i - 1]->term == f->applied_term)
            return c->commits[i - 1];
    return nullptr;
}

const char *offline_difference(const struct contents *c, const struct commit *x)
{
    const struct facts *facts = x->after->facts;
    if (memcmp(&c->facts.header, &facts->header, sizeof(facts->header)) != 0 ||
        c->facts.cluster_time_ms != facts->cluster_ms ||
        c->facts.membership.configuration.index != facts->configuration)
        return "another header";
    EACH_KEY(k, x->after->owned) {
        const struct row *row = rows_find(&c->keys, slice_str(key_name(k)));
        const struct change *due = present(x->after->rows[k]);
        const bool same =
            !row ? !due
                 : due && row_same(row, &(struct row){row->key, slice_str(due->value), due->version,
                                                      due->timestamp, due->created, due->writes,
                                                      due->lease});
        if (!same)
            return text("another row of %s", key_name(k));
    }
    return nullptr;
}

static void compare_with_truth(const struct contents *c, const struct commit *x)
{
    const char *difference = offline_difference(c, x);
    REQUIRE(!difference, "the files of %s give %s for entry %" PRIu64, examined->host->name,
            difference, x->index);
    reach(compared);
}

static void examine_directory(struct prng *p)
{
    const char *directory = node_directory(examined), *file = SCRATCH "/latest.db";
    struct latest_state latest;
    tell("check", "examines %s", directory);
    MUST(verify_latest_state(directory, SCRATCH, &latest, &offline_err));
    struct buf bytes = offline_read(latest.file);
    offline_write(file, &bytes);
    offline_path("copy");
    const struct contents *c = contents_read(file);
    const struct commit *x = commit_of(examined->cluster, &c->facts);
    if (x)
        compare_with_truth(c, x);
    contents_refuse_stray_lists(c);
    verifiers_try(p, c);
    if (c->facts.applied == 0 || c->facts.header.mirror_role == MIRROR_COPYING)
        return;
    recoveries_try_file(p, file, c);
    if (!latest.removed && latest.lost == 0 && !latest.lacks_wal)
        recoveries_try_directory(p, directory, c);
}

/* ---- the processes ---- */

static void check_files(void)
{
    struct prng p = random_stream("offline", 0);
    mkdir(SCRATCH, 0700);
    if (examined)
        examine_directory(&p);
    p = random_stream("offline", 1);
    if (one_in(&p, 2)) /* the two take a sixth of the time of a run */
        return;
    log_file_exercise(&p);
    state_file_exercise(&p);
}

static int offline_main(int, char **)
{
    may_fail = false;
    task();
    return EXIT_DONE;
}

static void on_output(void *, int, const char *line)
{
    if (strncmp(line, "assertion failed", strlen("assertion failed")) == 0)
        violated(PROMISE_CRASH, ALL_KEYS, "after the run: %s", line);
    tell("check", "%s", line);
}

/* Runs a function in a simulated process, and waits for its end. The process gets an owner if it is
 * to lose power, because the disk records only the writes of such a process. Its clock is ahead of
 * those of all other hosts, because a restore takes its versions from the clock. */
void offline_process(void (*run)(void), bool loses_power)
{
    static struct os_program program = {.main = offline_main};
    static const char *const arguments[] = {"offline", nullptr};
    if (!task) {
        os_program_init(&program);
        host = os_host_new(OFFLINE_HOST);
        host->wall_shift_ms = 2 * (int64_t)WALL_SHIFT_MS;
    }
    task = run;
    struct os_process *p = os_spawn(&(struct os_command){.host = host,
                                                         .program = &program,
                                                         .arguments = arguments,
                                                         .owner = loses_power ? host : nullptr,
                                                         .output = on_output});
    if (os_wait(p, os_now() + 3600 * OS_S) != EXIT_DONE)
        violated(PROMISE_CRASH, ALL_KEYS, "the checks of the files do not end in order");
    if (loses_power)
        os_power_loss(p, 0);
}

void offline_run(const struct node *n)
{
    struct prng p = random_stream("offline", 2);
    examined = n;
    offline_process(check_files, false);
    if (one_in(&p, 2))
        offline_process(dense_state_exercise, false);
    if (world.plan.os.power_fails && one_in(&p, 2)) {
        offline_process(log_file_reuse_wal, true);
        offline_process(log_file_recover, false);
    }
}
