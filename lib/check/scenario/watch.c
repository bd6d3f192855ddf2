/*
 * Scenario files: turns what happens during a command into lines of output.
 *
 * Most lines are decisions of the cores (lib/raft/trace_table.h), prefixed with the node's name.
 * The others report what is visible from outside: the commit index, the results of proposals and
 * reads, and refused requests. A viewer gets all of them as plain sentences instead
 * (sentences.h).
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/scenario/scenario_internal.h"
#include "lib/check/scenario/sentences.h"
#include "lib/raft/trace_table.h"

void scenario_put_both(struct scenario *s, const char *terse, const char *plain)
{
    if (s->muted || s->full)
        return;
    s->full =
        buf_append_str(&s->out, terse) != 0 || (s->said && buf_append_str(s->said, plain) != 0);
}

static void say_both(struct scenario *s, const char *terse, const char *plain)
{
    scenario_put_both(s, terse, plain);
    scenario_put_both(s, "\n", "\n");
}

[[gnu::format(printf, 2, 0)]] static void put(struct scenario *s, const char *fmt, va_list ap);
static void put(struct scenario *s, const char *fmt, va_list ap)
{
    char text[SCENARIO_LINE_BYTES];
    vsnprintf(text, sizeof(text), fmt, ap);
    scenario_put_both(s, text, text);
}

void scenario_put(struct scenario *s, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    put(s, fmt, ap);
    va_end(ap);
}

void scenario_say(struct scenario *s, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    put(s, fmt, ap);
    va_end(ap);
    scenario_put(s, "\n");
}

const char *scenario_name(const struct scenario *s, raft_id id)
{
    return id != 0 && id <= s->cluster->node_count ? s->cluster->names[id] : "nobody";
}

static const char *name_in_trace(void *argument, raft_id id)
{
    return scenario_name(argument, id);
}

/* ---- results of proposals and reads ---- */

static void note_value(struct scenario *s, uint64_t payload, const char *name)
{
    s->values = mem_realloc(s->values, (s->value_count + 1) * sizeof(s->values[0]));
    struct scenario_value *value = &s->values[s->value_count++];
    value->payload = payload;
    snprintf(value->name, sizeof(value->name), "%s", name);
}

/* The proposed entries will receive the next payload numbers, in order (cluster.c). */
static void tell_proposal(struct scenario *s, const struct cluster_node *n)
{
    const struct scenario_command *c = s->proposal;
    const struct raft_update *u = &n->update;
    uint64_t count = c->count > 0 ? c->count : c->number;
    scenario_put(s, "%s", scenario_name(s, n->id));
    scenario_put_both(s, ": proposes", " proposes");
    for (uint32_t i = 0; i < c->count; i++) {
        scenario_put(s, " %s", c->words[c->values + i]);
        note_value(s, s->cluster->last_payload + 1 + i, c->words[c->values + i]);
    }
    if (c->count == 0)
        scenario_put(s, " %" PRIu64 " entries", count);
    if (count == 1)
        scenario_put(s, " as entry %" PRIu64, u->proposed_first);
    else
        scenario_put(s, " as entries %" PRIu64 " to %" PRIu64, u->proposed_first,
                     u->proposed_first + count - 1);
    scenario_put(s, " of term %" PRIu64, u->proposed_term);
    say_both(s, "", ".");
}

static void tell_reads(struct scenario *s, const struct cluster_node *n)
{
    for (uint32_t i = 0; i < n->update.read_count; i++) {
        const struct raft_read_result *read = &n->update.reads[i];
        scenario_put(s, "%s", scenario_name(s, n->id));
        scenario_put_both(s, ": ", "'s ");
        if (read->status != 0) {
            scenario_put(s, "read %" PRIu64 " is dropped", read->id);
            say_both(s, ": nothing was served", " without being served.");
        } else {
            scenario_put(s, "read %" PRIu64 " is served from index %" PRIu64, read->id,
                         read->index);
            if (read->read_lease_until_us)
                scenario_put_both(s, ", by lease", ", using its read lease");
            say_both(s, "", ".");
        }
    }
}

static void tell_refusal(struct scenario *s, raft_id id, enum raft_event_type type, int status)
{
    const char *what = type == RAFT_PROPOSE    ? "the proposal"
                       : type == RAFT_READ     ? "the read"
                       : type == RAFT_CHANGE   ? "the change"
                       : type == RAFT_TRANSFER ? "the transfer"
                                               : nullptr;
    if (!what)
        return;
    scenario_put(s, "%s", scenario_name(s, id));
    scenario_put_both(s, ":", "");
    scenario_put(s, " refuses %s", what);
    scenario_put_both(s, ": ", " with the error \"");
    scenario_put(s, "%s", err_name(status));
    say_both(s, "", "\".");
}

/* ---- decisions ---- */

/* Reports the core's new decisions. Returns true if one of them implies the commit index. */
static bool tell_decisions(struct scenario *s, const struct cluster_node *n)
{
    struct raft_trace traces[RAFT_TRACE_MAX];
    uint32_t count = raft_trace_read(n->raft, s->traced[n->id], traces, RAFT_TRACE_MAX);
    bool stated = false;
    for (uint32_t i = 0; i < count; i++) {
        char terse[SCENARIO_LINE_BYTES / 2], plain[SCENARIO_LINE_BYTES / 2] = "";
        raft_trace_format(&traces[i], terse, sizeof(terse), name_in_trace, s);
        if (s->said)
            scenario_sentence(&traces[i], n->id, plain, sizeof(plain), name_in_trace, s);
        scenario_put_both(s, scenario_name(s, n->id), "");
        scenario_put_both(s, ": ", "");
        say_both(s, terse, plain);
        s->traced[n->id] = traces[i].number;
        stated = stated || traces[i].decision == TRACE_APPEND_TAKEN ||
                 traces[i].decision == TRACE_READY || traces[i].decision == TRACE_INSTALLED;
    }
    return stated;
}

static void tell_commit(struct scenario *s, raft_id id, raft_index commit)
{
    scenario_put(s, "%s", scenario_name(s, id));
    scenario_put_both(s, ": commit index is ", "'s commit index advances to ");
    scenario_put(s, "%" PRIu64, commit);
    say_both(s, "", ".");
}

static void stepped(void *argument, struct cluster *c, raft_id id, const struct raft_event *event,
                    int status)
{
    struct scenario *s = argument;
    const struct cluster_node *n = &c->nodes[id];
    s->cluster = c; /* the first steps happen before cluster_start returns */
    if (!event) {
        s->traced[id] = 0;
        s->commit[id] = raft_commit_index(n->raft);
        tell_decisions(s, n);
        return;
    }
    if (status != 0)
        tell_refusal(s, id, event->type, status);
    else if (event->type == RAFT_PROPOSE)
        tell_proposal(s, n);
    bool stated = tell_decisions(s, n);
    raft_index commit = raft_commit_index(n->raft);
    if (commit > s->commit[id] && !stated)
        tell_commit(s, id, commit);
    s->commit[id] = commit;
    tell_reads(s, n);
    if (event->type == RAFT_MESSAGE && s->carried)
        s->carried->said_to = s->said->len;
    for (uint32_t i = 0; i < n->update.message_count; i++)
        s->heartbeats += n->update.messages[i].type == RAFT_HEARTBEAT;
}

void scenario_breach(struct scenario *s, const char *text)
{
    scenario_say(s, "BREACH: %s", text);
    if (s->result->breach[0] == '\0')
        snprintf(s->result->breach, sizeof(s->result->breach), "%s:%u: BREACH: %s", s->file,
                 s->line, text);
}

static void breached(void *argument, const char *text, bool)
{
    scenario_breach(argument, text);
}

struct cluster_observer scenario_observer(struct scenario *s)
{
    return (struct cluster_observer){
        .breached = breached, .stepped = stepped, .carried = scenario_carried, .argument = s};
}
