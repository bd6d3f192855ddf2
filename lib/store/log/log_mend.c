/* Replaces the WALs of the log that have one flipped bit. Each is copied, so that a crash leaves it whole. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/log/log_shed.h"
#include "lib/store/sqlite/wal_scan.h"

struct mending {
    struct log_dir home;
    char name[LOG_NAME_BYTES]; /* of the copy */
    struct plain_file copy;
    unsigned count;
    struct err *err;
};

static int copy_write(void *mending, uint64_t offset, const void *data, size_t len, struct err *err)
{
    struct mending *m = mending;
    int code = offset == 0 ? plain_open(&m->copy, &m->home.dir, m->name, true, err) : 0;
    return code ? code : plain_write(&m->copy, offset, data, len, err);
}

static int mend(struct mending *m, const char *database)
{
    struct data_dir *dir = &m->home.dir;
    char wal[LOG_NAME_BYTES + sizeof("-wal")];
    snprintf(wal, sizeof(wal), "%s-wal", database);
    char *path = data_dir_join(dir, wal);
    int code = wal_correct(path, log_file_page_bytes(dir, database), copy_write, m, m->err);
    code = code ? code : plain_sync(&m->copy, m->err);
    code = code ? code : data_dir_rename(dir, m->name, wal, m->err);
    if (code != 0 && m->copy.fd >= 0)
        (void)data_dir_unlink(dir, m->name, NULL);
    plain_close(&m->copy);
    mem_free(path);
    if (code != 0)
        return code == ERR_NOT_FOUND ? 0 : code;
    MARK(WAL_MENDED);
    m->count++;
    return data_dir_sync(dir, m->err);
}

static int mend_segment(void *mending, const char *name)
{
    struct mending *m = mending;
    const char *suffix;
    return log_segment_parse(m->home.name, name, &suffix) > 0 && !*suffix ? mend(m, name) : 0;
}

int log_mend_wals(struct data_dir *dir, struct err *err)
{
    struct mending m = {.copy.fd = -1, .err = err};
    int code = log_dir_open(dir, &m.home, err);
    snprintf(m.name, sizeof(m.name), "%s" LOG_MENDED_SUFFIX, m.home.name);
    code = code ? code : data_dir_unlink(&m.home.dir, m.name, err);
    code = code ? code : mend(&m, m.home.name);
    code = code ? code : data_dir_each(&m.home.dir, mend_segment, &m, err);
    log_dir_close(&m.home);
    return code || m.count > 0 ? code : err_set(err, ERR_CORRUPT, "no WAL has one flipped bit");
}
