#include "cmd/raftkv-ctl/undo/receipt.h"

#include <inttypes.h>
#include <stdio.h>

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

static bool spans_shards(struct ctl *c, const struct receipt *r)
{
    const struct selection keys = {.name = slice_str(r->prefix)};
    struct err err;
    client_set_timeout(c->client, PROBE_MS);
    const int code = selection_probe(c, &keys, r->first, &(uint64_t){0}, NULL, &err);
    client_set_timeout(c->client, (uint32_t)c->timeout_ms);
    return code == ERR_CROSS_SHARD;
}

/* Even one version is printed as a range, because undo takes a range without examining its neighbours. */
void receipt_print(struct ctl *c, const struct receipt *r)
{
    char time[HISTORY_POINT_TEXT_BYTES];
    if (r->writes == 0)
        return;
    const bool by_time = spans_shards(c, r);
    const bool is_exact = !by_time && r->last - r->first < r->writes;
    fflush(stdout);
    ctl_note("%s: this command undoes it%s:", c->command->name,
             is_exact ? ""
             : by_time
                 ? " in all shards, with all later changes of these keys, so try it with --dry-run"
                 : ", with what others wrote to these keys meanwhile, so try it with --dry-run");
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
