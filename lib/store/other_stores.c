/*
 * Recognizes the data directories of other stores. A node that began in one would serve an empty store
 * to clients that expect the data. Other files, such as certificates, logs and backups, are no obstacle.
 */
#include <errno.h>
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/store_internal.h"

static const struct sign {
    const char *store;
    const char *place; /* a pattern for a subdirectory, with its slash, or "" */
    const char *names; /* a pattern for what the store keeps there */
} signs[] = {
    {"etcd", "member/", "{snap,wal}"},
    /* The directory above the default of etcd, of Debian's package, or of k3s. */
    {"etcd", "{*.etcd,default,etcd}/", "member/{snap,wal}"},
    /* The directory "member" itself, one of its parts, or that of --wal-dir. */
    {"etcd", "", "{snap/db,{,wal/}????????????????\\-????????????????.{wal,snap}}"},
    {"Consul, Nomad or Vault", "{,server/}raft/", "{peers.info,snapshots,wal}"},
    {"Vault", "", "{vault.db,core/_keyring}"},
    {"ZooKeeper", "version-2/", "{log,snapshot}.*"},
    {"Redis", "", "{dump.rdb,appendonly.aof,appendonlydir}"},
    {"LevelDB or RocksDB", "", "{,db/}MANIFEST-[0-9]*"},
    {"PostgreSQL", "", "PG_VERSION"},
    {"MySQL", "", "ibdata1"},
    {"MongoDB", "", "WiredTiger"},
};

/* Copies the first path below `dir` that matches. With `closed`, it must be one that we may not enter. */
static bool find(const char *dir, const char *place, const char *names, bool closed,
                 char path[PATH_MAX])
{
    char pattern[2 * PATH_MAX + NAME_MAX];
    glob_t matches = {};
    size_t len = 0;
    bool found = false;
    for (; *dir && len < 2 * PATH_MAX; dir++) {
        if (strchr("\\*?[]{},", *dir))
            pattern[len++] = '\\';
        pattern[len++] = *dir;
    }
    snprintf(pattern + len, sizeof(pattern) - len, "/%s%s", place, names);
    if (glob(pattern, GLOB_BRACE, nullptr, &matches) == GLOB_NOSPACE)
        mem_exhausted();
    for (size_t i = 0; i < matches.gl_pathc && !found; i++) {
        struct stat st;
        snprintf(path, PATH_MAX, "%s", matches.gl_pathv[i]);
        found = !closed || (stat(path, &st) == 0 && S_ISDIR(st.st_mode) && access(path, X_OK) != 0);
    }
    globfree(&matches);
    return found;
}

int data_dir_refuse_other_store(const char *dir, struct err *err)
{
    char path[PATH_MAX];
    struct stat st;
    snprintf(path, sizeof(path), "%s/raft.db", dir);
    if (stat(path, &st) == 0 ? st.st_size > 0 : errno != ENOENT)
        return 0; /* the log store judges that file, and reports such errors */
    for (size_t i = 0; i < sizeof(signs) / sizeof(signs[0]); i++) {
        const struct sign *s = &signs[i];
        /* A store usually closes its directories to other users, so their names must suffice then. */
        if (find(dir, s->place, s->names, false, path) ||
            (*s->place && find(dir, s->place, "", true, path)))
            return err_set(
                err, ERR_USAGE,
                "%s looks like data of %s, which RaftKV cannot read; use an empty data directory%s",
                path, s->store,
                strcmp(s->store, "etcd") == 0 ? ", and copy the keys with raftkv-ctl import-etcd"
                                              : "");
    }
    return 0;
}
