/* Replaces the WALs of the log that have one flipped bit. Each is copied, so that a crash leaves it whole. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/log/log_repair.h"
#include "lib/store/sqlite/wal_scan.h"

struct correction {
    struct log_dir home;
    char name[LOG_NAME_BYTES]; /* of the copy */
    struct plain_file copy;
    unsigned count;
    struct err *err;
};

static int copy_write(void *correction, uint64_t offset, const void *data, size_t len,
                      struct err *err)
{
    struct correction *c = correction;
    int code = offset == 0 ? plain_open(&c->copy, &c->home.dir, c->name, true, err) : 0;
    return code ? code : plain_write(&c->copy, offset, data, len, err);
}

static int correct(struct correction *c, const char *database)
{
    struct data_dir *dir = &c->home.dir;
    char wal[LOG_NAME_BYTES + sizeof("-wal")];
    snprintf(wal, sizeof(wal), "%s-wal", database);
    char *path = data_dir_join(dir, wal);
    int code = wal_correct(path, log_file_page_bytes(dir, database), copy_write, c, c->err);
    code = code ? code : plain_sync(&c->copy, c->err);
    code = code ? code : data_dir_rename(dir, c->name, wal, c->err);
    if (code != 0 && c->copy.fd >= 0)
        (void)data_dir_unlink(dir, c->name, nullptr);
    plain_close(&c->copy);
    mem_free(path);
    if (code != 0)
        return code == ERR_NOT_FOUND ? 0 : code;
    MARK(WAL_CORRECTED);
    c->count++;
    return data_dir_sync(dir, c->err);
}

static int correct_segment(void *correction, const char *name)
{
    struct correction *c = correction;
    const char *suffix;
    return log_segment_parse(c->home.name, name, &suffix) > 0 && !*suffix ? correct(c, name) : 0;
}

int log_correct_wals(struct data_dir *dir, struct err *err)
{
    struct correction c = {.copy.fd = -1, .err = err};
    int code = log_dir_open(dir, &c.home, err);
    snprintf(c.name, sizeof(c.name), "%s" LOG_FIXED_SUFFIX, c.home.name);
    code = code ? code : data_dir_unlink(&c.home.dir, c.name, err);
    code = code ? code : correct(&c, c.home.name);
    code = code ? code : data_dir_each(&c.home.dir, correct_segment, &c, err);
    log_dir_close(&c.home);
    return code || c.count > 0 ? code : err_set(err, ERR_CORRUPT, "no WAL has one flipped bit");
}
