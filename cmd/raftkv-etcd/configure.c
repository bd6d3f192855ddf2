/* The settings of raftkv-etcd that lie outside the node; see configure.h. */
#include "cmd/raftkv-etcd/configure.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "lib/base/budget.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/policy/archive_table.h"

#define MEMORY_VARIABLE "RAFTKV_MEMORY_LIMIT"

static int choose_memory(struct node_options *node, struct memory_options *memory, struct err *err)
{
    const char *limit = getenv(MEMORY_VARIABLE);
    *memory = (struct memory_options){
        .limit = MEMORY_UNSET, .write_buffer = MEMORY_UNSET, .read_cache = MEMORY_UNSET};
    if (limit && *limit && opt_parse_bytes(limit, &memory->limit) != 0)
        return err_set(err, ERR_USAGE, MEMORY_VARIABLE ": '%s' is not a size such as 512MiB",
                       limit);
    if (memory_choose(memory, node->server.value_bytes_max, nullptr) != 0)
        return err_set(err, ERR_USAGE,
                       MEMORY_VARIABLE " must be at least %dMiB, and 32 times --max-request-bytes "
                                       "or 512MiB, whichever is less",
                       (int)(BUDGET_MIN_BYTES >> 20));
    node->server.read_cache_bytes = memory->read_cache;
    node->member.write_buffer_bytes = memory->write_buffer;
    node->member.write_buffer_ceiling = memory->write_buffer_ceiling;
    return 0;
}

static const char *variable(const char *name, const char *fallback)
{
    const char *value = getenv(name);
    return value && *value ? value : fallback;
}

/* Reads the variables for healing and scrubbing. etcd's tools own the membership, so a member is
 * never replaced. */
static int choose_healing(struct member_options *member, struct err *err)
{
    const char *heal = variable("RAFTKV_HEAL", "state");
    const char *limit = variable("RAFTKV_HEAL_LIMIT", nullptr);
    const char *interval = variable("RAFTKV_SCRUB_INTERVAL", nullptr);
    member->heal = strcasecmp(heal, "off") == 0 ? MEMBER_HEAL_OFF : MEMBER_HEAL_STATE;
    member->heal_limit = MEMBER_HEAL_LIMIT;
    member->scrub_interval_ms = MEMBER_SCRUB_INTERVAL_MS;
    if (member->heal == MEMBER_HEAL_STATE && strcasecmp(heal, "state") != 0)
        return err_set(err, ERR_USAGE, "RAFTKV_HEAL: '%s' is neither state nor off", heal);
    if (limit && (opt_parse_uint(limit, &member->heal_limit) != 0 || member->heal_limit == 0))
        return err_set(err, ERR_USAGE, "RAFTKV_HEAL_LIMIT: '%s' is not a positive number", limit);
    if (interval && (opt_parse_duration(interval, &member->scrub_interval_ms) != 0 ||
                     member->scrub_interval_ms > MEMBER_SCRUB_INTERVAL_MS_MAX))
        return err_set(err, ERR_USAGE,
                       "RAFTKV_SCRUB_INTERVAL: '%s' is not a duration such as 24h, up to a year",
                       interval);
    return 0;
}

static int choose_hand_over(struct member_options *member, struct err *err)
{
    const char *mode = variable("RAFTKV_HAND_OVER", "on");
    member->keeps_leadership = strcasecmp(mode, "off") == 0;
    if (!member->keeps_leadership && strcasecmp(mode, "on") != 0)
        return err_set(err, ERR_USAGE, "RAFTKV_HAND_OVER: '%s' is neither on nor off", mode);
    return 0;
}

static int choose_status_access(struct member_etcd *member, struct err *err)
{
    const char *mode = variable("RAFTKV_OPEN_STATUS", nullptr);
    if (!mode)
        return 0;
    member->status_access = strcasecmp(mode, "on") == 0 ? MEMBER_STATUS_OPEN : MEMBER_STATUS_CLOSED;
    if (member->status_access == MEMBER_STATUS_CLOSED && strcasecmp(mode, "off") != 0)
        return err_set(err, ERR_USAGE, "RAFTKV_OPEN_STATUS: '%s' is neither on nor off", mode);
    return 0;
}

static int choose_archive_age(struct member_options *member, struct err *err)
{
    const char *age = variable("RAFTKV_EXPECT_ARCHIVE", "0");
    if (opt_parse_duration(age, &member->expect_archive_ms) != 0 ||
        member->expect_archive_ms > ARCHIVE_HOLD_MS)
        return err_set(err, ERR_USAGE,
                       "RAFTKV_EXPECT_ARCHIVE: '%s' is not a duration such as 10m, up to a day",
                       age);
    return 0;
}

int configure(struct flags *flags, struct etcd_settings *s, struct memory_options *memory,
              struct err *err)
{
    int code = etcd_settings_convert(flags, s, err);
    s->node.member.take_over = variable("RAFTKV_TAKE_OVER", nullptr);
    code = code ? code : etcd_settings_read_key(s, err);
    code = code ? code : choose_healing(&s->node.member, err);
    code = code ? code : choose_hand_over(&s->node.member, err);
    code = code ? code : choose_status_access(&s->member, err);
    code = code ? code : choose_archive_age(&s->node.member, err);
    return code ? code : choose_memory(&s->node, memory, err);
}

static int test_output(const char *name)
{
    char path[PATH_MAX];
    if (access(name, W_OK) == 0)
        return 0;
    snprintf(path, sizeof(path), "%s", name);
    return errno == ENOENT && *name ? access(dirname(path), W_OK | X_OK) : -1;
}

/* systemd connects standard error to its journal. */
static int open_output(const char *name, bool only_test)
{
    if (strcmp(name, "default") == 0 || strcmp(name, "stderr") == 0 ||
        strcmp(name, "systemd/journal") == 0)
        return STDERR_FILENO;
    if (strcmp(name, "stdout") == 0)
        return STDOUT_FILENO;
    return only_test ? test_output(name)
                     : open(name, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
}

int configure_outputs(const struct flags *flags, struct log_options *log, struct err *err)
{
    char *list = mem_strdup(flags_text(flags, FLAG_LOG_OUTPUTS)), *rest = list;
    int code = 0;
    for (unsigned count = 0; code == 0 && rest; count++) {
        const char *name = strsep(&rest, ",");
        int fd = count <= LOG_COPIES_MAX ? open_output(name, !log) : -1;
        if (count > LOG_COPIES_MAX)
            code =
                err_set(err, ERR_USAGE, "--log-outputs: more than %d outputs", LOG_COPIES_MAX + 1);
        else if (fd < 0)
            code = err_errno(err, ERR_USAGE, errno, "--log-outputs: cannot open '%s'", name);
        else if (log && count == 0)
            log->fd = fd;
        else if (log && fd != log->fd)
            log->copies[log->copy_count++] = fd;
    }
    mem_free(list);
    return code;
}
