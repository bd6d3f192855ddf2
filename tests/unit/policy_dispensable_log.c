/* When a member may give up its damaged log. */
#include <stdio.h>
#include <string.h>

#include "lib/policy/dispensable_log.h"
#include "tests/unit/tap.h"

enum { COMMIT = 10 };

/* Each letter is a member, of which the first has the damaged log:
 *
 *     V  a voter that answers and has the committed entries     A  one that is ahead of those
 *     b  one that is behind them                                l  a learner that has them
 *     s  a silent voter that has them                           a  a silent voter that is ahead
 */
static const struct {
    const char *members, *phase;
    bool dispensable;
    const char *situation;
} cases[] = {
    {"sVV", nullptr, true, "both other voters have all entries"},
    {"sVb", nullptr, false, "one of two is behind"},
    {"sVs", nullptr, false, "one of two is silent"},
    {"sVbl", nullptr, false, "a learner does not count"},
    {"sV", nullptr, false, "one of two voters is no majority"},
    {"sVVb", nullptr, false, "nor are two of four"},
    {"sVVbb", nullptr, false, "nor two of five"},
    {"sVVVb", nullptr, true, "three of five are"},
    {"aAV", nullptr, false, "the leader has counted a later entry for the member"},
    {"aAA", nullptr, true, "the others have that entry too"},
    {"VVV", nullptr, false, "the member still answers"},
    {"sVV", "joint", false, "the configuration is joint"},
    {"sVVl", "catching_up", true, "a learner catches up"},
};

static void describe(struct api_status *s, const char *members, const char *phase)
{
    *s = (struct api_status){.commit = COMMIT, .change.phase = phase};
    for (const char *c = members; *c; c++) {
        struct api_member *m = &s->members[s->member_count++];
        snprintf(m->name, sizeof(m->name), "n%d", (int)(c - members));
        snprintf(m->url, sizeof(m->url), "http://n%d", (int)(c - members));
        m->role = *c == 'l' ? "learner" : "voter";
        m->reachable = !strchr("sa", *c);
        m->match = COMMIT + (uint64_t)(strchr("aA", *c) != nullptr) - (uint64_t)(*c == 'b');
    }
}

int main(void)
{
    static struct api_status s;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        describe(&s, cases[i].members, cases[i].phase);
        ok(!dispensable_log_obstacle(&s, "n0", "http://n0") == cases[i].dispensable, "%s: %s",
           cases[i].dispensable ? "given up" : "kept", cases[i].situation);
    }
    describe(&s, "sVV", nullptr);
    ok(dispensable_log_obstacle(&s, "n0", "http://other"), "kept: the member has another URL");
    ok(dispensable_log_obstacle(&s, "other", "http://n0"), "kept: it has another name");
    s.commit = s.members[0].match = 0;
    ok(dispensable_log_obstacle(&s, "n0", "http://n0"), "kept: the leader has committed nothing");
    return done();
}
