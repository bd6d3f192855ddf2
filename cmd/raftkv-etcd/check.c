/* Predicts the replacement of a member of etcd. It reads the settings and the files as the member would. */
#include "cmd/raftkv-etcd/check.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "cmd/raftkv-etcd/check_converted.h"
#include "cmd/raftkv-etcd/configure.h"
#include "cmd/raftkv-etcd/differences.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/temp_dir.h"
#include "lib/member/etcd/directory.h"
#include "lib/member/etcd/preflight.h"
#include "lib/net/tls/tls_foresee.h"

enum { LIVE_ATTEMPTS = 5 };

static const char *wal_dir, *temp_dir;
static struct opt_each clients;
static volatile bool interrupted;

static const struct opt options[] = {
    {.name = "wal-dir",
     .type = OPT_STRING,
     .value = &wal_dir,
     .argument = "DIR",
     .help = "the directory of the WAL, if etcd runs with this flag"},
    {.name = "temp-dir",
     .type = OPT_STRING,
     .value = &temp_dir,
     .argument = "DIR",
     .help = "where to keep temporary files during the check",
     .fallback = "$TMPDIR, or /tmp"},
    {.name = "client",
     .type = OPT_EACH,
     .value = &clients,
     .argument = "FILE",
     .help = "a client's certificate that the member must accept; may be repeated"},
};

static const struct opt_set command = {
    .program = "raftkv-etcd check",
    .usage = "[options] [DIR] [etcd's flags]",
    .summary =
        "Tell whether a member of etcd can be converted. Nothing is written to its directory.",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer =
        "Give it the flags, the variables or the configuration file of the member. DIR replaces\n"
        "the data directory that those name.\n\n"
        "The exit status is 0 if it can be converted, 1 if etcd has no data there, 2 if a setting\n"
        "is refused or narrowed or a certificate is refused, 4 if a running etcd prevented a\n"
        "verdict, 7 if a limit, the quota or the free space is exceeded, and 70 if a file is\n"
        "damaged or cannot be read.\n"};

struct findings {
    bool running;
    struct etcd_dir_facts dir;
    struct etcd_image_facts image;
};

static void on_signal(int)
{
    interrupted = true;
}

static int examine_once(const char *data_dir, const char *scratch, struct findings *f,
                        struct err *err)
{
    struct etcd_dir *dir;
    struct etcd_image *image = nullptr;
    int code = etcd_dir_open(data_dir, wal_dir, &dir, err);
    f->running = code == ERR_LOCKED;
    if (f->running)
        code = etcd_dir_open_unlocked(data_dir, wal_dir, &dir, err);
    if (code != 0)
        return code;
    f->dir = *etcd_dir_facts(dir);
    const struct etcd_image_options o = {
        .scratch_dir = scratch, .index = f->dir.last_index, .cancelled = &interrupted};
    code = etcd_image_build(dir, &o, &image, err);
    if (code == 0)
        f->image = *etcd_image_facts(image);
    etcd_image_free(image);
    etcd_dir_close(dir);
    return code;
}

static bool may_be_overwritten(const struct findings *f, int code)
{
    return f->running && (code == ERR_CORRUPT || code == ERR_NOT_FOUND);
}

static int examine(const char *data_dir, struct findings *f, struct err *err)
{
    char scratch[PATH_MAX];
    signal(SIGINT, on_signal);
    signal(SIGTERM, on_signal);
    int code = temp_dir_make(temp_dir, "raftkv-etcd-check-", scratch, sizeof(scratch), err);
    if (code != 0)
        return err_reword(err, code, err, "%s; see --temp-dir", err->text);
    code = examine_once(data_dir, scratch, f, err);
    for (int attempt = 1; attempt < LIVE_ATTEMPTS && may_be_overwritten(f, code); attempt++)
        code = examine_once(data_dir, scratch, f, err);
    temp_dir_erase(scratch, nullptr);
    if (!may_be_overwritten(f, code))
        return code;
    err_prefix(err, "etcd is running, and may have overwritten what was being read; check again "
                    "later, or after stopping it. The last attempt found");
    return err->code = ERR_LOCKED;
}

static uint64_t mebibytes(uint64_t bytes)
{
    return bytes >> 20;
}

static const char *urls_of(const struct etcd_dir_facts *d, const struct etcd_dir_member *m)
{
    for (uint32_t i = 0; i < d->member_count; i++)
        if (url_group_has(d->peer_urls[i], m->url))
            return d->peer_urls[i];
    return m->url;
}

static void print_findings(const struct findings *f)
{
    const struct etcd_dir_facts *d = &f->dir;
    const struct etcd_image_facts *i = &f->image;
    printf("cluster    %" PRIx64 "\n", d->cluster_id);
    for (const struct etcd_dir_member *m = d->members; m < d->members + d->member_count; m++)
        printf("member     %" PRIx64 " %s%s%s\n", m->id, urls_of(d, m),
               m->learner ? ", a learner" : "", m->id == d->member_id ? ", this one" : "");
    printf("log        ends at index %" PRIu64 " in term %" PRIu64 "; %" PRIu64
           " entries are only in the WAL\n",
           d->last_index, d->last_term, i->replayed);
    printf("revision   %" PRIu64 "\n", i->etcd_revision);
    printf("history    %" PRIu64 " events after revision %" PRIu64 "\n", i->events,
           i->compacted > 0 ? i->compacted : 1);
    printf("keys       %" PRIu64 "\nleases     %" PRIu64 "\n", i->keys, i->leases);
    printf("users      %" PRIu64 "\nroles      %" PRIu64 "\n", i->users, i->roles);
    printf("auth       %s\n", i->auth_enabled ? "enabled" : "disabled");
}

static void print_objection(const char *text)
{
    printf("problem    %s\n", text);
}

static void print_warning(const char *text)
{
    printf("warning    %s\n", text);
}

static int judge(const struct member_etcd *member, const struct findings *f, struct err *err)
{
    struct statvfs disk;
    if (statvfs(member->data_dir, &disk) != 0)
        return err_errno(err, ERR_IO, errno, "%s: cannot find the free space", member->data_dir);
    const struct preflight p = {.options = member,
                                .dir = &f->dir,
                                .image = &f->image,
                                .free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize,
                                .objects = print_objection,
                                .warns = print_warning};
    printf("size       up to %" PRIu64 " bytes after the conversion, ", f->image.data_bytes);
    if (member->quota_bytes > 0)
        printf("and the quota is %" PRIu64 "\n", member->quota_bytes);
    else
        puts("and no quota was given");
    printf("space      about %" PRIu64 " MiB are needed, and %" PRIu64 " MiB are free\n",
           mebibytes(f->image.bytes_needed) + 1, mebibytes(p.free_bytes));
    int code = preflight_judge(&p, err);
    putchar('\n');
    if (f->image.history_cut)
        printf("Revision %" PRIu64 " changes one key twice, or deletes too many keys for RaftKV's "
               "history.\nThe conversion will therefore compact at that revision.\n",
               f->image.compacted);
    if (f->running)
        puts(
            "The directory is in use, so this verdict does not cover what is written from now on.");
    if (f->dir.member_count > 1)
        puts("The other members have their own files and disks, so check those too.");
    if (code == 0)
        printf("%s can be converted.\n", member->data_dir);
    return code;
}

/* ---- the settings ---- */

static void print_warnings(const struct buf *lines)
{
    for (const char *line = lines->len > 0 ? (const char *)lines->data : ""; *line;) {
        size_t len = strcspn(line, "\n");
        printf("warning    %.*s\n", (int)len, line);
        line += len + (line[len] == '\n');
    }
}

static bool is_self_signed(const struct node_etcd *etcd, const char *cert)
{
    for (int i = 0; cert && i < NODE_TLS_OUTGOING; i++)
        if (strcmp(cert, etcd->self_signed[i].cert) == 0)
            return true;
    return false;
}

/* Fails if a set of TLS files cannot be loaded. Self-signed certificates are skipped, because a
 * member creates those itself. */
static int test_tls(const struct node_etcd *etcd, struct err *err)
{
    int code = 0;
    for (int i = 0; code == 0 && i < NODE_TLS_SETS; i++) {
        struct tls *tls = nullptr;
        if (etcd->tls[i].rules.options && !is_self_signed(etcd, etcd->tls[i].cert))
            code = tls_new(&etcd->tls[i], &tls, err);
        tls_free(tls);
    }
    return code;
}

static int test_clients(const struct tls_files *port, struct err *err)
{
    int code = 0;
    if (clients.count > 0 && !port->client_ca)
        return err_set(err, ERR_USAGE,
                       "--client needs the member's settings, with an https URL and "
                       "--trusted-ca-file; without those, no client is asked for a certificate");
    for (size_t i = 0; i < clients.count; i++) {
        struct err flaw;
        if (tls_foresee_client(port, "--client", clients.values[i], &flaw) == 0) {
            printf("client     %s is accepted\n", clients.values[i]);
            continue;
        }
        print_objection(flaw.text);
        code = code ? code : err_copy(err, flaw.code, &flaw);
    }
    return code;
}

static bool has_settings(const struct flags *flags)
{
    for (size_t row = 0; row < flag_count; row++)
        if (flags->text[row] && row != FLAG_DATA_DIR)
            return true;
    return false;
}

static int read_settings(struct flags *flags, const char *dir, struct etcd_settings *s,
                         struct err *err)
{
    struct memory_options memory;
    if (!dir && !flags->text[FLAG_DATA_DIR] && !flags->text[FLAG_NAME])
        return err_set(err, ERR_USAGE, "name one data directory (see --help)");
    if (dir) {
        mem_free(flags->text[FLAG_DATA_DIR]);
        flags->text[FLAG_DATA_DIR] = mem_strdup(dir);
    }
    int code = configure(flags, s, &memory, err);
    code = code ? code : configure_outputs(flags, nullptr, err);
    code = code ? code : test_tls(&s->etcd, err);
    code = code ? code : test_clients(s->member.tls_clients, err);
    if (code != 0)
        return code;
    wal_dir = wal_dir ? wal_dir : s->member.wal_dir;
    print_warnings(&flags->notes);
    if (!has_settings(flags))
        puts("warning    the member's flags, variables or file were not given, so its settings are "
             "not checked");
    return 0;
}

/* ---- the command ---- */

/* Checks a member's data directory. Once a member has shut etcd out, narrowed settings and flaws of
 * its certificates are only warnings. */
static int check_directory(const struct flags *flags, const struct etcd_settings *settings,
                           struct err *err)
{
    const struct member_etcd *member = &settings->member;
    struct findings f = {};
    enum directory_kind kind;
    struct err flaw;
    int code = directory_classify(member->data_dir, wal_dir, &kind, err);
    if (code != 0)
        return code;
    if (kind == DIRECTORY_RAFTKV || kind == DIRECTORY_CONVERTING)
        print_warnings(&flags->narrowed);
    if (kind == DIRECTORY_RAFTKV &&
        tls_foresee_member(member->tls_peers, member->tls_outgoing, nullptr, &flaw) != 0)
        print_warning(flaw.text);
    if (kind == DIRECTORY_RAFTKV)
        return check_converted(member->data_dir, temp_dir_parent(temp_dir), err);
    code = examine(member->data_dir, &f, err);
    if (code != 0)
        return code;
    print_findings(&f);
    differences_print(flags, settings, &f.image);
    if (kind != DIRECTORY_CONVERTING)
        return judge(member, &f, err);
    printf("\nThe conversion of %s has begun, and continues while a majority runs raftkv-etcd.\n",
           member->data_dir);
    return 0;
}

static int check(int argc, char **argv, const char *dir, struct err *err)
{
    static struct flags flags;
    static struct etcd_settings settings;
    flags_init(&flags);
    int code = flags_read(&flags, argc, argv, environ, err);
    if (code == 0 && (flags.help || flags.number[FLAG_VERSION]))
        code = err_set(err, ERR_USAGE, "a member with these flags would only print a text");
    code = code ? code : read_settings(&flags, dir, &settings, err);
    return code ? code : check_directory(&flags, &settings, err);
}

static bool is_own_option(const char *argument)
{
    for (size_t i = 0; i < command.option_count && strncmp(argument, "--", 2) == 0; i++) {
        size_t len = strcspn(argument + 2, "=");
        if (len == strlen(options[i].name) && strncmp(argument + 2, options[i].name, len) == 0)
            return true;
    }
    return false;
}

/* Moves the member's flags from `argv` to `theirs`, and returns their number. Both keep the name of the command. */
static int split_arguments(int *argc, char **argv, char **theirs)
{
    int own_count = 1, their_count = 1;
    bool ended = false;
    theirs[0] = argv[0];
    for (int at = 1; at < *argc; at++) {
        const char *word = argv[at];
        ended |= strcmp(word, "--") == 0;
        bool operand = ended || word[0] != '-', option = !operand && is_own_option(word);
        bool own = operand || option || strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0;
        bool pair = option ? !strchr(word, '=') : !own && flags_value_follows(word);
        char **to = own ? argv : theirs;
        int *count = own ? &own_count : &their_count;
        to[(*count)++] = argv[at];
        if (pair && at + 1 < *argc)
            to[(*count)++] = argv[++at];
    }
    *argc = own_count;
    return their_count;
}

int check_main(int argc, char **argv)
{
    const char **operands = mem_calloc((size_t)argc, sizeof(*operands));
    char **theirs = mem_calloc((size_t)argc, sizeof(*theirs));
    struct err err;
    int count = 0, their_count = split_arguments(&argc, argv, theirs);
    bool help = false;
    int code = opt_parse(&command, argc, argv, false, operands, &count, &help, nullptr, &err);
    if (code == 0 && help) {
        char *text = opt_help(&command);
        fputs(text, stdout);
        mem_free(text);
    } else if (code == 0) {
        code = count <= 1 ? check(their_count, theirs, operands[0], &err)
                          : err_set(&err, ERR_USAGE, "name one data directory (see --help)");
    }
    mem_free(theirs);
    mem_free(operands);
    if (fflush(stdout) != 0 && code == 0)
        code = err_errno(&err, ERR_IO, errno, "cannot write the output");
    if (code != 0)
        fprintf(stderr, "raftkv-etcd: check: %s\n", err.text);
    return err_exit_status(code);
}
