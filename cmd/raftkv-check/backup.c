/* raftkv-check backup: verifies backup files (see lib/store/backup.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-check/aside.h"
#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/findings.h"
#include "lib/store/backup.h"
#include "lib/verify/verify.h"

static const char *temp_dir;

static const struct opt options[] = {ASIDE_OPTION(temp_dir)};

static void tell_facts(const char *path, const struct backup_facts *f)
{
    char cluster[HEX128_BYTES], digest[HEX128_BYTES], format[VERIFY_FORMAT_BYTES];
    printf("%s: the state of cluster %s at index %" PRIu64 ", %" PRIu64 " keys, digest %s, members",
           path, hex128(f->cluster_id, cluster), f->index, f->keys, hex128(f->digest, digest));
    for (uint32_t i = 0; i < f->membership.configuration.count; i++)
        printf("%s %s", i ? "," : "", f->membership.addresses[i].name);
    printf("; %s\n", verify_format(&f->header, format));
    if (f->sqlite_copy)
        printf("note: %s is a copy made by SQLite, so its contents were verified without the "
               "checksums of its pages\n",
               path);
}

/* `scratch` is NULL if no operand has to be unpacked. */
static int check_all(const char *const *paths, size_t path_count, const char *scratch,
                     const struct finding_sink *sink, struct err *err)
{
    (void)err;
    for (size_t i = 0; i < path_count; i++) {
        struct backup_facts facts;
        struct err why = {0};
        int code = scratch && backup_is_stream(paths[i])
                       ? backup_prove_stream(paths[i], scratch, &facts, &why)
                       : backup_prove(paths[i], &facts, &why);
        if (code == 0)
            tell_facts(backup_input_name(paths[i]), &facts);
        else
            sink->tell(sink->self, code == ERR_CORRUPT ? FINDING_WRONG : FINDING_UNKNOWN, why.text);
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
        return aside_run(&backup_command, temp_dir, check_all, operand_count, operands);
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
        "Exit codes: 0 all files are intact, 2 usage, 9 a file is damaged or is not a RaftKV\n"
        "backup, 10 a file could not be read.\n",
    .run = run,
};
