/*
 * The table of plain sentences, and its formatter; see sentences.h. Where the console has a
 * sentence for the same decision (lib/page/story.js), keep the wording of the two alike.
 *
 * The placeholders are:
 *
 *     {n}, {p}        the deciding node, and its peer
 *     {t}             the node's term
 *     {a} to {d}      the decision's arguments (lib/raft/trace_table.h)
 *     {ia}, {ma}      argument a as a node, and as a message type
 *     {ua}            argument a, in microseconds, as a duration
 *     {?a:yes|no}     the first text if a is nonzero, otherwise the second
 *     {?a=b:yes|no}   the first text if a equals b, which may also be t or a digit
 */
#include "lib/check/scenario/sentences.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/raft/trace_table.h"

static_assert(RAFT_PRE_CANDIDATE == 1, "VOTE_COUNTED compares with this number");

static const char *const sentences[TRACE_DECISIONS] = {
    [TRACE_STARTS] = "{n} starts as a follower. Its disk remembers term {t} and {?b:the log up to "
                     "entry {b}|no log}.",

    /* terms and messages */
    [TRACE_LATER_TERM] = "{n} learns of term {b} from {p}. It leaves term {t}: a later term always "
                         "overrules an earlier one.",
    [TRACE_STALE] =
        "{n} rejects {p}'s {ma}. That message is from term {b}, and {n} is already in term {t}.",
    [TRACE_ASKED_EARLIER] =
        "{n} ignores {p}'s {ma}. That reply answers a request from term {b}, which is out of date.",
    [TRACE_TWO_LEADERS] =
        "{n} rejects {p}'s claim to lead term {t}. The leader of that term is {ia}.",
    [TRACE_FOLLOWS] = "{n} follows {p}. It has heard from it as the leader of term {t}.",
    [TRACE_LEADER_SILENT] =
        "{n}'s election timer runs out. It has not heard from its leader {p} for {ua}. Timers have "
        "random lengths, so that one member times out first.",

    /* elections */
    [TRACE_PRE_VOTE_STARTS] = "{n} asks who would vote for it in term {a}. This pre-vote changes "
                              "no term, so a member that cannot win does not disturb the others.",
    [TRACE_CAMPAIGNS] = "{n} begins term {t}, votes for itself and asks for votes. {?c:Its leader "
                        "has asked it to take over|A majority would vote for it}.",
    [TRACE_VOTE_PROMISED] = "{n} refuses {p} its vote. It is the leader, or less than an election "
                            "timeout ago it heard from a leader or restarted.",
    [TRACE_VOTE_GIVEN] =
        "{n} refuses {p} its vote. {?a=t:It has only one vote in term {a}, and already supports "
        "{ib}|The request is for term {a}, and {n} is already in term {t}}.",
    [TRACE_VOTE_BEHIND] =
        "{n} refuses {p} its vote. {p}'s log is behind its own, and might lack a committed entry.",
    [TRACE_VOTE_OWED] = "{n} refuses {p} its vote. {p}'s log might lack entry {c}, which {n} "
                        "{?d:acknowledged before its disk was rolled back|knows to be committed}.",
    [TRACE_OWES] = "{n} learns from {p} that its disk was rolled back. It once acknowledged entry "
                   "{a}, but its log now ends at entry {b}.",
    [TRACE_REPAID] = "{n} has recovered from the rollback of its disk. It had lost entries up to "
                     "{a}, and now has its log on disk up to entry {b}.",
    [TRACE_COUNTED_ON] = "{n} may now campaign, although it is a learner. {p} counts on its vote, "
                         "but has a log that is behind {n}'s.",
    [TRACE_LOG_NEEDED] = "{n} may now campaign, although its state has diverged. {p} lacks entries "
                         "that {n} can pass on as leader.",
    [TRACE_VOTE_GRANTED] = "{n} votes for {p}. It had not voted for another member in term {t}, "
                           "and {p}'s log is not behind its own.",
    [TRACE_PRE_VOTE_GRANTED] = "{n} would vote for {p}. It has not heard from a leader either, and "
                               "{p}'s log is not behind its own.",
    [TRACE_VOTE_COUNTED] = "{n} counts a {?a:yes|no} from {p} in its {?c=1:pre-vote|election}.{?b: "
                           "{?a:That makes a majority|It cannot get a majority, and gives up}.|}",
    [TRACE_LEADS] = "{n} is the leader of term {t}. A majority has voted for it. It adds entry "
                    "{a}, a no-op that changes no key, and sends it to the others.",
    [TRACE_READY] = "{n} serves clients. A majority has its entry {b}, so that entry and all "
                    "earlier ones are committed.",
    [TRACE_LEADS_NO_MORE] = "{n} no longer leads term {t}.",
    [TRACE_NO_QUORUM] = "{n} steps down. No majority has answered it for {ua}: it cannot commit "
                        "anything, and there may be a new leader.",
    [TRACE_STALLED] =
        "{n}'s disk {?a:has stalled. A member that cannot write must not lead|works again}.",
    [TRACE_FENCED] = "{?a:{n} is quarantined. Its state has diverged from that of the "
                     "majority|{n}'s quarantine ends. Its state is correct again}.",

    /* replication */
    [TRACE_APPEND_TAKEN] = "{n} accepts {?b:{b} {?b=1:entry|entries}|an empty append} from {p}. "
                           "Its log matches {p}'s up to entry {c}, and its commit index is {d}.",
    [TRACE_APPEND_GAP] = "{n} refuses an append from {p}. The append continues after entry {a}, "
                         "but {n}'s log {?b:ends at entry {b}|is empty}.",
    [TRACE_APPEND_MISMATCH] = "{n} refuses an append from {p}. The append continues after entry "
                              "{a} of term {c}, but {n}'s entry {a} is of term {b}.",
    [TRACE_APPEND_CONTRADICTS] = "{n} refuses an append from {p}. The append contradicts entry "
                                 "{a}, which is committed or was already verified in this term.",
    [TRACE_TRUNCATES] = "{n} throws away its {?a=b:entry {a}|entries {a} to {b}}. Its entry {a} is "
                        "of term {c}, but {p} has one of term {d} there. These entries "
                        "were never committed, so no client was told that they succeeded.",
    [TRACE_RUNS_FULL] = "{n} does not accept {p}'s {?a=b:entry {a}|entries {a} to {b}} yet. Its "
                        "log already holds as many different terms as it can.",
    [TRACE_REPLIES_FULL] = "{n} answers {p} without waiting for its disk, because too many replies "
                           "are waiting. Only entries up to {b} are on disk.",
    [TRACE_PIPELINE] = "{n} knows that {p}'s log matches its own up to entry {a}. It now sends "
                       "further entries without waiting for each reply.",
    [TRACE_PROBE] = "{n} goes back to entry {d} for {p}. A follower accepts entries only if its "
                    "log matches the leader's up to the entry before them.",
    [TRACE_REFUSAL_STALE] =
        "{n} ignores {p}'s refusal of the append after entry {a}. The refusal is out of date.",
    [TRACE_LOST] = "{n} notices that {p}'s disk was rolled back. {p} refuses the append after "
                   "entry {a}, although it had acknowledged entry {b}.",
    [TRACE_ACK_LOST] = "{n} ignores {p}'s acknowledgement of entry {a}. It dates from before {p}'s "
                       "disk was rolled back.",
    [TRACE_ACK_BEYOND] =
        "{n} ignores {p}'s acknowledgement of entry {a}. Its own log ends at entry {b}.",
    [TRACE_APPEND_LOST] = "{n} sends {p} the entries after {a} again. {p} answers heartbeats but "
                          "not appends, so the appends were probably lost.",
    [TRACE_UNREACHABLE] = "{n} cannot reach {p}. It will send the entries after {a} again.",
    [TRACE_RELAY_TAKEN] =
        "{n} takes {?a=b:entry {a}|entries {a} to {b}} from {p}, which is not a leader. {n} "
        "knows no leader, and cannot be elected while its log is behind {p}'s.",
    [TRACE_RELAY_COMPACTED] =
        "{n} cannot relay its log to {p}. {p} needs the entries after {a}, "
        "but those up to {c} have been compacted, and only a leader sends snapshots.",

    /* snapshots */
    [TRACE_COMPACTED] = "{n} compacts its log. A snapshot replaces the entries up to {a}.",
    [TRACE_INSTALLED] = "{n} has installed a snapshot. It replaces the log up to entry {a}. "
                        "{?c:The log matched the snapshot, so any later entries are kept|The log "
                        "did not contain the snapshot's last entry, so all of it is discarded}.",
    [TRACE_SNAPSHOT_NEEDED] = "{n} offers {p} a snapshot, a copy of all keys. {p} needs entry {a}, "
                              "which has been compacted away to save disk space.",
    [TRACE_SNAPSHOT_SENT] = "{n} learns that {?a:{p} has installed its snapshot, up to entry "
                            "{b}|sending its snapshot to {p} has failed}.",

    /* membership */
    [TRACE_CONFIGURATION] =
        "{n} now counts {b} {?b=1:voter|voters} among {d} {?d=1:member|members}. Entry {a} changed "
        "the configuration.{?c: Until the change ends, decisions also need a majority of the {c} "
        "old {?c=1:voter|voters}.|}",
    [TRACE_ROLLBACK] = "{n} returns to the configuration of entry {b}. Entry {a}, which had "
                       "changed it, was thrown away.",
    [TRACE_PROMOTES] =
        "{n} makes {p} a voter{?a: in place of {ia}|}. It has caught up with the log.",
    [TRACE_LEAVING_GIVEN_UP] =
        "{n} stops contacting {p}. Entry {a} removed {p}, which has not confirmed that in time.",
    [TRACE_LEFT] = "{n} stops contacting {p}. {p} now knows that entry {a} removed it.",
    [TRACE_RETIRES] = "{n} gives up its leadership. The configuration of entry {a} is committed, "
                      "and {n} is not a {?c:voter|member} in it.",
    [TRACE_REMOVED] = "{n} learns {?b:from a peer |}that it was removed. The configuration of "
                      "entry {a} is committed without it, so it will not campaign.",

    /* reads */
    [TRACE_READS_DROPPED] = "{n} gives up {a} pending {?a=1:read|reads}. The leader that was to "
                            "confirm {?a=1:it|them} is gone or has stepped down.",

    /* leadership transfer */
    [TRACE_TRANSFER] =
        "{n} transfers leadership to {p}. It adds no entries, so that {p} can catch up.",
    [TRACE_TIMEOUT_NOW] = "{n} tells {p} to begin an election at once. The new leader then need "
                          "not wait for its election timer.",
    [TRACE_TOLD_TO_CAMPAIGN] =
        "{n} is told by {p} to begin an election{?a:|, but is not able to campaign}.",
    [TRACE_TRANSFER_DONE] = "{n}'s leadership transfer to {p} is over. Another member now leads.",
    [TRACE_TRANSFER_FAILED] = "{n} abandons the leadership transfer. {p} has not taken over.",
};

struct sentence {
    const struct raft_trace *trace;
    raft_id self;
    const char *(*name)(void *, raft_id);
    void *name_argument;
    char *out;
    size_t space; /* bytes left at `out`, including the NUL */
};

static void put(struct sentence *s, const char *text, size_t len)
{
    len = len < s->space ? len : s->space - 1;
    memcpy(s->out, text, len);
    s->out += len;
    s->space -= len;
    *s->out = '\0';
}

static uint64_t value_of(const struct sentence *s, char letter)
{
    switch (letter) {
    case 'a': return s->trace->a;
    case 'b': return s->trace->b;
    case 'c': return s->trace->c;
    case 'd': return s->trace->d;
    case 't': return s->trace->term;
    default: return (uint64_t)(letter - '0');
    }
}

/* Formats a placeholder other than a choice. `at` points just after its opening brace. */
static void put_field(struct sentence *s, const char *at)
{
    char number[32];
    const char *text = number;
    switch (at[0]) {
    case 'n': text = s->name(s->name_argument, s->self); break;
    case 'p': text = s->name(s->name_argument, s->trace->peer); break;
    case 'i': text = s->name(s->name_argument, value_of(s, at[1])); break;
    case 'm': text = raft_message_name((enum raft_message_type)value_of(s, at[1])); break;
    case 'u': snprintf(number, sizeof(number), "%" PRIu64 " ms", value_of(s, at[1]) / 1000); break;
    default: snprintf(number, sizeof(number), "%" PRIu64, value_of(s, at[0])); break;
    }
    put(s, text, strlen(text));
}

/* Returns the position after the first `end` that is not inside nested braces. */
static const char *skip_past(const char *at, char end)
{
    for (int depth = 0; depth > 0 || *at != end; at++)
        depth += (*at == '{') - (*at == '}');
    return at + 1;
}

/* Returns the start of the text that a choice selects. `at` points at its condition. */
static const char *choose(const struct sentence *s, const char *at)
{
    bool holds = at[1] == '=' ? value_of(s, at[0]) == value_of(s, at[2]) : value_of(s, at[0]) != 0;
    return skip_past(at, holds ? ':' : '|');
}

void scenario_sentence(const struct raft_trace *t, raft_id self, char *out, size_t out_bytes,
                       const char *(*name)(void *, raft_id), void *name_argument)
{
    struct sentence s = {t, self, name, name_argument, out, out_bytes};
    const char *at = t->decision < TRACE_DECISIONS ? sentences[t->decision] : nullptr;
    out[0] = '\0';
    while (at && *at != '\0') {
        if (at[0] == '{' && at[1] == '?') {
            at = choose(&s, at + 2);
        } else if (*at == '{') {
            put_field(&s, at + 1);
            at = skip_past(at + 1, '}');
        } else if (*at == '|') { /* the first text of a choice ends: skip the second */
            at = skip_past(at, '}');
        } else if (*at == '}') { /* the second text ends */
            at++;
        } else {
            put(&s, at++, 1);
        }
    }
}
