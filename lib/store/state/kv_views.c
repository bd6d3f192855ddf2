/*
 * Keeps the connections that read a state file apart from the moment at which a copy replaces it. A
 * connection that opened the old file and then the new file's WAL would read a mixture of both.
 */
#include <time.h>

#include "lib/base/mem.h"
#include "lib/store/state/kv_file_internal.h"

enum { EXCLUDED = -1, PAUSE_NS = 1000000 };

static const char tie[] = "kv_view";

static void enter(struct data_dir *dir)
{
    int views = 0;
    while (!atomic_compare_exchange_weak(&dir->kv_views, &views, views + 1)) {
        if (views == EXCLUDED) {
            nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, nullptr);
            views = 0;
        }
    }
}

static void leave(void *dir)
{
    atomic_fetch_sub(&((struct data_dir *)dir)->kv_views, 1);
}

static void do_nothing(sqlite3_context *, int, sqlite3_value **)
{
}

/* SQLite calls the destructor of a function after it has closed the connection's files. */
int kv_file_connect(struct data_dir *dir, uint64_t generation, sqlite3 **db, struct err *err)
{
    char name[KV_NAME_BYTES];
    kv_file_name(generation, name);
    char *path = data_dir_join(dir, name);
    enter(dir);
    int code = sq_open(path, SQ_READ | SQ_SHARED | SQ_SUMS, db, err);
    mem_free(path);
    if (code) {
        leave(dir);
        return code;
    }
    int rc = sqlite3_create_function_v2(*db, tie, 0, SQLITE_UTF8, dir, do_nothing, nullptr, nullptr,
                                        leave);
    return rc == SQLITE_OK ? 0 : sq_fail(*db, rc, err);
}

int kv_file_end_view(sqlite3 *db, struct err *err)
{
    int rc = sqlite3_create_function(db, tie, 0, SQLITE_UTF8, nullptr, nullptr, nullptr, nullptr);
    return rc == SQLITE_OK ? 0 : sq_fail(db, rc, err);
}

bool kv_file_exclude_views(struct data_dir *dir)
{
    int none = 0;
    return atomic_compare_exchange_strong(&dir->kv_views, &none, EXCLUDED);
}

void kv_file_admit_views(struct data_dir *dir)
{
    atomic_store(&dir->kv_views, 0);
}
