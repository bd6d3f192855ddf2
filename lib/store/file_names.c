/*
 * The names that a node uses in its data directory.
 *
 * A user's file may have such a name. The databases are recognized by their own headers, and the
 * auxiliary files by their first bytes, before anything overwrites or deletes them.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/store/inspect.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/log/log_end.h"
#include "lib/store/repair/repair_record.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/store_internal.h"

enum { HEAD_BYTES = 512, LOCK_BYTES_MAX = 32 };

/* A file that was being written during a crash may contain zeros. */
static bool is_zeros(const uint8_t *head, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (head[i] != 0)
            return false;
    return true;
}

static bool is_process_id(const uint8_t *head, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (head[i] != 0 && !strchr("0123456789\n", head[i]))
            return false;
    return len <= LOCK_BYTES_MAX;
}

/* SQLite writes the magic number of a rollback journal only when it syncs the journal. */
static bool is_journal(const uint8_t *head, size_t len)
{
    static const uint8_t magic[] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
    len = len < sizeof(magic) ? len : sizeof(magic);
    return is_zeros(head, len) || memcmp(head, magic, len) == 0;
}

static const struct fixed_name {
    const char *name;
    bool (*is_ours)(const uint8_t *head, size_t len); /* NULL: not checked here */
} fixed_names[] = {
    {"raft.db", nullptr},
    {"raft.db-wal", nullptr},
    {LOG_END_NAME, nullptr},
    {"raft.db" LOG_FIXED_SUFFIX, nullptr},
    {"raft.db-shm", nullptr}, /* only other programs make it, and a node leaves it alone */
    {"raft.copies", nullptr},
    {"raft.copies.new", nullptr},
    {"raft.members", nullptr}, /* see member/members_file.h */
    {"raft.members.new", nullptr},
    {"raft.peers", nullptr},
    {"raft.peers.new", nullptr},
    {"raft.timeout", nullptr},
    {"raft.timeout.new", nullptr},
    {LOG_TERMS_NAME, nullptr},
    {LOG_TERMS_NAME ".new", nullptr},
    {"raftkv.archives", nullptr},
    {"raftkv.archives.new", nullptr},
    {"raftkv.removed", nullptr},
    {"raftkv.removed.new", nullptr},
    {REPLACEMENTS_NAME, nullptr},
    {REPLACEMENTS_NAME ".new", nullptr},
    {REPAIR_RECORD_NAME, nullptr},
    {REPAIR_RECORD_NAME ".new", nullptr},
    {"raft.db-journal", is_journal},
    {BALLAST_NAME, is_zeros},
    {"lock", is_process_id},
};

enum { FIXED_NAMES = sizeof(fixed_names) / sizeof(fixed_names[0]) };

bool data_dir_name_is_reserved(const char *name)
{
    uint64_t generation;
    const char *suffix;
    for (size_t i = 0; i < FIXED_NAMES; i++)
        if (strcmp(name, fixed_names[i].name) == 0)
            return true;
    return kv_file_parse(name, &generation, &suffix) || kv_file_is_left_over(name) ||
           log_segment_parse("raft.db", name, &suffix) > 0;
}

/* A file that cannot be read is reported by the code that needs it. */
static bool is_foreign(const char *path, const struct fixed_name *fixed)
{
    uint8_t head[HEAD_BYTES];
    struct stat st;
    if (!fixed->is_ours || lstat(path, &st) != 0 || S_ISDIR(st.st_mode))
        return false;
    if (!S_ISREG(st.st_mode))
        return true;
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0)
        return false;
    ssize_t len = read(fd, head, sizeof(head));
    close(fd);
    return len > 0 && !fixed->is_ours(head, (size_t)len);
}

int data_dir_name_taken(const char *dir, const char *name, int code, struct err *err)
{
    struct err why;
    err_caused(&why, ERR_CORRUPT, CAUSE_MISPLACED,
               "%s/%s: a node uses this name for its own files, and would delete or overwrite "
               "this one; move it away, or use an empty directory",
               dir, name);
    return err_copy(err, code, &why);
}

int data_dir_refuse_foreign(const char *dir, int code, struct err *err)
{
    char path[PATH_MAX + NAME_MAX + 1];
    for (size_t i = 0; i < FIXED_NAMES; i++) {
        snprintf(path, sizeof(path), "%s/%s", dir, fixed_names[i].name);
        if (is_foreign(path, &fixed_names[i]))
            return data_dir_name_taken(dir, fixed_names[i].name, code, err);
    }
    return 0;
}
