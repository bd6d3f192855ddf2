/* Retention: keeps the newest backups in a directory, and deletes the others; see backup.h. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/verify/backup/backup.h"

#define DATE "raftkv-########T######Z-" /* '#' stands for a digit */

/* Alphabetical order of these names is chronological order. */
void backup_name(uint64_t wall_ms, raft_index index, char out[BACKUP_NAME_BYTES])
{
    time_t seconds = (time_t)(wall_ms / 1000);
    struct tm t;
    gmtime_r(&seconds, &t);
    size_t len = strftime(out, BACKUP_NAME_BYTES, "raftkv-%Y%m%dT%H%M%SZ-", &t);
    snprintf(out + len, BACKUP_NAME_BYTES - len, "%" PRIu64 ".db", index);
}

bool backup_name_index(const char *name, raft_index *index)
{
    char digits[24];
    for (const char *p = DATE; *p; p++, name++)
        if (*p == '#' ? *name < '0' || *name > '9' : *name != *p)
            return false;
    size_t len = strcspn(name, ".");
    if (len >= sizeof(digits) || strcmp(name + len, ".db") != 0 || *name == '0')
        return false;
    memcpy(digits, name, len);
    digits[len] = '\0';
    return opt_parse_uint(digits, index) == 0;
}

struct kept {
    char name[BACKUP_NAME_BYTES];
    raft_index index;
};

/* Backups are ordered by index, because the wall clock can go backwards and the log cannot. */
static int newest_first(const void *x, const void *y)
{
    const struct kept *a = x, *b = y;
    if (a->index != b->index)
        return a->index > b->index ? -1 : 1;
    return strcmp(b->name, a->name);
}

static int list(const char *directory, struct kept **out, size_t *count, struct err *err)
{
    size_t space = 0;
    struct dirent *entry;
    DIR *d = opendir(directory);
    *out = nullptr;
    *count = 0;
    if (!d)
        return err_errno(err, ERR_IO, errno, "%s", directory);
    while ((entry = readdir(d)) != nullptr) {
        struct kept k;
        struct stat st;
        if (strlen(entry->d_name) >= sizeof(k.name) || !backup_name_index(entry->d_name, &k.index))
            continue;
        /* Skip symbolic links. They are the user's, and counting one could cause the deletion of
         * its target. */
        if (fstatat(dirfd(d), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISLNK(st.st_mode))
            continue;
        memcpy(k.name, entry->d_name, strlen(entry->d_name) + 1);
        if (*count == space)
            *out = mem_realloc(*out, sizeof(**out) * (space = space ? 2 * space : 16));
        (*out)[(*count)++] = k;
    }
    closedir(d);
    if (*count > 0)
        qsort(*out, *count, sizeof(**out), newest_first);
    return 0;
}

int backup_keep(const struct backup_options *options, const struct backup_result *made,
                uint64_t keep, struct err *err)
{
    const char *directory = options->path;
    struct kept *all;
    size_t count;
    uint64_t whole = 1; /* the intact backups so far, beginning with the new one */
    int code = list(directory, &all, &count, err);
    for (size_t i = 0; i < count && code == 0; i++) {
        struct backup_facts facts;
        struct err line;
        size_t space = strlen(directory) + BACKUP_NAME_BYTES + 1;
        char *path = mem_alloc(space);
        snprintf(path, space, "%s/%s", directory, all[i].name);
        int verdict =
            strcmp(path, made->path) == 0 ? ERR_CONFLICT : backup_read(path, &facts, &line);
        if (verdict == 0)
            verdict = facts.index != all[i].index
                          ? ERR_CONFLICT
                          : backup_supersedes(made->path, &made->facts, made->facts.index, path,
                                              &facts, &line);
        if (verdict == 0 && whole < keep)
            verdict = backup_prove(path, &facts, &line);
        if (verdict != 0 && verdict != ERR_CONFLICT) {
            err_prefix(&line, "this backup failed its check, so it is neither counted nor deleted");
            options->note(options->self, &line);
        } else if (verdict == 0 && whole < keep) {
            whole++;
        } else if (verdict == 0 && unlink(path) != 0 && errno != ENOENT) {
            code = err_errno(err, ERR_IO, errno, "%s: cannot delete", path);
        }
        mem_free(path);
    }
    mem_free(all);
    return code;
}
