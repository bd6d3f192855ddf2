/* raftkv-check backup: verifies backup files (see lib/store/backup/backup.h). */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/findings.h"
#include "cmd/raftkv-check/scratch_process.h"
#include "lib/base/text_file.h"
#include "lib/json/manifest.h"
#include "lib/store/backup/backup.h"
#include "lib/verify/verify.h"

static const char *temp_dir;

static const struct opt options[] = {SCRATCH_PROCESS_OPTION(temp_dir)};

static void tell_facts(const struct finding_sink *sink, const char *path,
                       const struct backup_facts *f)
{
    char cluster[HEX128_BYTES], digest[HEX128_BYTES], format[VERIFY_FORMAT_BYTES];
    struct buf line;
    buf_init(&line, PATH_MAX + sizeof(f->membership) + ERR_TEXT_BYTES);
    buf_printf(&line,
               "%s: the state of cluster %s at log index %" PRIu64 ", %" PRIu64
               " keys, digest %s, members",
               path, hex128(f->cluster_id, cluster), f->index, f->keys, hex128(f->digest, digest));
    for (uint32_t i = 0; i < f->membership.configuration.count; i++)
        buf_printf(&line, "%s %s", i ? "," : "", f->membership.addresses[i].name);
    buf_printf(&line, "; %s", verify_format(&f->header, format));
    sink->tell(sink->self, FINDING_FACT, (const char *)line.data);
    buf_release(&line);
    if (f->sqlite_copy)
        printf("note: %s is a copy made by SQLite, so its contents were verified without the "
               "checksums of its pages\n",
               path);
}

static void tell_failure(const struct finding_sink *sink, int code, const struct err *why)
{
    sink->tell(sink->self, code == ERR_CORRUPT ? FINDING_WRONG : FINDING_UNKNOWN, why->text);
    if (code == ERR_CORRUPT)
        sink->tell(sink->self, FINDING_NOTE, BACKUP_SALVAGE_ADVICE);
}

static int read_manifest(const char *directory, struct manifest *out, struct err *err)
{
    char path[PATH_MAX + sizeof("/" MANIFEST)];
    struct buf text;
    snprintf(path, sizeof(path), "%s/" MANIFEST, directory);
    if (!text_file_filled(path))
        return err_set(err, ERR_CORRUPT,
                       "%s: the directory has no " MANIFEST ", so it is not the complete backup of "
                       "a sharded store; to verify the backups in it, give their names",
                       directory);
    int code = text_file_whole(path, MANIFEST_BYTES, &text, err);
    if (code == 0 && manifest_decode(slice_of(text.data, text.len), out, err) != 0) {
        err_prefix(err, "%s", path);
        code = ERR_CORRUPT;
    }
    buf_release(&text);
    return code;
}

/* The manifest was written only after its files had been found to have each key exactly once. */
static void check_store(const char *directory, const struct finding_sink *sink)
{
    struct manifest m = {0};
    struct err why = {0};
    int code = read_manifest(directory, &m, &why);
    if (code != 0) {
        tell_failure(sink, code, &why);
        return;
    }
    for (const struct manifest_file *file = m.files; file < m.files + m.count; file++) {
        char path[PATH_MAX + sizeof(file->name)];
        struct backup_facts facts;
        snprintf(path, sizeof(path), "%s%s%.*s", directory,
                 directory[strlen(directory) - 1] == '/' ? "" : "/", (int)sizeof(file->name),
                 file->name);
        code = backup_prove(path, &facts, &why);
        if (code == 0 && (!digest_equal(facts.cluster_id, file->cluster) ||
                          !digest_equal(facts.digest, file->digest)))
            code = err_set(&why, ERR_CORRUPT, "%s is not the backup that the manifest lists", path);
        if (code == 0)
            tell_facts(sink, path, &facts);
        else
            tell_failure(sink, code == ERR_NOT_FOUND ? ERR_CORRUPT : code, &why);
    }
}

/* `scratch` is NULL if no operand has to be unpacked. */
static int check_all(const char *const *paths, size_t path_count, const char *scratch,
                     const struct finding_sink *sink, struct err *err)
{
    (void)err;
    for (size_t i = 0; i < path_count; i++) {
        struct backup_facts facts;
        struct err why = {0};
        struct stat st;
        if (strcmp(paths[i], "-") != 0 && stat(paths[i], &st) == 0 && S_ISDIR(st.st_mode)) {
            check_store(paths[i], sink);
            continue;
        }
        int code = scratch && backup_is_stream(paths[i])
                       ? backup_prove_stream(paths[i], scratch, &facts, &why)
                       : backup_prove(paths[i], &facts, &why);
        if (code == 0)
            tell_facts(sink, backup_input_name(paths[i]), &facts);
        else
            tell_failure(sink, code, &why);
    }
    return 0;
}

static int run(int operand_count, const char *const *operands)
{
    struct findings findings;
    bool unpacks = false;
    int from_stdin = 0;
    for (int i = 0; i < operand_count; i++) {
        unpacks = unpacks || backup_is_stream(operands[i]);
        from_stdin += strcmp(operands[i], "-") == 0;
    }
    if (from_stdin > 1)
        return command_usage(&backup_command, "standard input (-) can be read only once");
    if (unpacks)
        return scratch_process_run(&backup_command, temp_dir, check_all, operand_count, operands);
    findings_init(&findings);
    check_all(operands, (size_t)operand_count, NULL, &findings.sink, NULL);
    return findings_result(&findings);
}

const struct program_command backup_command = {
    .name = "backup",
    .usage = "[options] FILE…",
    .summary = "verify backup files",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 1,
    .operands_max = -1,
    .footer =
        "FILE may be gzipped or a pipe; - means standard input.\n"
        "It may also be the directory of a sharded store's backup.\n"
        "Exit codes: 0 all files are intact, 2 usage, 9 a file is damaged or is not a RaftKV\n"
        "backup, 10 a file could not be read.\n",
    .run = run,
};
