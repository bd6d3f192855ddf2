#include "cmd/raftkv-ctl/undo/reversal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/undo/revert_write.h"
#include "cmd/raftkv-ctl/undo/shell_command.h"
#include "lib/base/json_writer.h"
#include "lib/kv/range.h"

struct reversal_options reversal_options;
static const struct reversal_options *const o = &reversal_options;

/* Returns whether the command is sync. The writes of a sync do not affect its source, so a sync
 * keeps no plan, and is simply repeated. Its dry run is a check. */
static bool is_sync(const struct ctl *c)
{
    return c->command == &sync_command.command;
}

/* ---- the plan ---- */

static int compare(const struct reversal *r, struct planning *p, struct err *err)
{
    p->with_leases = o->with_leases;
    p->ttl_ms = o->ttl_ms;
    int code = planning_begin(p, err);
    code = code ? code : r->compare(r, p, err);
    planning_end(p);
    return code;
}

static void describe(const struct planning *p, char out[ERR_TEXT_BYTES])
{
    snprintf(out, ERR_TEXT_BYTES,
             "keys to create: %" PRIu64 ", to overwrite: %" PRIu64 ", to delete: %" PRIu64,
             p->counts[ACTION_CREATE], p->counts[ACTION_OVERWRITE], p->counts[ACTION_DELETE]);
}

static void note_left_alone(const struct ctl *c, uint64_t leased, uint64_t denied)
{
    if (leased > 0 && !is_sync(c))
        ctl_note("%s: keys that are left alone because %s: %" PRIu64 "; to restore them, %s",
                 c->command->name,
                 o->with_leases ? "their lease has ended"
                                : "they have or had a lease, and may be locks",
                 leased, o->with_leases ? "also give --ttl" : "give --with-leases");
    if (denied > 0)
        ctl_note("%s: keys that are left alone because the user may not write them: %" PRIu64,
                 c->command->name, denied);
}

/* Prints this command without --dry-run, and with the cluster and the moment that it has meant. */
static void print_command(uint64_t moment)
{
    char text[HISTORY_POINT_TEXT_BYTES];
    char *const *word = program_arguments();
    shell_command_begin();
    while (*++word) {
        const bool is_option = !operand_is_literal(*word) && *word != o->prefix;
        if (is_option && strcmp(*word, "--dry-run") == 0)
            continue;
        if (is_option && moment > 0 &&
            (strcmp(*word, "--to") == 0 || strncmp(*word, "--to=", 5) == 0)) {
            fprintf(stderr, " --to %s", history_point_text(moment, text));
            word += (*word)[4] == '\0' && word[1];
        } else {
            shell_command_add(*word);
        }
    }
    fputc('\n', stderr);
}

static int drift_status(const struct planning *p)
{
    if (p->counts[ACTION_CREATE] + p->counts[ACTION_OVERWRITE] + p->counts[ACTION_DELETE] +
            p->counts[ACTION_DENY] >
        0)
        return EXIT_DIFFERENT;
    return p->counts[ACTION_SKIP] > 0 ? EXIT_INCOMPLETE : EXIT_DONE;
}

static int dry_run(struct ctl *c, const struct reversal *r)
{
    struct planning p = {.c = c};
    char text[ERR_TEXT_BYTES];
    struct err err;
    int code = compare(r, &p, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    describe(&p, text);
    fflush(stdout);
    ctl_note("%s: nothing was changed; %s", c->command->name, text);
    note_left_alone(c, p.counts[ACTION_SKIP], p.counts[ACTION_DENY]);
    if (is_sync(c))
        return drift_status(&p);
    ctl_note("%s: this command carries out the plan:", c->command->name);
    print_command(p.moment);
    return EXIT_DONE;
}

static int prepare(struct ctl *c, const struct reversal *r, struct plan *plan, uint64_t *unchanged,
                   struct err *err)
{
    struct planning p = {.c = c, .plan = plan};
    char text[ERR_TEXT_BYTES];
    int code = plan_create(plan, ctl_temp_dir(), err);
    code = code ? code : compare(r, &p, err);
    plan->at.leased = p.counts[ACTION_SKIP];
    plan->at.spared = p.counts[ACTION_SPARE];
    plan->at.denied = p.counts[ACTION_DENY];
    plan->at.flags = p.lacks_shards ? PLAN_LACKS_SHARDS : 0;
    code = code ? code : plan_finish(plan, client_cluster(c->client), err);
    *unchanged = p.unchanged;
    describe(&p, text);
    /* Even a script must confirm in these cases, because it may have a wrong backup, or a wrong
     * source or prefix for a sync. */
    const bool asks_scripts =
        is_sync(c) ? p.counts[ACTION_DELETE] > 0 : p.origin != BACKUP_OF_THIS_STORE;
    if (code == 0 && plan->at.steps > 0)
        code = confirm_quietly(err, text, asks_scripts);
    if (code != 0 || plan->at.steps == 0)
        return code;
    if (is_sync(c)) {
        receipt_print_return(c, r->keys.name, plan->chunks > 1);
        return 0;
    }
    if (plan->chunks > 1)
        ctl_note("%s: this takes several writes; if it is interrupted, continue with --resume %s",
                 c->command->name, plan->path);
    return plan_keep(plan, err);
}

/* Opens the plan of --resume, and checks that the endpoints lead to its cluster. The client learns
 * its cluster from a scan, as it did for the plan. */
static int reopen(struct ctl *c, struct plan *plan, struct err *err)
{
    struct row step;
    int code = plan_open(plan, o->resume, err);
    if (code != 0 || plan->at.next >= plan->at.end || (code = plan_read(plan, err)) != 0)
        return code;
    row_next(&(struct slice){plan->chunk.data, plan->chunk.len}, &step);
    const struct client_scan nothing = {.start = step.key, .end = step.key, .keys_only = true};
    code = client_scan(c->client, &nothing, &c->reply, nullptr, err);
    if (code == 0 && strcmp(client_cluster(c->client), plan->cluster) != 0 &&
        strcmp(c->reply.partner, plan->cluster) != 0)
        return err_set(err, ERR_USAGE,
                       "the plan was made at cluster %.32s, but the endpoints lead to %s",
                       plan->cluster, client_cluster(c->client));
    return code ? code : plan_keep(plan, err);
}

/* ---- the writes ---- */

static int carry_out(struct ctl *c, struct plan *plan, struct receipt *receipt, struct err *err)
{
    struct key_progress progress = {.on = isatty(STDERR_FILENO),
                                    .doing = "writing: ",
                                    .keys = plan_steps_done(&plan->at),
                                    .total = plan->at.steps};
    struct number_map leases = {};
    int code = 0;
    while (code == 0 && plan->at.next < plan->at.end) {
        code = plan_read(plan, err);
        code = code ? code : revert_write_chunk(c, plan, &progress, &leases, receipt, err);
        code = code ? code : plan_advance(plan, err);
        progress_add(&progress, plan->chunk_steps);
    }
    progress_end(&progress);
    number_map_release(&leases);
    return code;
}

static void print_result(const struct ctl *c, const struct plan_progress *at, uint64_t unchanged)
{
    const bool atomic = at->writes <= 1 && !o->resume;
    if (c->output == OUTPUT_JSON) {
        json_line(stdout, "put", at->put, "deleted", at->deleted, "changed",
                  at->changed + at->spared, is_sync(c) ? "skipped" : "leased", at->leased,
                  "refused", at->refused, "denied", at->denied, "atomic", atomic, "version",
                  at->version, "unchanged", JSON_IF(is_sync(c), unchanged));
        return;
    }
    if (at->put + at->deleted == 0)
        fputs(is_sync(c) ? "no key was written" : "no key was reverted", stdout);
    else
        printf("%" PRIu64 " put and %" PRIu64 " deleted, %s", at->put, at->deleted,
               atomic ? "in one atomic write" : "in several writes, so not atomically");
    if (is_sync(c))
        printf("; %" PRIu64 " unchanged", unchanged);
    putchar('\n');
}

static int report(const struct ctl *c, const struct plan_progress *at, uint64_t unchanged)
{
    const uint64_t changed = at->changed + at->spared;
    print_result(c, at, unchanged);
    fflush(stdout);
    note_left_alone(c, at->leased, at->denied);
    const bool lacks_shards = at->flags & PLAN_LACKS_SHARDS;
    if (lacks_shards)
        ctl_note("%s: the keys of the shards that the backup lacks were not reverted; give the "
                 "backup of all shards, or a --prefix that it covers",
                 c->command->name);
    if (at->denied + at->refused > 0)
        return err_exit_status(at->denied > 0 ? ERR_FORBIDDEN : ERR_TOO_LARGE);
    return changed + at->leased > 0 || lacks_shards ? EXIT_INCOMPLETE : EXIT_DONE;
}

/* Carries out the plan, reports the result, and returns the exit status. `code` is the result of
 * making or opening the plan. */
static int finish(struct ctl *c, struct plan *plan, uint64_t unchanged, int code, struct err *err)
{
    const bool began = code == 0;
    const bool wrote_before = began && plan->at.writes > 0;
    struct receipt receipt;
    receipt_init(&receipt);
    receipt.has_leases = o->with_leases;
    code = code ? code : carry_out(c, plan, &receipt, err);
    const bool refused =
        plan->at.writes == 0 && code != ERR_UNKNOWN && !client_is_outage(code, &c->reply);
    const bool keeps = code != 0 && (o->resume || (began && !refused));
    int status = code == 0 ? report(c, &plan->at, unchanged) : ctl_failed(c, code, err, nullptr);
    if (keeps && is_sync(c))
        ctl_note("sync: %" PRIu64 " of %" PRIu64 " keys are known to be done; repeat the command",
                 plan_steps_done(&plan->at), plan->at.steps);
    else if (keeps && began)
        ctl_note("%s: %" PRIu64 " of %" PRIu64
                 " keys are known to be done; continue with --resume %s, or delete that file",
                 c->command->name, plan_steps_done(&plan->at), plan->at.steps, plan->path);
    const bool is_revert = c->command == &revert_command.command;
    if (is_revert && wrote_before && receipt.writes > 0)
        ctl_note("%s: the writes before the interruption need an undo of their own",
                 c->command->name);
    if (is_revert || is_sync(c))
        receipt_print(c, &receipt);
    plan_close(plan, !keeps || is_sync(c));
    return status;
}

int reversal_run(struct ctl *c, const struct reversal *r)
{
    struct plan plan;
    struct err err;
    if (o->prefix && !*o->prefix) /* it usually comes from a variable that is not set */
        return command_usage(c->command, "the prefix must not be empty");
    if (o->ttl_ms > 0 && !o->with_leases)
        return command_usage(c->command, "--ttl needs --with-leases");
    if (o->dry_run)
        return dry_run(c, r);
    uint64_t unchanged;
    const int code = prepare(c, r, &plan, &unchanged, &err);
    return finish(c, &plan, unchanged, code, &err);
}

int reversal_resume(struct ctl *c, bool has_more)
{
    struct plan plan;
    struct err err;
    if (has_more || o->prefix || o->dry_run || o->with_leases || o->ttl_ms > 0)
        return command_usage(c->command,
                             "--resume cannot be combined with other options of this command, or "
                             "with an argument");
    const int code = reopen(c, &plan, &err);
    return finish(c, &plan, 0, code, &err);
}
