/* Each subject is the first cell of a row of the table of differences in raftkv-etcd-api(7). */
#include "cmd/raftkv-etcd/differences.h"

#include <stdio.h>

void differences_print(const struct flags *flags, const struct etcd_settings *settings,
                       const struct etcd_image_facts *data)
{
    const struct member_etcd *member = &settings->member;
    const bool users = data->auth_enabled, jwt = settings->node.server.login_ttl_fixed;
    const bool open = member->status_access == MEMBER_STATUS_AS_OPENED
                          ? !data->closed_status
                          : member->status_access == MEMBER_STATUS_OPEN;
    const struct {
        bool met;
        const char *subject, *text;
    } rows[] = {
        {users && open, "Open status",
         "the member list, the status and the alarms will need no login; RAFTKV_OPEN_STATUS=off "
         "closes them"},
        {users, "Rights of watches", "a watch is cancelled when its user loses the right"},
        {users && data->leases > 0, "Rights of leases",
         "a new lease without keys can be used only by its user and by root"},
        {users, "Logins",
         "after 4,096 later ones of its user, a login works only where it is used"},
        {jwt, "JWT", "a token is no JWT, so other programs can neither sign nor verify one"},
        {settings->etcd.api.request_bytes > LIMIT_VALUE_BYTES_CEILING, "Sizes",
         "one value may have at most 16 MiB"},
        {settings->etcd.api.txn_ops > UINT16_MAX, "Order of events",
         "after the first 65,535 of a transaction, it may be that of the keys"},
        {data->leases > 0, "Time of leases", "an election does not restart their TTLs"},
        {data->leases > 1, "End of leases", "leases that expire together may share a revision"},
        {member->quota_bytes == 0, "Quota",
         "there is none, whereas etcd has one of 2 GiB by default"},
        {member->quota_bytes > 0, "Quota",
         "it counts the data and not the file, and its alarm ends by itself"},
        {flags->text[FLAG_LISTEN_METRICS_URLS] || flags_changed(flags, FLAG_METRICS), "Metrics",
         "some are missing, or count differently"},
        {flags_changed(flags, FLAG_LOG_OUTPUTS) || flags->text[FLAG_LOG_FORMAT], "Log",
         "its lines have RaftKV's fields and events"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        if (rows[i].met)
            printf("differs    %s: %s\n", rows[i].subject, rows[i].text);
    puts("           see DIFFERENCES FROM ETCD in raftkv-etcd-api(7)");
}
