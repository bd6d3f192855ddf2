/* The names of the causes, which are part of the API. */
#include "lib/base/cause.h"

#include <string.h>

#include "lib/api/problems.h"
#include "tests/unit/tap.h"

static const char pinned[] =
    "other_program,other_release,misplaced,damaged,wrong_checksum,unknown_option,lacks_right,"
    "no_credentials,credentials_too_new,certificate_without_user,tls_failed,map_outdated,"
    "needs_force,displaced,starting,"
    "seeks_original,may_be_copy,runs_on_copy,called,awaits_addition,joining,"
    "replacing,awaits_replacement,not_open,repairing,states_disputed,paused,stopping,removed,"
    "awaits_promotion,leader_unreachable,no_leader,nothing_applied,old_format,installing_snapshot,"
    "no_space_for_snapshot,awaits_snapshot,catching_up,falling_behind,diverged,commit_conflict,"
    "write_hangs,"
    "flush_hangs,read_hangs,disk_full,detached,lacks_users,standby,state_damaged,"
    "state_repairs_stopped,state_without_source,state_without_majority,log_damaged,repaired,"
    "repairs_stopped,members_replaced,certificate_not_yet_valid,certificate_expiring,"
    "certificate_expired,tls_reload_failed,dns_fails,tls_transition,tls_incomplete,unsecured,"
    "open_status,members_by_host,cut_off,fault_injected,at_limit,limit_met,"
    "member_silent,member_unresolved,member_repairing,member_disk_full,"
    "member_disk_slow,member_processor_slow,member_links_slow,member_lags,member_disk_hangs,"
    "member_flush_hangs,member_awaits_snapshot,member_no_space_for_snapshot,"
    "leader_no_space_for_snapshot,member_diverged,member_damaged,member_rejects_entries,"
    "member_contradicts_leader,member_tls_failed,member_rolled_back,"
    "member_copied,listed_node_apart,writes_blocked,no_majority,"
    "link_down,link_drops_large,link_slow,message_refused,other_cluster,leases_overdue,"
    "mirror_broken,"
    "mirror_stalled,mirror_disk_full,range_unowned,range_owner_silent,archive_behind,"
    "archive_missing,archive_unverified,archive_base_fails,archive_trouble,token_expiring,"
    "versions_ahead,unknown,"
    "node_silent,access_denied,only_relayed,other_node,cloned_directory,not_a_member,no_status,"
    "not_entered,majority_lost,change_stuck,no_fault_tolerance,not_ok,open_to_network,two_voters,"
    "timeouts_differ,"
    "zone_has_majority,zone_without_voter,zones_unknown,single_zone,commits_cross_zones,"
    "leader_outside_zone,long_versions,write_unchecked,index_building,mirror_role,"
    "mirror_deposed,mirror_promoted,mirror_lags,no_shard_map,too_many_ranges,shard_silent,"
    "other_store,adoption_unfinished,move_stalled,move_crossed,catalog_behind,history_short";

static void test_names(void)
{
    struct buf names;
    uint8_t read[CAUSES];
    bool same = true;
    buf_init(&names, 2 * sizeof(pinned));
    cause_read_list(pinned, read, CAUSES);
    for (int cause = CAUSE_NONE + 1; cause < CAUSES; cause++) {
        buf_printf(&names, "%s%s", names.len > 0 ? "," : "", cause_name(cause));
        same &= read[cause - 1] == cause;
    }
    is_str((const char *)names.data, pinned, "no name has changed");
    ok(same && read[CAUSES - 1] == CAUSE_NONE, "each name leads to its own cause");
    buf_release(&names);
    cause_read_list("from_the_future,,stop,stopping", read, 4);
    ok(read[0] == CAUSE_NONE && read[1] == CAUSE_NONE && read[2] == CAUSE_NONE &&
           read[3] == CAUSE_STOPPING,
       "an unknown name keeps its place in a list");
    is_i64(cause_by_name(nullptr), CAUSE_NONE, "a missing header has no cause");
    is_str(cause_name(CAUSE_NONE), "unknown", "a problem without a cause still has a name");
}

static void test_lines(void)
{
    struct problems written = {}, read = {};
    struct buf lines, names;
    uint8_t causes[2];
    buf_init(&lines, 256);
    buf_init(&names, 256);
    problems_add_check(&written, PROBLEM_NONE, CAUSE_NONE, "cluster", "ok");
    problems_add_check(&written, PROBLEM_FAILURE, CAUSE_READ_HANGS, "disk", "other\n[-]words");
    problems_add(&written, PROBLEM_WARNING, CAUSE_MEMBER_SILENT, "n2", "n2 is gone");
    problems_write_lines(&written, &lines);
    problems_write_causes(&written, &names);
    is_str((const char *)lines.data, "[+]cluster ok\n[-]disk other [-]words\n[!]n2 is gone\n",
           "each check has one line");
    is_str((const char *)names.data, "read_hangs,member_silent", "each problem has one name");
    cause_read_list((const char *)names.data, causes, 2);
    problems_read_lines(&read, (const char *)lines.data, causes, 2);
    ok(read.count == 2 && read.list[0].cause == CAUSE_READ_HANGS &&
           read.list[1].cause == CAUSE_MEMBER_SILENT && strcmp(read.list[0].check, "disk") == 0 &&
           strcmp(read.list[0].text, "other [-]words") == 0,
       "a reader gets the causes whatever the wording is");
    problems_release(&written);
    problems_release(&read);
    buf_release(&lines);
    buf_release(&names);
}

int main(void)
{
    test_names();
    test_lines();
    return done();
}
