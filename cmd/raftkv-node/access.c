#include "cmd/raftkv-node/access.h"

#include <dirent.h>
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { USER_BYTES = 64 };

static const char *user_name(uid_t id, char out[USER_BYTES])
{
    if (id == 0)
        return "root";
    snprintf(out, USER_BYTES, "user %u", (unsigned)id);
    return out;
}

/* If `path` is missing or out of reach, the obstacle is the nearest directory above it. The advice
 * is never to take over that one, which may be /var/lib. `tree` is the data directory, or NULL. */
static bool advise(const char *path, const char *tree, struct err *advice)
{
    char copy[PATH_MAX], owner[USER_BYTES], me[USER_BYTES];
    char *obstacle = copy;
    struct stat st;
    snprintf(copy, sizeof(copy), "%s", path);
    while (stat(obstacle, &st) != 0) {
        if (strcmp(obstacle, ".") == 0 || strcmp(obstacle, "/") == 0)
            return false;
        obstacle = dirname(obstacle);
    }
    if (st.st_uid == geteuid() || access(obstacle, R_OK | W_OK) == 0 || errno != EACCES)
        return false;
    if (strcmp(obstacle, path) == 0 && tree) /* the slash makes chown follow a symbolic link */
        err_set(advice, 0,
                "give the node a directory of its own; only if nothing else is in this one, run as "
                "root: chown -R %u %s/",
                (unsigned)geteuid(), tree);
    else if (strcmp(obstacle, path) == 0)
        err_set(advice, 0, "as root, run: chown %u %s", (unsigned)geteuid(), path);
    else if (access(obstacle, X_OK) == 0)
        err_set(advice, 0, "create %s with that user as its owner", path);
    else
        err_set(advice, 0, "allow that user to enter the directory");
    const struct err remedy = *advice;
    err_set(advice, 0, "%s belongs to %s, but the node runs as %s; %s", obstacle,
            user_name(st.st_uid, owner), user_name(geteuid(), me), remedy.text);
    return true;
}

static bool advise_on_entries(const char *data_dir, const struct err *failure, struct err *advice)
{
    char path[PATH_MAX];
    bool found = false;
    DIR *dir = opendir(data_dir);
    if (!dir)
        return false;
    for (const struct dirent *entry; !found && (entry = readdir(dir)) != nullptr;) {
        snprintf(path, sizeof(path), "%s/%s", data_dir, entry->d_name);
        found = entry->d_name[0] != '.' && strstr(failure->text, entry->d_name) &&
                advise(path, data_dir, advice);
    }
    closedir(dir);
    return found;
}

bool access_advise(const struct opt_set *set, const char *data_dir, const struct err *failure,
                   struct err *advice)
{
    const bool denied = failure->errnum == EACCES;
    for (size_t i = 0; denied && i < set->option_count; i++) {
        const struct opt *o = &set->options[i];
        if (o->type != OPT_STRING || strcmp(o->argument, "FILE") != 0)
            continue;
        const char *path = *(const char **)o->value;
        if (path && strstr(failure->text, path) && advise(path, nullptr, advice))
            return true;
    }
    /* SQLite has other words for a file that it can read but not write. */
    return data_dir && ((denied && advise(data_dir, data_dir, advice)) ||
                        advise_on_entries(data_dir, failure, advice));
}
