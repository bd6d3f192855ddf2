/* The table of archives: reports, copies, and the judgement of ages. */
#include "lib/policy/archive_table.h"
#include "tests/unit/tap.h"

#define NOW    UINT64_C(0x10000000000)
#define MINUTE UINT64_C(60000)
#define YEAR   (MINUTE * 60 * 24 * 365)

static void report(struct archive_table *t, uint64_t id, raft_index archived, raft_term term,
                   uint64_t now_ms)
{
    const struct log_query q = {
        .archive = id, .archived = archived, .archived_ms = archived > 0 ? now_ms : 0};
    archive_table_report(t, &q, 100, term, now_ms);
}

static bool tell(struct archive_table *to, const struct archive_table *from, raft_term leader_term)
{
    char text[ARCHIVE_TABLE_BYTES];
    archive_table_encode(from, text);
    return archive_table_merge(to, text, leader_term);
}

static void reports(void)
{
    struct archive_table t = {};
    char text[ARCHIVE_TABLE_BYTES];
    report(&t, 0xa1, 16, 2, NOW);
    archive_table_encode(&t, text);
    is_str(text, "a1:2:1:10:10000000000:10000000000:10000000000:0:,", "the stored text");
    t.has_news = false;
    report(&t, 0xa1, 0, 2, NOW + 1);
    ok(t.list[0].position == 100 && t.list[0].archived_ms == NOW,
       "a new line begins at the page, and the archive keeps its age");
    ok(!t.has_news, "progress need not be stored at once");
    for (uint64_t id = 1; id <= ARCHIVES_MAX; id++)
        report(&t, id, 500, 2, NOW + 1 + id);
    ok(t.count == ARCHIVES_MAX && t.list[0].id == ARCHIVES_MAX,
       "the longest silent archive is displaced");
    is_u64(t.list[0].position, 100, "a position never lies after the page's beginning");
    archive_table_withdraw(&t, 5, 2);
    report(&t, 0xb1, 500, 2, NOW + MINUTE);
    is_u64(archive_table_active(&t).count, ARCHIVES_MAX, "a withdrawn archive is displaced first");
}

static void copies(void)
{
    struct archive_table former = {}, next = {}, other = {};
    report(&former, 1, 10, 2, NOW);
    tell(&next, &former, 2);
    report(&former, 1, 20, 2, NOW);
    report(&former, 1, 30, 2, NOW);
    tell(&former, &next, 3);
    is_u64(former.list[0].position, 30, "a new leader's older copy is ignored");
    report(&next, 1, 40, 3, NOW - MINUTE);
    tell(&former, &next, 3);
    is_u64(former.list[0].position, 40,
           "a report to that leader counts, although its clock is behind");
    report(&next, 1, 45, 3, NOW);
    tell(&former, &next, 3);
    next = (struct archive_table){};
    report(&next, 1, 50, 3, NOW + YEAR);
    tell(&former, &next, 3);
    is_u64(former.list[0].position, 50, "a leader that has forgotten the archive is believed");
    archive_table_merge(&other, "1:x,2:1:1:7:0:0:0:9:later:,0:1:1:1:0:0:0:0:,3:1:1", 0);
    ok(other.count == 1 && other.list[0].position == 7,
       "further fields and malformed records are skipped");
}

static void withdraw(struct archive_table *t, uint64_t id)
{
    const struct log_query q = {.archive = id, .trouble = ARCHIVE_WITHDRAWN};
    archive_table_report(t, &q, 100, 2, NOW);
}

static void withdrawals(void)
{
    struct archive_table leader = {}, follower = {};
    report(&leader, 1, 10, 2, NOW);
    tell(&follower, &leader, 2);
    withdraw(&leader, 1);
    tell(&leader, &follower, 0);
    is_u64(archive_table_active(&leader).count, 0, "an older copy does not undo a withdrawal");
    follower.has_news = false;
    tell(&follower, &leader, 2);
    ok(archive_table_active(&follower).count == 0 && follower.has_news,
       "another member takes it over, and stores it at once");
    for (uint64_t id = 1; id <= ARCHIVES_MAX; id++)
        report(&leader, id, 0, 2, NOW + 60 * MINUTE);
    is_u64(archive_age_ms(leader.list, NOW + 61 * MINUTE), MINUTE,
           "an archive that returns is judged like a new one");
    withdraw(&leader, 99);
    is_u64(archive_table_active(&leader).count, ARCHIVES_MAX, "a withdrawal displaces no archive");
    ok(!archive_table_withdraw(&leader, 99, 2), "an unknown archive cannot be withdrawn");
    for (int i = 0; i < 2; i++)
        ok(archive_table_withdraw(&leader, 1, 2), "a known one can, also a second time");
    follower = (struct archive_table){};
    withdraw(&follower, 98);
    report(&leader, 1, 10, 2, NOW);
    ok(!tell(&leader, &follower, 0), "the copy of a withdrawal displaces no archive either");
}

static struct archive_expectation at(uint64_t minutes, uint64_t expected, uint64_t serving)
{
    return (struct archive_expectation){NOW + minutes * MINUTE, expected * MINUTE,
                                        serving * MINUTE};
}

/* Checks the clock at so many minutes after NOW, when it is wrong by `error_ms`. */
static void check_clock(struct archive_table *t, uint64_t minutes, uint64_t error_ms)
{
    archive_table_check_clock(t, NOW + minutes * MINUTE + error_ms, minutes * MINUTE);
}

static void silence(void)
{
    const uint64_t day = ARCHIVE_HOLD_MS / MINUTE;
    struct archive_table t = {};
    report(&t, 1, 10, 2, NOW);
    check_clock(&t, 0, 0);
    check_clock(&t, day, 0);
    ok(archive_table_holds_log(&t, t.list), "the log is held for a day of silence");
    check_clock(&t, day + 1, 0);
    ok(!archive_table_holds_log(&t, t.list), "then the hold ends");
    ok(archive_table_active(&t).count == 1 && archive_is_stale(t.list, at(day + 1, 0, 99)),
       "the archive stays known and stale");
    report(&t, 1, 20, 2, NOW + (day + 2) * MINUTE);
    ok(archive_table_holds_log(&t, t.list), "the next report begins a new hold");
}

static void wrong_clocks(void)
{
    struct archive_table leader = {}, follower = {};
    report(&leader, 1, 10, 2, NOW);
    check_clock(&leader, 0, 0);
    check_clock(&leader, 1, YEAR);
    ok(archive_table_holds_log(&leader, leader.list), "one reading a year ahead ends no hold");
    check_clock(&leader, 2, -YEAR);
    is_u64(leader.list[0].archived_ms, NOW, "one reading a year behind changes no time");

    report(&leader, 1, 20, 2, NOW + YEAR);
    tell(&follower, &leader, 2);
    check_clock(&follower, 3, 0);
    check_clock(&follower, 4, 0);
    tell(&follower, &leader, 2);
    ok(archive_is_stale(follower.list, at(20, 0, 99)),
       "a last report from the future does not hide the age, although the leader repeats it");
    check_clock(&follower, 5 + ARCHIVE_HOLD_MS / MINUTE, 0);
    ok(!archive_table_holds_log(&follower, follower.list), "its hold ends after a day");
}

static void ages(void)
{
    struct archive_table t = {};
    ok(!archive_table_overdue(&t, at(0, 0, 99)), "no archive is expected by default");
    ok(!archive_table_overdue(&t, at(0, 10, 5)), "a node waits for the first report");
    ok(archive_table_overdue(&t, at(0, 10, 6)), "it waits for at most five minutes");
    report(&t, 1, 0, 2, NOW);
    ok(archive_table_overdue(&t, at(0, 10, 6)), "an archive without contents does not count");
    report(&t, 1, 10, 2, NOW);
    ok(!archive_table_overdue(&t, at(10, 10, 99)), "a recent archive counts");
    ok(archive_table_overdue(&t, at(11, 10, 99)), "an older one does not");
    ok(!archive_table_overdue(&t, at(11, 10, 0)), "a restart allows for the lag of the file");
    ok(archive_table_overdue(&t, at(12, 10, 0)), "a restart hides no more than that");
    ok(!archive_is_stale(t.list, at(15, 0, 99)) && archive_is_stale(t.list, at(16, 0, 99)),
       "without the option, an archive is stale after 15 minutes");
    report(&t, 2, 10, 2, NOW + 20 * MINUTE);
    ok(!archive_table_overdue(&t, at(19, 10, 99)),
       "one recent archive is enough, even by a clock that is ahead");
}

int main(void)
{
    reports();
    copies();
    withdrawals();
    silence();
    wrong_clocks();
    ages();
    return done();
}
