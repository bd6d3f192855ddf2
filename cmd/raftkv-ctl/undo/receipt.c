#include "cmd/raftkv-ctl/undo/receipt.h"

#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/rights.h"
#include "cmd/raftkv-ctl/undo/rows.h"
#include "cmd/raftkv-ctl/undo/shell_command.h"
#include "lib/base/clock.h"

enum { PROBE_MS = 1000 }; /* the cluster may have just failed, and must not delay the report */

void receipt_init(struct receipt *r)
{
    *r = (struct receipt){.began_ms = clock_wall_ms()};
}

void receipt_add_key(struct receipt *r, struct slice key)
{
    size_t len = 0;
    for (; len < key.len && len < LIMIT_KEY_BYTES && key.data[len] != 0; len++) {
        if (r->has_keys && r->prefix[len] != (char)key.data[len])
            break;
        r->prefix[len] = (char)key.data[len];
    }
    r->prefix[len] = '\0';
    r->has_keys = true;
}

void receipt_add_write(struct receipt *r, uint64_t version)
{
    r->first = r->writes == 0 || version < r->first ? version : r->first;
    r->last = version > r->last ? version : r->last;
    r->writes++;
}

/* Returns the result of a read of all keys with the prefix, without making one that would be refused for lack of rights. */
static int probe_prefix(struct ctl *c, const struct receipt *r)
{
    const struct selection keys = {.name = slice_str(r->prefix)};
    struct reply_auth caller;
    struct err err;
    client_set_timeout(c->client, PROBE_MS);
    int code = rights_read(c, &caller, &err);
    if (code == 0)
        code = rights_allow_prefix(&caller, "read", keys.name)
                   ? selection_version_at(c, &keys, r->first, &(uint64_t){}, nullptr, &err)
                   : ERR_FORBIDDEN;
    reply_auth_release(&caller);
    client_set_timeout(c->client, (uint32_t)c->timeout_ms);
    return code;
}

static const char *caveat_of(const struct receipt *r, int probed)
{
    if (probed == ERR_CROSS_SHARD)
        return " in all shards, with all later changes of the keys that it selects, so try it with "
               "--dry-run";
    if (probed == ERR_FORBIDDEN)
        return ", but you may not read all that it selects, so give each of your folders as "
               "--prefix in turn";
    return r->last - r->first < r->writes ? ""
                                          : ", with what others wrote meanwhile to the keys that "
                                            "it selects, so try it with --dry-run";
}

/* Even one version is printed as a range, because undo takes a range without examining its neighbours. */
void receipt_print(struct ctl *c, const struct receipt *r)
{
    char time[HISTORY_POINT_TEXT_BYTES];
    if (r->writes == 0)
        return;
    const int probed = probe_prefix(c, r);
    const bool by_time = probed == ERR_CROSS_SHARD;
    fflush(stdout);
    ctl_note("%s: this command undoes it%s:", c->command->name, caveat_of(r, probed));
    shell_command_begin();
    shell_command_add_connection();
    if (by_time)
        fprintf(stderr, " revert --to %s",
                history_point_text(HISTORY_POINT_TIME | (r->began_ms - 1), time));
    else
        fprintf(stderr, " undo %" PRIu64 "..%" PRIu64, r->first, r->last);
    shell_command_add(r->prefix[0] ? "--prefix" : "--all");
    if (r->prefix[0])
        shell_command_add(r->prefix);
    fputs(r->has_leases ? " --with-leases\n" : "\n", stderr);
}

/* The command names a version if possible, because that does not depend on this machine's clock. A
 * version belongs to one shard, so the command otherwise names a time. */
void receipt_print_return(struct ctl *c, struct slice prefix, bool is_large)
{
    char text[HISTORY_POINT_TEXT_BYTES];
    struct receipt r;
    struct err err;
    receipt_init(&r);
    receipt_add_key(&r, prefix);
    const bool by_version = selection_version_at(c, &(struct selection){.name = prefix}, 0,
                                                 &r.first, nullptr, &err) == 0 &&
                            probe_prefix(c, &r) == 0;
    if (by_version && !is_large)
        return;
    ctl_note("%s: this %s several writes; if it is interrupted, repeat it, or return to the "
             "present keys with this command:",
             c->command->name, is_large ? "takes" : "may take");
    shell_command_begin();
    shell_command_add_connection();
    fprintf(stderr, " revert --to %s --prefix",
            history_point_text(by_version ? r.first : HISTORY_POINT_TIME | (r.began_ms - 1), text));
    shell_command_add(r.prefix);
    fputc('\n', stderr);
}
