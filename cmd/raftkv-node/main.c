/* raftkv-node runs one node of a cluster. It only reads the options; lib/node does the rest. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-node/access.h"
#include "cmd/raftkv-node/options.h"
#include "cmd/raftkv-node/restore.h"
#include "lib/base/complete.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/restart.h"
#include "lib/base/stdfd.h"
#include "lib/base/version.h"

/*
 * jemalloc reads these settings when it starts. The background thread returns freed memory, such
 * as that of 10,000 closed connections, to the system. Without it jemalloc does so only during
 * further allocations, and an idle node makes few. All threads share one arena, because free
 * memory in one arena cannot be used by another: a follower that catches up would hold its write
 * buffer twice, once filled from the network and once from its log.
 */
extern const char *malloc_conf;
const char *malloc_conf = "background_thread:true,dirty_decay_ms:2000,narenas:1";

static int flush_output(void)
{
    if (fflush(stdout) == 0 && !ferror(stdout))
        return 0;
    fprintf(stderr, "raftkv-node: cannot write the output: %s\n", strerror(errno));
    return err_exit_status(ERR_IO);
}

static bool completed(int argc, char **argv)
{
    const struct program_command serve = {.options = options_of_node.options,
                                          .option_count = options_of_node.option_count};
    const struct program_command restore = restore_command(), *commands[] = {&restore, nullptr};
    return complete_main(&(struct program){.commands = commands, .otherwise = &serve}, argc, argv);
}

static int failed(int code, const struct err *err, const char *data_dir)
{
    const char *salvage = member_damage_advice(err);
    struct err advice;
    if (salvage)
        fprintf(stderr, "raftkv-node: %s; %s\n", err->text, salvage);
    else if (access_advise(&options_of_node, data_dir, err, &advice))
        fprintf(stderr, "raftkv-node: %s; %s\n", err->text, advice.text);
    else
        fprintf(stderr, "raftkv-node: %s\n", err->text);
    return err_exit_status(code);
}

int main(int argc, char **argv)
{
    if (completed(argc, argv))
        return flush_output();
    static struct node_options node;
    struct settings *set;
    struct err err = {};
    bool help = false;
    int code = stdfd_open(&err);
    if (code == 0 && argc > 1 && strcmp(argv[1], RESTORE_COMMAND) == 0) {
        int status = restore_main(argc - 1, argv + 1);
        return flush_output() ? err_exit_status(ERR_IO) : status;
    }
    code = code ? code : options_read(argc, argv, &set, &help, &err);
    if (code == 0 && (help || set->version)) {
        char *text = help ? opt_help(&options_of_node) : nullptr;
        fputs(text ? text : "raftkv-node " RAFTKV_VERSION "\n", stdout);
        mem_free(text);
        return flush_output();
    }
    code = code ? code : settings_convert(set, &node, &err);
    if (code != 0)
        return failed(code, &err, nullptr);
    struct log_options log = (struct log_options){.level = (enum log_level)set->log_level,
                                                  .format = (enum log_format)set->log_format,
                                                  .fd = 2,
                                                  .node = set->node_id};
    log_start(&log);
    memory_warn(&set->memory);
    restart_allow(argv);
    code = node_run(&node, &err);
    log_stop();
    return code == 0 ? 0 : failed(code, &err, node.member.data_dir);
}
