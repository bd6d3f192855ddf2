/* raftkv-etcd runs a node in place of the etcd binary. It only reads etcd's flags; lib/node does the rest. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-etcd/check.h"
#include "cmd/raftkv-etcd/configure.h"
#include "cmd/raftkv-etcd/export.h"
#include "lib/base/restart.h"
#include "lib/base/stdfd.h"
#include "lib/base/version.h"

enum { HELP_BYTES = 32 << 10 };

/* jemalloc's settings; raftkv-node's main.c gives the reasons. */
extern const char *malloc_conf;
const char *malloc_conf = "background_thread:true,dirty_decay_ms:2000,narenas:1";

static int failed(const struct err *err)
{
    const char *advice = member_damage_advice(err);
    fprintf(stderr, "raftkv-etcd: %s%s%s\n", err->text, advice ? "; " : "", advice ? advice : "");
    return err_exit_status(err->code);
}

static int print(const char *text)
{
    struct err err;
    if (fputs(text, stdout) >= 0 && fflush(stdout) == 0)
        return 0;
    err_errno(&err, ERR_IO, errno, "cannot write the output");
    return failed(&err);
}

static int print_help(void)
{
    struct buf text;
    buf_init(&text, HELP_BYTES);
    buf_append_str(&text, "usage: raftkv-etcd [flags] | COMMAND …\n\n"
                          "Run a member of a RaftKV cluster in place of etcd.\n\nFlags:\n");
    flags_help(&text);
    buf_append_str(
        &text, "\nFlags may also be set in the environment, such as ETCD_DATA_DIR for --data-dir.\n"
               "raftkv-etcd(1) lists the other flags of etcd, which are ignored or refused.\n\n"
               "Commands:\n"
               "  check   tell whether a member of etcd can be converted, with its settings\n"
               "  export  write a stopped member's data as a snapshot of etcd\n\n"
               "raftkv-etcd COMMAND --help shows the options of a command.\n");
    int status = print((const char *)text.data);
    buf_release(&text);
    return status;
}

static void log_notes(struct buf *notes)
{
    char quoted[2 * ERR_TEXT_BYTES], *rest = notes->len > 0 ? (char *)notes->data : nullptr;
    while (rest && *rest) {
        const char *note = strsep(&rest, "\n");
        log_warn("setting", "what=%s", log_quote(note, quoted, sizeof(quoted)));
    }
}

static int serve(struct flags *flags, struct etcd_settings *s, struct err *err)
{
    struct memory_options memory;
    char quoted[2 * ERR_TEXT_BYTES];
    int code = configure(flags, s, &memory, err);
    code = code ? code : configure_outputs(flags, &s->log, err);
    if (code != 0)
        return code;
    log_start(&s->log);
    log_info("starting", "what=\"this is RaftKV in place of etcd\" version=" RAFTKV_VERSION
                         " etcd_version=" ETCD_SERVER_VERSION);
    log_notes(&flags->notes);
    log_notes(&flags->narrowed);
    memory_warn(&memory);
    code = node_run(&s->node, err);
    if (code != 0 && s->log.fd != STDERR_FILENO)
        log_error("failed", "what=%s", log_quote(err->text, quoted, sizeof(quoted)));
    log_stop();
    return code;
}

int main(int argc, char **argv)
{
    static struct flags flags;
    static struct etcd_settings settings;
    struct err err = {};
    if (stdfd_open(&err) != 0)
        return failed(&err);
    if (argc > 1 && strcmp(argv[1], "check") == 0)
        return check_main(argc - 1, argv + 1);
    if (argc > 1 && strcmp(argv[1], "export") == 0)
        return export_main(argc - 1, argv + 1);
    flags_init(&flags);
    if (flags_read(&flags, argc, argv, environ, &err) != 0)
        return failed(&err);
    if (flags.help)
        return print_help();
    if (flags.number[FLAG_VERSION])
        return print("etcd Version: " ETCD_SERVER_VERSION "\nRaftKV Version: " RAFTKV_VERSION "\n");
    restart_allow(argv);
    return serve(&flags, &settings, &err) == 0 ? 0 : failed(&err);
}
