/* The report of a run as text and as JSON; see run.h. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/check/run/run.h"
#include "lib/json/api.h"
#include "lib/kv/shard/shard.h"

enum { OUTAGES_LISTED = 20, OUTAGES_PER_LINE = 4, STRIKES_LISTED = 5 };

const char *run_verdict_text(enum run_verdict v)
{
    return v == RUN_VIOLATED ? "VIOLATED" : run_verdict_word(v);
}

const char *run_hand_overs_word(const struct run_options *o)
{
    return o->shards ? "moves" : "switches";
}

static void print_outages(FILE *out, const struct run_report *r)
{
    struct stats_gap outage = {};
    unsigned count = 0;
    for (; stats_next_outage(&r->stats, r->measured_us, &outage); count++) {
        if (count >= OUTAGES_LISTED)
            continue;
        if (count == 0)
            fputs("outages        no answers ", out);
        else
            fputs(count % OUTAGES_PER_LINE ? ", " : ",\n               ", out);
        fprintf(out, "from %.1f to %.1f s", (double)outage.from_us / 1e6,
                (double)outage.to_us / 1e6);
    }
    if (count > OUTAGES_LISTED)
        fprintf(out, ", and %u more times", count - OUTAGES_LISTED);
    if (count > 0)
        fputc('\n', out);
}

static void print_availability(FILE *out, const struct run_report *r)
{
    uint64_t gap_ms = stats_longest_gap_us(&r->stats, 0, UINT64_MAX) / 1000;
    fprintf(
        out,
        "availability   %.1f %% (the share of 100 ms intervals in which a request was answered)\n",
        stats_availability(&r->stats, r->measured_us));
    print_outages(out, r);
    fputs("write gap      the longest time without a successful write was ", out);
    if (gap_ms > 0)
        fprintf(out, "%" PRIu64 " ms\n", gap_ms);
    else
        fprintf(out, "under %d ms\n", STATS_GAP_MIN_US / 1000);
    if (r->recovery_us > 0)
        fprintf(out,
                "recovery       a request was answered %" PRIu64
                " ms after all faults were removed\n",
                r->recovery_us / 1000);
}

static void print_event(FILE *out, const struct run_event *e)
{
    static const char *const leader_texts[] = {[RUN_LEADER_SAME] = "no new leader",
                                               [RUN_LEADER_REPLACED] = "new leader",
                                               [RUN_LEADER_CHANGED] = "leader changed",
                                               [RUN_LEADER_NONE] = "no leader at start"};
    fprintf(out, "  %6.1f s  %5.1f s  %-18s gap %4" PRIu64 " ms, ", (double)e->from_us / 1e6,
            (double)(e->to_us - e->from_us) / 1e6, e->name, e->gap_us / 1000);
    if (e->leader_us > 0)
        fprintf(out, "new leader %4" PRIu64 " ms", e->leader_us / 1000);
    else
        fprintf(out, "%-18s", leader_texts[e->leader]);
    fprintf(out, "  %s\n", e->text);
}

const char *run_median_text(const struct run_latency *l, char out[RUN_TEXT_BYTES])
{
    const double ms = (double)l->median_us / 1000;
    if (l->answered == 0)
        snprintf(out, RUN_TEXT_BYTES, "-");
    else
        snprintf(out, RUN_TEXT_BYTES, "%.*f ms", ms < 10 ? 1 : 0, ms);
    return out;
}

const char *run_culprit_text(const struct run_event *e, char out[RUN_TEXT_BYTES])
{
    if (!e->named.cause)
        return e->has_culprit ? "not named" : "no member is at fault";
    snprintf(out, RUN_TEXT_BYTES, "named after %.1f s (%s)", (double)e->named.after_us / 1e6,
             e->named.cause);
    return out;
}

static void print_gray_events(FILE *out, const struct run_report *r)
{
    char before[RUN_TEXT_BYTES], during[RUN_TEXT_BYTES], at_end[RUN_TEXT_BYTES];
    char culprit[RUN_TEXT_BYTES];
    bool any = false;
    for (uint32_t i = 0; i < r->event_count; i++) {
        const struct run_event *e = &r->events[i];
        if (!e->gray)
            continue;
        if (!any)
            fprintf(out, "%-20s %9s %14s %8s %11s %11s  %s\n", "gray faults", "pause",
                    "median before", "during", "at the end", "unanswered", "culprit");
        any = true;
        fprintf(out, "  %-18s %6" PRIu64 " ms %14s %8s %11s %11" PRIu64 "  %s\n", e->name,
                e->gap_us / 1000, run_median_text(&e->before, before),
                run_median_text(&e->during, during), run_median_text(&e->at_end, at_end),
                e->during.unanswered, run_culprit_text(e, culprit));
    }
}

static void put_steps(FILE *out, const struct run_options *o, unsigned steps)
{
    for (unsigned left = steps; left; left &= left - 1)
        fprintf(out, "%s%s", left == steps ? "" : " ",
                (o->shards ? shard_step_names : mirror_step_names)[__builtin_ctz(left)]);
}

static void print_hand_overs(FILE *out, const struct run_options *o,
                             const struct run_hand_over_counts *c)
{
    fprintf(out, "hand-overs     %" PRIu64 " of %" PRIu32 " %s completed under faults", c->done,
            o->hand_overs, run_hand_overs_word(o));
    for (enum strike_side side = 0; side < STRIKE_SIDES; side++)
        fprintf(out, "; leaders of %ss: %" PRIu64 " killed, %" PRIu64 " paused",
                strike_side_names[side], c->killed[side], c->paused[side]);
    fputc('\n', out);
}

static uint32_t count_healed(const struct fleet_repairs *r)
{
    uint32_t healed = 0;
    for (enum fleet_remedy i = 0; i < REMEDIES; i++)
        healed += r->healed[i];
    return healed;
}

static void print_repairs(FILE *out, const struct fleet_repairs *r)
{
    const char *before = ": ";
    fprintf(out, "repairs        healed after %" PRIu32 " of %" PRIu32 " faults", count_healed(r),
            r->faults);
    if (count_healed(r) > 0)
        fprintf(out, ", within %.1f s", (double)r->longest_us / 1e6);
    for (enum fleet_remedy i = 0; i < REMEDIES; i++) {
        if (r->healed[i] == 0)
            continue;
        fprintf(out, "%s%s %" PRIu32, before, fleet_remedy_texts[i], r->healed[i]);
        before = ", ";
    }
    fputc('\n', out);
}

static void print_found(FILE *out, const struct run_options *o, const struct run_report *r)
{
    if (r->upgraded_nodes > 0) {
        fprintf(out, "restarts       %" PRIu32 " nodes began with %s", r->upgraded_nodes,
                o->former_program);
        if (o->data_format > 0)
            fprintf(out, " in data format %" PRIu32, o->data_format);
        fputs(", and were restarted one by one\n", out);
    }
    if (r->upgraded_us > 0)
        fprintf(out, "upgrade        the cluster was in data format %" PRIu32 " from %.1f s\n",
                o->upgrade_format, (double)r->upgraded_us / 1e6);
    if (r->repairs.faults > 0)
        print_repairs(out, &r->repairs);
    if (r->history[0])
        fprintf(out, "history        %s\n", r->history);
    if (r->workload[0])
        fprintf(out, "end check      %s\n", r->workload);
    if (r->replicas[0])
        fprintf(out, "replicas       %s\n", r->replicas);
    if (r->backups[0])
        fprintf(out, "backups        %s\n", r->backups);
    if (r->mirror[0])
        fprintf(out, "mirror         %s\n", r->mirror);
    if (r->promotion[0])
        fprintf(out, "promotion      %s\n", r->promotion);
    if (o->shards)
        fprintf(out,
                "shards         %" PRIu64 " moves, %" PRIu64 " cancelled, %" PRIu64
                " failed; longest pause without a fault %" PRIu64 " ms%s\n",
                r->moves.done, r->moves.cancelled, r->moves.failed, r->moves.pause_us / 1000,
                r->moves.one_owner ? "; each key has one owner" : "");
    if (o->hand_overs)
        print_hand_overs(out, o, &r->hand_overs);
    if (r->crashed_steps) {
        fputs("crashed at     ", out);
        put_steps(out, o, r->crashed_steps);
        fputc('\n', out);
    }
    if (r->proxied)
        fprintf(out,
                "links          %" PRIu64 " connections between nodes carried %" PRIu64
                " MiB; the proxy delayed %" PRIu64 " chunks of data and reset %" PRIu64
                " connections\n",
                r->proxy.connections, r->proxy.bytes >> 20, r->proxy.held, r->proxy.resets);
}

void run_print_text(FILE *out, const struct run_options *o, const struct run_report *r)
{
    const uint64_t *totals = r->stats.totals;
    double seconds = (double)r->measured_us / 1e6;
    if (r->event_count > 0)
        fprintf(out, "faults         start, duration, name, longest gap between writes, effect on "
                     "the leader, details\n");
    uint32_t omitted =
        o->hand_overs && r->event_count > STRIKES_LISTED ? r->event_count - STRIKES_LISTED : 0;
    if (omitted > 0)
        fprintf(out, "  (the last %d of %" PRIu32 "; --json and --report list all)\n",
                STRIKES_LISTED, r->event_count);
    for (uint32_t i = omitted; i < r->event_count; i++)
        print_event(out, &r->events[i]);
    print_gray_events(out, r);
    if (seconds > 0)
        fprintf(out,
                "operations     %" PRIu64 " succeeded, %" PRIu64
                " had a condition that did not hold, %" PRIu64 " failed, %" PRIu64
                " had an unknown outcome; %.0f answers/s\n",
                totals[STATS_OK], totals[STATS_UNMET], totals[STATS_FAILED], totals[STATS_UNKNOWN],
                (double)(totals[STATS_OK] + totals[STATS_UNMET]) / seconds);
    if (seconds > 0)
        print_availability(out, r);
    print_found(out, o, r);
    fprintf(out, "result         %s%s%s\n", run_verdict_text(r->verdict), r->why[0] ? ": " : "",
            r->why);
    if (r->dir[0])
        fprintf(out, "kept in        %s\n", r->dir);
    if (r->not_consistent)
        fprintf(out,
                "To see the records that prove it, run raftkv-check history %s/history.jsonl\n",
                r->dir);
    if (r->verdict == RUN_VIOLATED)
        fprintf(out, "To repeat this schedule of faults, use --seed %" PRIu64 "\n", o->seed);
}

/* ---- JSON ---- */

/* Error texts may contain any bytes. A text that is not UTF-8 is replaced by "?". */
static const char *shown(const char *text)
{
    return utf8_valid(text, strlen(text)) ? text : "?";
}

static void put_latency(struct json_writer *w, const char *name, const struct run_latency *l)
{
    json_fields(w, name,
                JSON_OBJECT_OF(
                    "answered", l->answered, "unanswered", l->unanswered, "median_ms",
                    JSON_OR_NULL(l->answered, json_fixed((double)l->median_us / 1000, 3)), "p99_ms",
                    JSON_OR_NULL(l->answered, json_fixed((double)l->p99_us / 1000, 3))));
}

static void put_gray(struct json_writer *w, const struct run_event *e)
{
    put_latency(w, "writes_before", &e->before);
    put_latency(w, "writes_at_end", &e->at_end);
    if (e->named.cause)
        json_fields(w, "culprit",
                    JSON_OBJECT_OF("named", true, "after_ms", e->named.after_us / 1000, "cause",
                                   e->named.cause));
    else
        json_fields(w, "culprit", JSON_OR_NULL(e->has_culprit, JSON_OBJECT_OF("named", false)));
}

static void put_events(struct json_writer *w, const struct run_options *o,
                       const struct run_report *r)
{
    json_fields(w, "faults", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < r->event_count; i++) {
        const struct run_event *e = &r->events[i];
        json_begin(w, "name", shown(e->name));
        if (!o->hand_overs)
            put_latency(w, "writes", &e->during);
        if (e->gray)
            put_gray(w, e);
        json_fields(w, "text", shown(e->text), "from_ms", e->from_us / 1000, "to_ms",
                    e->to_us / 1000, "gap_ms", e->gap_us / 1000, "new_leader_ms",
                    JSON_OR_NULL(e->leader_us, e->leader_us / 1000));
        json_end(w);
    }
    json_end(w);
    json_fields(w, "seconds", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < r->stats.second_count; i++) {
        const uint32_t *c = r->stats.seconds[i].counts;
        json_write(w,
                   JSON_ARRAY_OF(c[STATS_OK], c[STATS_UNMET], c[STATS_FAILED], c[STATS_UNKNOWN]));
    }
    json_end(w);
}

static void put_hand_overs(struct json_writer *w, const struct run_options *o,
                           const struct run_hand_over_counts *c)
{
    json_fields(w, "hand_overs", JSON_OPEN_OBJECT, "wanted", o->hand_overs, "completed", c->done);
    for (enum strike_side side = 0; side < STRIKE_SIDES; side++)
        json_fields(w, strike_side_names[side],
                    JSON_OBJECT_OF("killed", c->killed[side], "paused", c->paused[side]));
    json_end(w);
}

static void put_repairs(struct json_writer *w, const struct fleet_repairs *r)
{
    static const char *const names[REMEDIES] = {[REMEDY_FETCHED] = "fetched",
                                                [REMEDY_COPIED] = "copied",
                                                [REMEDY_REPLACED] = "replaced",
                                                [REMEDY_SPARE] = "spare",
                                                [REMEDY_NONE] = "unneeded"};
    json_fields(w, "repairs", JSON_OPEN_OBJECT, "faults", r->faults, "healed", count_healed(r),
                "longest_ms", r->longest_us / 1000);
    for (enum fleet_remedy i = 0; i < REMEDIES; i++)
        json_fields(w, names[i], r->healed[i]);
    json_end(w);
}

void run_print_json(struct json_writer *w, const struct run_options *o, const struct run_report *r)
{
    const uint64_t *totals = r->stats.totals;
    json_begin(w, "seed", o->seed, "nodes", o->endpoints ? 0 : o->nodes, "workload",
               o->workload->name, "fault_sets", JSON_OPEN_ARRAY);
    for (unsigned i = 0; i < o->set_count; i++)
        json_write(w, o->sets[i].name);
    json_end(w);
    json_fields(w, "clients", o->clients, "keys", o->keys, "rate", o->rate, "seconds_measured",
                json_fixed((double)r->measured_us / 1e6, 1));
    json_fields(w, "operations",
                totals[STATS_OK] + totals[STATS_UNMET] + totals[STATS_FAILED] +
                    totals[STATS_UNKNOWN],
                "done", totals[STATS_OK], "unmet", totals[STATS_UNMET], "failed",
                totals[STATS_FAILED], "unknown", totals[STATS_UNKNOWN]);
    json_fields(w, "availability", json_fixed(stats_availability(&r->stats, r->measured_us), 2),
                "longest_gap_ms", stats_longest_gap_us(&r->stats, 0, UINT64_MAX) / 1000,
                "recovery_ms", r->recovery_us / 1000);
    if (r->upgraded_us > 0)
        json_fields(w, "upgraded_ms", r->upgraded_us / 1000, "upgraded_nodes", r->upgraded_nodes);
    if (r->repairs.faults > 0)
        put_repairs(w, &r->repairs);
    json_fields(w, "history", shown(r->history), "end_check", shown(r->workload), "replicas",
                shown(r->replicas), "backups", shown(r->backups));
    if (o->mirror)
        json_fields(w, "mirror", shown(r->mirror), "promotion", shown(r->promotion));
    if (o->shards)
        json_fields(w, "shards", o->shards, "moves", r->moves.done, "moves_cancelled",
                    r->moves.cancelled, "moves_failed", r->moves.failed, "pause_ms",
                    r->moves.pause_us / 1000);
    if (o->hand_overs)
        put_hand_overs(w, o, &r->hand_overs);
    if (o->mirror || o->shards) {
        json_fields(w, "crashed_at", JSON_OPEN_ARRAY);
        for (unsigned left = r->crashed_steps; left; left &= left - 1)
            json_write(w, (o->shards ? shard_step_names : mirror_step_names)[__builtin_ctz(left)]);
        json_end(w);
    }
    json_fields(w, "why", shown(r->why), "result", run_verdict_word(r->verdict));
    put_events(w, o, r);
    json_end_line(w);
}
