/* raftkv-check backup: verifies backup files (see lib/store/backup/backup_open.h). */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/findings.h"
#include "cmd/raftkv-check/scratch_process.h"
#include "lib/base/temp_dir.h"
#include "lib/etcd_files/snapshot_keys.h"
#include "lib/store/backup/backup_open.h"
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

/* A file that a manifest needs counts as damage if it is missing. A snapshot of etcd in a stream may well be intact. */
static void tell_failure(const struct finding_sink *sink, const struct backup *b, int code,
                         const struct err *why)
{
    const bool damaged = backup_is_damaged(code, why);
    const bool incomplete =
        b->kind == BACKUP_SHARDS && (code == ERR_NOT_FOUND || code == ERR_BAD_REQUEST);
    sink->tell(sink->self, damaged || incomplete ? FINDING_WRONG : FINDING_UNKNOWN, why->text);
    if (damaged && b->kind != BACKUP_ETCD)
        sink->tell(sink->self, FINDING_NOTE, BACKUP_SALVAGE_ADVICE);
}

static int check_snapshot(const char *path, const struct finding_sink *sink, struct err *err)
{
    char line[PATH_MAX + 128];
    bool summed;
    int code = snapshot_keys_verify(path, &summed, err);
    snprintf(line, sizeof(line), "%s: a snapshot of etcd%s", path,
             code == 0 && summed ? "" : " without a checksum, so only its structure was verified");
    if (code == 0)
        sink->tell(sink->self, FINDING_FACT, line);
    return code;
}

/* Checks each backup, and reports the results to `sink`. `scratch` is NULL if no operand has to be
 * unpacked. */
static int check_all(const char *const *paths, size_t path_count, const char *scratch,
                     const struct finding_sink *sink, struct err *)
{
    for (size_t i = 0; i < path_count; i++) {
        struct backup b = {
            .accepts_shards = true, .accepts_etcd = true, .temp_dir = temp_dir_parent(scratch)};
        struct err why = {};
        int code = backup_open(&b, paths[i], &why);
        if (code == 0 && b.kind == BACKUP_ETCD)
            code = check_snapshot(paths[i], sink, &why);
        if (code != 0 && b.count == 0)
            tell_failure(sink, &b, code, &why);
        for (size_t k = 0; k < b.count; k++) {
            const struct backup_part *p = &b.parts[k];
            if (p->failure.code == 0)
                tell_facts(sink, p->name, &p->facts);
            else
                tell_failure(sink, &b, p->failure.code, &p->failure);
        }
        backup_close(&b);
    }
    return 0;
}

static int run(int operand_count, const char *const *operands)
{
    struct findings findings;
    bool unpacks = false;
    int from_stdin = 0;
    for (int i = 0; i < operand_count; i++) {
        unpacks = unpacks || backup_kind_of(operands[i]) == BACKUP_STREAM;
        from_stdin += strcmp(operands[i], "-") == 0;
    }
    if (from_stdin > 1)
        return command_usage(&backup_command, "standard input (-) can be read only once");
    if (unpacks)
        return scratch_process_run(&backup_command, temp_dir, check_all, operand_count, operands);
    findings_init(&findings);
    check_all(operands, (size_t)operand_count, nullptr, &findings.sink, nullptr);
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
        "It may also be the directory of a sharded store's backup, or a snapshot of etcd.\n"
        "Exit codes: 0 all files are intact, 2 usage, 9 a file is damaged or is not a backup,\n"
        "10 a file could not be read.\n",
    .run = run,
};
