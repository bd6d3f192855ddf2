/* What happens to a write next: the rules hold for every combination of facts. */
#include "lib/policy/write_choice.h"
#include "tests/unit/tap.h"

enum { FLAGS = 13, ACTIONS = WRITE_REFUSE + 1, BUFFER = 1600 };

static const char *const rules[] = {
    "only a leader that can take a write proposes it",
    "only a follower forwards, and never a write that was forwarded",
    "a write goes on exactly if nothing is named as its obstacle",
    "an overdue write never waits",
    "a write with time left is refused only if waiting cannot help",
    "a write waits through a hand-over, a paused disk, a full buffer and an election",
    "a node that is cut off, or that cannot serve, holds no write",
    "a former leader returns forwarded writes at once",
    "a sealed cluster proposes nothing",
    "the load of others never holds or refuses a renewal",
    "a client that asks for a redirect gets it at once",
    "a write that needs a turn passes no limit, and overtakes nobody until it is overdue",
    "only a small write that is due enters a full window",
    "a write that meets no limit goes on",
    "a write that has been measured does not queue again for the same limits",
    "a write that would time out in the window is not sent",
    "the obstacle that is named exists",
};
enum { RULES = sizeof(rules) / sizeof(rules[0]) };

static unsigned broken[RULES], taken[ACTIONS], named[WRITE_OBSTACLES];

static bool implies(bool condition, bool consequence)
{
    return !condition || consequence;
}

static void check(const struct write_facts *f)
{
    const struct write_choice c = write_choose(f);
    const bool proposes = c.action == WRITE_PROPOSE, forwards = c.action == WRITE_FORWARD;
    const bool waits = c.action == WRITE_WAIT, refuses = c.action == WRITE_REFUSE;
    const bool leads = f->outlook == OUTLOOK_LEADS, goes = proposes || forwards;
    const bool follows = f->outlook == OUTLOOK_FOLLOWS && !f->forwarded;
    const bool hopeless = f->outlook == OUTLOOK_CUT_OFF || f->outlook == OUTLOOK_REFUSES;
    const bool deposed =
        f->forwarded && (f->outlook == OUTLOOK_FOLLOWS || f->outlook == OUTLOOK_NO_LEADER);
    const bool renews = f->class == WRITE_RENEWAL;
    const bool misses = f->misses_turn && f->class == WRITE_PLAIN;
    const bool queues = leads
                            ? !renews && !f->admitted
                            : !f->redirects && (f->class == WRITE_SMALL || f->class == WRITE_PLAIN);
    const bool limited = leads && (f->lacks_buffer || f->class_busy);
    const bool spread = f->behind || (leads && f->paced);
    const bool exists[WRITE_OBSTACLES] = {
        [OBSTACLE_NONE] = true,
        [OBSTACLE_OUTLOOK] = !leads && !follows,
        [OBSTACLE_SEAL] = leads && f->sealed,
        [OBSTACLE_SIZE] = leads && f->too_slow,
        [OBSTACLE_BUFFER] = leads && f->lacks_buffer,
        [OBSTACLE_LOG] = f->window_full || spread || misses,
        [OBSTACLE_CLASS] = leads && f->class_busy,
    };
    const bool holds[] = {
        implies(proposes, leads),
        implies(forwards, follows),
        goes == (c.obstacle == OBSTACLE_NONE),
        implies(f->overdue, !waits),
        implies(refuses && !f->overdue, hopeless || deposed || (leads && f->too_slow) || misses),
        implies(!leads && !follows && !hopeless && !deposed && !f->overdue, waits),
        implies(hopeless, refuses),
        implies(deposed, refuses),
        implies(f->sealed, !proposes),
        implies(renews && ((leads && !f->sealed) || follows), goes),
        implies(follows && f->redirects, forwards),
        implies(queues && goes, !limited && (!spread || f->overdue)),
        implies(queues && goes && f->window_full, leads && f->class == WRITE_SMALL && f->small_due),
        implies(((leads && !f->sealed && !f->too_slow) || follows) && !limited && !misses &&
                    (!spread || f->overdue) &&
                    (!f->window_full || (leads && f->class == WRITE_SMALL && f->small_due)),
                goes),
        implies(leads && f->admitted && !f->sealed && !f->too_slow, proposes),
        implies((queues && misses) || (leads && !renews && f->too_slow), !goes),
        exists[c.obstacle],
    };
    static_assert(sizeof(holds) / sizeof(holds[0]) == RULES, "each rule has a name");
    for (unsigned i = 0; i < RULES; i++)
        broken[i] += !holds[i];
    taken[c.action]++;
    named[c.obstacle]++;
}

static void check_all(enum write_class class, enum write_outlook outlook)
{
    for (unsigned bits = 0; bits < 1U << FLAGS; bits++) {
        struct write_facts f = {.class = class, .outlook = outlook};
        bool *const flags[FLAGS] = {&f.forwarded,   &f.redirects,   &f.overdue,     &f.admitted,
                                    &f.behind,      &f.window_full, &f.misses_turn, &f.sealed,
                                    &f.too_slow,    &f.paced,       &f.small_due,   &f.class_busy,
                                    &f.lacks_buffer};
        for (unsigned i = 0; i < FLAGS; i++)
            *flags[i] = bits >> i & 1;
        check(&f);
    }
}

/* Returns how full the buffer is once it takes no more such writes. */
static uint64_t filled_by(enum write_class class, uint64_t weight, bool has_peers)
{
    struct write_buffer_use buffer = {.max = BUFFER};
    while (buffer.used <= BUFFER && write_fits_buffer(class, weight, has_peers, buffer))
        buffer.used += weight;
    return buffer.used;
}

static void check_buffer(void)
{
    const struct write_buffer_use three_quarters = {BUFFER / 4 * 3, BUFFER};
    const uint64_t by_plain = filled_by(WRITE_PLAIN, 10, false);
    ok(by_plain == BUFFER / 8 * 7 && filled_by(WRITE_LARGE, 10, false) == by_plain,
       "a bulk load leaves an eighth of the buffer");
    ok(write_fits_buffer(WRITE_SCAN, BUFFER / 16, false,
                         (struct write_buffer_use){by_plain, BUFFER}),
       "a lease can still be revoked then");
    ok(filled_by(WRITE_SCAN, 10, true) < by_plain, "many scans leave room for plain writes");
    ok(filled_by(WRITE_SCAN, 10, false) < BUFFER, "single scans leave room for small writes");
    ok(filled_by(WRITE_SMALL, 10, false) > BUFFER && filled_by(WRITE_RENEWAL, 10, false) > BUFFER,
       "only the replica's own limit stops small writes and renewals");
    bool all_fit = true;
    for (enum write_class class = 0; class < WRITE_CLASSES; class++)
        all_fit &= write_fits_buffer(class, UINT32_MAX, false, three_quarters);
    ok(all_fit, "a write of any weight fits while a quarter is free");
}

int main(void)
{
    unsigned unused = 0;
    for (enum write_class class = 0; class < WRITE_CLASSES; class++)
        for (enum write_outlook outlook = 0; outlook < WRITE_OUTLOOKS; outlook++)
            check_all(class, outlook);
    for (unsigned i = 0; i < RULES; i++)
        ok(broken[i] == 0, "%s", rules[i]);
    for (unsigned i = 0; i < ACTIONS; i++)
        unused += taken[i] == 0;
    for (unsigned i = 0; i < WRITE_OBSTACLES; i++)
        unused += named[i] == 0;
    ok(unused == 0, "each action and each obstacle occurs");
    check_buffer();
    return done();
}
