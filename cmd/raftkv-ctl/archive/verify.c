/* archive verify. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "lib/archive/health.h"
#include "lib/archive/verification.h"
#include "lib/base/json_writer.h"

static void print_result(const struct ctl *c, const struct line *l, const struct verification *r,
                         bool is_past)
{
    if (c->output == OUTPUT_JSON)
        json_line(stdout, "line", l->name, "faults", r->faults, "bases", r->bases, "compared",
                  r->compared, "entries", r->entries);
    else
        printf("line %s: %s; bases read: %" PRIu64 ", reproduced by replay: %" PRIu64
               ", entries replayed: %" PRIu64 "\n",
               l->name,
               r->faults > 0  ? (is_past ? "damaged before the promised period" : "DAMAGED")
               : r->bases > 0 ? "intact"
                              : "it has no base",
               r->bases, r->compared, r->entries);
}

int archive_verify(struct archive_access *a, struct inventory *v, struct err *err)
{
    uint64_t faults = 0;
    const struct line *unrestorable = inventory_unrestorable_end(v);
    for (struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        struct verification result = {};
        int code = archive_verify_line(&a->archive, v, l, &result, err);
        if (code != 0)
            return code;
        access_clear(a);
        const bool is_past = result.failed_replays == 0 && line_damage_is_past(v, l);
        print_result(a->ctl, l, &result, is_past);
        faults += is_past ? 0 : result.faults;
    }
    if (faults > 0)
        return err_set(err, ERR_CORRUPT,
                       "the archive is damaged; see FAILURES in raftkv-archive(7)");
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        const int code = line_judge(v, l, err);
        if (code != 0 && code != ERR_NOT_FOUND)
            return err_prefix(err, "line %s", l->name);
    }
    if (unrestorable)
        return err_set(err, ERR_NOT_FOUND, "the latest line, %s, has no base", unrestorable->name);
    return 0;
}
