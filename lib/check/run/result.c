/* The report of a run as text and as JSON; see run.h. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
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

static void put_steps(FILE *out, const struct run_options *o, unsigned steps, const char *quote,
                      const char *between)
{
    for (unsigned left = steps; left; left &= left - 1)
        fprintf(out, "%s%s%s%s", left == steps ? "" : between, quote,
                (o->shards ? shard_step_names : mirror_step_names)[__builtin_ctz(left)], quote);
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
        put_steps(out, o, r->crashed_steps, "", " ");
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

static void put_text(FILE *out, const char *name, const char *text)
{
    struct buf b;
    buf_init(&b, 1 << 16);
    /* Error texts may contain any bytes. A text that is not UTF-8 is replaced by "?". */
    if (json_quote(slice_str(text), &b) != 0) {
        buf_clear(&b);
        ASSERT(buf_append_str(&b, "\"?\"") == 0);
    }
    fprintf(out, "\"%s\":%s", name, (const char *)b.data);
    buf_release(&b);
}

static void put_latency(FILE *out, const char *name, const struct run_latency *l)
{
    fprintf(out, "\"%s\":{\"answered\":%" PRIu64 ",\"unanswered\":%" PRIu64, name, l->answered,
            l->unanswered);
    if (l->answered > 0)
        fprintf(out, ",\"median_ms\":%.3f,\"p99_ms\":%.3f},", (double)l->median_us / 1000,
                (double)l->p99_us / 1000);
    else
        fputs(",\"median_ms\":null,\"p99_ms\":null},", out);
}

static void put_gray(FILE *out, const struct run_event *e)
{
    put_latency(out, "writes_before", &e->before);
    put_latency(out, "writes_at_end", &e->at_end);
    if (e->named.cause)
        fprintf(out, "\"culprit\":{\"named\":true,\"after_ms\":%" PRIu64 ",\"cause\":\"%s\"},",
                e->named.after_us / 1000, e->named.cause);
    else
        fprintf(out, "\"culprit\":%s,", e->has_culprit ? "{\"named\":false}" : "null");
}

static void put_events(FILE *out, const struct run_options *o, const struct run_report *r)
{
    fprintf(out, "\"faults\":[");
    for (uint32_t i = 0; i < r->event_count; i++) {
        const struct run_event *e = &r->events[i];
        fprintf(out, "%s{", i ? "," : "");
        put_text(out, "name", e->name);
        fputc(',', out);
        if (!o->hand_overs)
            put_latency(out, "writes", &e->during);
        if (e->gray)
            put_gray(out, e);
        put_text(out, "text", e->text);
        fprintf(out,
                ",\"from_ms\":%" PRIu64 ",\"to_ms\":%" PRIu64 ",\"gap_ms\":%" PRIu64
                ",\"new_leader_ms\":",
                e->from_us / 1000, e->to_us / 1000, e->gap_us / 1000);
        if (e->leader_us > 0)
            fprintf(out, "%" PRIu64 "}", e->leader_us / 1000);
        else
            fprintf(out, "null}");
    }
    fprintf(out, "],\"seconds\":[");
    for (size_t i = 0; i < r->stats.second_count; i++) {
        const uint32_t *c = r->stats.seconds[i].counts;
        fprintf(out, "%s[%" PRIu32 ",%" PRIu32 ",%" PRIu32 ",%" PRIu32 "]", i ? "," : "",
                c[STATS_OK], c[STATS_UNMET], c[STATS_FAILED], c[STATS_UNKNOWN]);
    }
    fputc(']', out);
}

static void put_hand_overs(FILE *out, const struct run_options *o,
                           const struct run_hand_over_counts *c)
{
    fprintf(out, "\"hand_overs\":{\"wanted\":%" PRIu32 ",\"completed\":%" PRIu64, o->hand_overs,
            c->done);
    for (enum strike_side side = 0; side < STRIKE_SIDES; side++)
        fprintf(out, ",\"%s\":{\"killed\":%" PRIu64 ",\"paused\":%" PRIu64 "}",
                strike_side_names[side], c->killed[side], c->paused[side]);
    fputs("},", out);
}

static void put_repairs(FILE *out, const struct fleet_repairs *r)
{
    static const char *const names[REMEDIES] = {[REMEDY_FETCHED] = "fetched",
                                                [REMEDY_COPIED] = "copied",
                                                [REMEDY_REPLACED] = "replaced",
                                                [REMEDY_SPARE] = "spare",
                                                [REMEDY_NONE] = "unneeded"};
    fprintf(out,
            "\"repairs\":{\"faults\":%" PRIu32 ",\"healed\":%" PRIu32 ",\"longest_ms\":%" PRIu64,
            r->faults, count_healed(r), r->longest_us / 1000);
    for (enum fleet_remedy i = 0; i < REMEDIES; i++)
        fprintf(out, ",\"%s\":%" PRIu32, names[i], r->healed[i]);
    fputs("},", out);
}

void run_print_json(FILE *out, const struct run_options *o, const struct run_report *r)
{
    const uint64_t *totals = r->stats.totals;
    fprintf(out, "{\"seed\":%" PRIu64 ",\"nodes\":%" PRIu32 ",", o->seed,
            o->endpoints ? 0 : o->nodes);
    put_text(out, "workload", o->workload->name);
    fprintf(out, ",\"fault_sets\":[");
    for (unsigned i = 0; i < o->set_count; i++)
        fprintf(out, "%s\"%s\"", i ? "," : "", o->sets[i].name);
    fprintf(out,
            "],\"clients\":%" PRIu32 ",\"keys\":%" PRIu32 ",\"rate\":%" PRIu32
            ",\"seconds_measured\":%.1f,\"operations\":%" PRIu64 ",\"done\":%" PRIu64
            ",\"unmet\":%" PRIu64 ",\"failed\":%" PRIu64 ",\"unknown\":%" PRIu64
            ",\"availability\":%.2f,\"longest_gap_ms\":%" PRIu64 ",\"recovery_ms\":%" PRIu64 ",",
            o->clients, o->keys, o->rate, (double)r->measured_us / 1e6,
            totals[STATS_OK] + totals[STATS_UNMET] + totals[STATS_FAILED] + totals[STATS_UNKNOWN],
            totals[STATS_OK], totals[STATS_UNMET], totals[STATS_FAILED], totals[STATS_UNKNOWN],
            stats_availability(&r->stats, r->measured_us),
            stats_longest_gap_us(&r->stats, 0, UINT64_MAX) / 1000, r->recovery_us / 1000);
    if (r->upgraded_us > 0)
        fprintf(out, "\"upgraded_ms\":%" PRIu64 ",\"upgraded_nodes\":%" PRIu32 ",",
                r->upgraded_us / 1000, r->upgraded_nodes);
    if (r->repairs.faults > 0)
        put_repairs(out, &r->repairs);
    put_text(out, "history", r->history);
    fputc(',', out);
    put_text(out, "end_check", r->workload);
    fputc(',', out);
    put_text(out, "replicas", r->replicas);
    fputc(',', out);
    put_text(out, "backups", r->backups);
    fputc(',', out);
    if (o->mirror) {
        put_text(out, "mirror", r->mirror);
        fputc(',', out);
        put_text(out, "promotion", r->promotion);
        fputc(',', out);
    }
    if (o->shards)
        fprintf(out,
                "\"shards\":%" PRIu32 ",\"moves\":%" PRIu64 ",\"moves_cancelled\":%" PRIu64
                ",\"moves_failed\":%" PRIu64 ",\"pause_ms\":%" PRIu64 ",",
                o->shards, r->moves.done, r->moves.cancelled, r->moves.failed,
                r->moves.pause_us / 1000);
    if (o->hand_overs)
        put_hand_overs(out, o, &r->hand_overs);
    if (o->mirror || o->shards) {
        fputs("\"crashed_at\":[", out);
        put_steps(out, o, r->crashed_steps, "\"", ",");
        fputs("],", out);
    }
    put_text(out, "why", r->why);
    fprintf(out, ",\"result\":\"%s\",", run_verdict_word(r->verdict));
    put_events(out, o, r);
    fprintf(out, "}\n");
}
