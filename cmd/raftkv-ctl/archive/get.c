/* archive get. The states are built beside their destination, and renamed to it once they are verified. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/archive/extract.h"
#include "lib/base/durable_file.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/path.h"
#include "lib/base/text_file.h"
#include "lib/json/manifest.h"
#include "lib/verify/backup/backup.h"

struct destination {
    bool is_directory, made;
    char file[PATH_MAX];      /* unless it is a directory: the path without links */
    char directory[PATH_MAX]; /* that gets the files */
};

static int prepare_directory(struct destination *d, const char *path, struct err *err)
{
    if (snprintf(d->file, sizeof(d->file), "%s" MANIFEST, path) >= PATH_MAX)
        return err_set(err, ERR_USAGE, "the name of the directory is too long");
    snprintf(d->directory, sizeof(d->directory), "%s", path);
    if (reading_options.at > 0 && history_point_is_version(reading_options.at))
        return err_set(err, ERR_USAGE,
                       "each shard has its own versions; give a time, or --line and a file");
    if (access(d->file, F_OK) == 0)
        return err_set(err, ERR_USAGE, "%s has a backup already; give a new directory", path);
    d->made = durable_mkdir(path, 0700);
    if (!d->made && errno != EEXIST)
        return err_errno(err, ERR_USAGE, errno, "%s: cannot create the directory", path);
    return 0;
}

static int prepare_file(struct destination *d, const char *path, struct err *err)
{
    char copy[PATH_MAX];
    struct stat st;
    if (backup_goes_to_stream(path) || (stat(path, &st) == 0 && !S_ISREG(st.st_mode)))
        return err_set(err, ERR_USAGE,
                       "%s is not a regular file; name one, or for a sharded store a directory "
                       "with a slash at its end",
                       path);
    if (!path_final(path, d->file))
        return err_errno(err, ERR_USAGE, errno, "%s", path);
    memcpy(copy, d->file, sizeof(copy));
    snprintf(d->directory, sizeof(d->directory), "%s", dirname(copy));
    return backup_refuse_name(d->file, err);
}

static int deliver(const struct extracted *s, const char *path, struct err *err)
{
    const char *state = s->workspace.state;
    if (backup_refuse_replacing(path, state, &s->facts, s->line->last, err) != 0)
        return ERR_USAGE;
    if (durable_publish(open(state, O_RDONLY | O_CLOEXEC), slice_of(nullptr, 0), state, path))
        return 0;
    return err_errno(err, ERR_IO, errno, "%s: cannot write", path);
}

static void print_state(const struct ctl *c, const struct extracted *s, const char *path)
{
    char time[HISTORY_POINT_TEXT_BYTES];
    if (c->output == OUTPUT_TEXT)
        printf("%s: %" PRIu64 " keys at version %" PRIu64 ", as of %s, from line %s\n", path,
               s->facts.keys, s->version, shown_time(s->time_ms, time), s->line->name);
    else
        json_line(stdout, "file", json_bytes(slice_str(path)), "bytes", s->facts.bytes, "line",
                  s->line->name, "version", s->version, "time_ms", s->time_ms, "index",
                  s->facts.index, "keys", s->facts.keys, "digest", s->facts.digest);
}

static int deliver_file(const struct ctl *c, const struct destination *d, const struct extracted *s,
                        struct err *err)
{
    for (uint32_t i = 0; !access_options.lines && i < s->map->row_count; i++)
        if (!shard_owns_row(s->map, &s->map->rows[i]))
            return err_set(
                err, ERR_USAGE,
                "the store was sharded, so one file cannot hold it; give a new directory "
                "with a slash at its end, or --line for only one shard");
    int code = deliver(s, d->file, err);
    if (code == 0)
        print_state(c, s, reading_options.path);
    return code;
}

static int deliver_shards(const struct ctl *c, const struct destination *d,
                          const struct extraction *x, struct err *err)
{
    if (x->states->map->revision == 0)
        return err_set(err, ERR_USAGE,
                       "the store was not sharded at that moment; name a file, and give --line %s",
                       x->states->line->name);
    struct backup_result *files = mem_calloc(x->count, sizeof(*files));
    struct shard_map *maps[SURVEY_MAX];
    char path[PATH_MAX + 32];
    int code = 0;
    for (size_t i = 0; code == 0 && i < x->count; i++) {
        snprintf(path, sizeof(path), "%sshard%zu.db", d->directory, i + 1);
        maps[i] = x->states[i].map;
        code = deliver(&x->states[i], path, err);
        if (code != ERR_USAGE) /* a file that is not ours must not be deleted below */
            files[i] =
                (struct backup_result){.path = mem_strdup(path), .facts = x->states[i].facts};
    }
    code = code ? code : backup_shards_finish(d->directory, files, maps, x->count, err);
    for (size_t i = 0; i < x->count && files[i].path; i++) {
        if (code == 0)
            print_state(c, &x->states[i], files[i].path);
        else
            unlink(files[i].path);
        mem_free(files[i].path);
    }
    mem_free(files);
    return code;
}

int archive_get(struct archive_access *a, struct err *err)
{
    const char *path = reading_options.path;
    struct destination d = {.is_directory = path[strlen(path) - 1] == '/'};
    const struct extract_request request = {.at = reading_options.at,
                                            .lines = access_options.lines,
                                            .or_earlier = access_options.or_earlier,
                                            .shards = d.is_directory};
    struct archive_options options = a->options;
    struct extraction x = {};
    if (a->key_file && text_file_same(a->key_file, path))
        return err_set(err, ERR_USAGE, "%s is the key file; name the backup to write", path);
    options.temp_dir = d.directory;
    int code = (d.is_directory ? prepare_directory : prepare_file)(&d, path, err);
    code = code ? code : archive_open(&a->archive, &options, err);
    code = code ? code : archive_extract(&a->archive, &request, &x, err);
    for (size_t i = 0; code == 0 && !reading_options.compact && i < x.count; i++) {
        char spare[sizeof(x.states->workspace.state) + 1];
        snprintf(spare, sizeof(spare), "%s~", x.states[i].workspace.state);
        code = backup_expand(x.states[i].workspace.state, spare, &x.states[i].facts, err);
    }
    access_clear(a);
    if (code == 0)
        code = d.is_directory ? deliver_shards(a->ctl, &d, &x, err)
                              : deliver_file(a->ctl, &d, x.states, err);
    extraction_release(&x);
    if (code != 0 && d.made)
        rmdir(path);
    return code;
}
