/* The texts of the last release, and their causes. */
#include "lib/base/last_release.h"

#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/err.h"

/* The first row that matches counts. A form describes the beginning of a text: '*' stands for any characters, and '@',
 * which must precede every '*', for the name of a member. */
static const struct {
    int source, cause;
    const char *form;
} rows[] = {
    {ERR_FORBIDDEN, CAUSE_LACKS_RIGHT, "*role"},
    {ERR_FORBIDDEN, CAUSE_LACKS_RIGHT, "*right"},
    {ERR_FORBIDDEN, CAUSE_TLS_FAILED, "*certificate"},
    {ERR_UNAUTHENTICATED, CAUSE_CREDENTIALS_TOO_NEW, "*try again"},
    {ERR_UNAUTHENTICATED, CAUSE_NO_CREDENTIALS, "*give a token"},
    {ERR_UNAUTHENTICATED, CAUSE_CERTIFICATE_WITHOUT_USER, "no user has the common name"},
    {ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED, "*certificate"},
    {ERR_BAD_REQUEST, CAUSE_TLS_FAILED, "this port requires TLS"},
    {ERR_BAD_REQUEST, CAUSE_UNKNOWN_FIELD, "*if_silent"},
    {ERR_NOT_FOUND, CAUSE_UNKNOWN_ROUTE, "nothing at /members/"},
    {ERR_NOT_FOUND, CAUSE_UNKNOWN_ROUTE, "no such path: /archives/"},
    {ERR_CONFLICT, CAUSE_MAP_OUTDATED, "the map has changed since it was read"},
    {ERR_CONFLICT, CAUSE_NEEDS_FORCE, "*?force"},
    {ERR_NO_LEADER, CAUSE_DIVERGED, "this node's state differs"},

    {TEXT_OF_READYZ, CAUSE_AWAITS_ADDITION, "[-]cluster *until member add"},
    {TEXT_OF_READYZ, CAUSE_AWAITS_REPLACEMENT, "[-]cluster *raftkv-ctl "},
    {TEXT_OF_READYZ, CAUSE_REPLACING, "[-]cluster *asking to replace it"},
    {TEXT_OF_READYZ, CAUSE_JOINING, "[-]cluster this node is*join"},
    {TEXT_OF_READYZ, CAUSE_STARTING, "[-]cluster "},
    {TEXT_OF_READYZ, CAUSE_STATES_DISPUTED, "[-]repair *no majority says which is right"},
    {TEXT_OF_READYZ, CAUSE_REPAIRING, "[-]repair "},
    {TEXT_OF_READYZ, CAUSE_PAUSED, "[-]running *by a fault"},
    {TEXT_OF_READYZ, CAUSE_STOPPING, "[-]running "},
    {TEXT_OF_READYZ, CAUSE_AWAITS_PROMOTION, "[-]member *awaits its promotion"},
    {TEXT_OF_READYZ, CAUSE_REMOVED, "[-]member "},
    {TEXT_OF_READYZ, CAUSE_LEADER_UNREACHABLE, "[-]leader *does not reach it"},
    {TEXT_OF_READYZ, CAUSE_NO_LEADER, "[-]leader "},
    {TEXT_OF_READYZ, CAUSE_OLD_FORMAT, "[-]state *data format"},
    {TEXT_OF_READYZ, CAUSE_NOTHING_APPLIED, "[-]state "},
    {TEXT_OF_READYZ, CAUSE_NO_SPACE_FOR_SNAPSHOT, "[-]snapshot *disk space"},
    {TEXT_OF_READYZ, CAUSE_INSTALLING_SNAPSHOT, "[-]snapshot *being installed"},
    {TEXT_OF_READYZ, CAUSE_AWAITS_SNAPSHOT, "[-]snapshot "},
    {TEXT_OF_READYZ, CAUSE_DIVERGED, "[-]digest "},
    {TEXT_OF_READYZ, CAUSE_FLUSH_HANGS, "[-]disk *flush"},
    {TEXT_OF_READYZ, CAUSE_READ_HANGS, "[-]disk a read"},
    {TEXT_OF_READYZ, CAUSE_WRITE_HANGS, "[-]disk "},
    {TEXT_OF_READYZ, CAUSE_DISK_FULL, "[-]space "},
    {TEXT_OF_READYZ, CAUSE_LOG_DAMAGED, "[!]damage its log"},
    {TEXT_OF_READYZ, CAUSE_STATE_REPAIRS_STOPPED, "[!]damage its *repairs have stopped"},
    {TEXT_OF_READYZ, CAUSE_STATE_WITHOUT_SOURCE, "[!]damage its *cannot be fetched"},
    {TEXT_OF_READYZ, CAUSE_STATE_WITHOUT_MAJORITY, "[!]damage its *no majority without"},
    {TEXT_OF_READYZ, CAUSE_STATE_DAMAGED, "[!]damage its "},
    {TEXT_OF_READYZ, CAUSE_REPAIRS_STOPPED, "[!]repair it has been *repairs have stopped"},
    {TEXT_OF_READYZ, CAUSE_REPAIRED, "[!]repair it has been "},
    {TEXT_OF_READYZ, CAUSE_TLS_RELOAD_FAILED, "[!]tls the last reload failed"},
    {TEXT_OF_READYZ, CAUSE_TLS_TRANSITION, "[!]tls *--tls-transition"},
    {TEXT_OF_READYZ, CAUSE_TLS_INCOMPLETE, "[!]tls authentication is enabled*--tls-"},
    {TEXT_OF_READYZ, CAUSE_CERTIFICATE_NOT_YET_VALID, "[!]tls a certificate in *not valid until"},
    {TEXT_OF_READYZ, CAUSE_CERTIFICATE_EXPIRING, "[!]tls a certificate in * expires at"},
    {TEXT_OF_READYZ, CAUSE_CERTIFICATE_EXPIRED, "[!]tls a certificate in * expired at"},
    {TEXT_OF_HEALTH, CAUSE_OTHER_CLUSTER, "*came from another cluster"},
    {TEXT_OF_HEALTH, CAUSE_MESSAGE_REFUSED, "this node refused a message"},
    {TEXT_OF_HEALTH, CAUSE_MIRROR_BROKEN, "the mirror is broken"},
    {TEXT_OF_HEALTH, CAUSE_MIRROR_DISK_FULL, "the mirror *nearly full"},
    {TEXT_OF_HEALTH, CAUSE_MIRROR_STALLED, "the mirror "},
    {TEXT_OF_HEALTH, CAUSE_ARCHIVE_MISSING, "the archive that this node expects"},
    {TEXT_OF_HEALTH, CAUSE_ARCHIVE_BEHIND, "the archive *its archiver was last heard"},
    {TEXT_OF_HEALTH, CAUSE_ARCHIVE_UNVERIFIED, "the archive *failed a verification"},
    {TEXT_OF_HEALTH, CAUSE_ARCHIVE_BASE_FAILS, "the archive *gets no new base"},
    {TEXT_OF_HEALTH, CAUSE_ARCHIVE_TROUBLE, "the archive "},
    {TEXT_OF_HEALTH, CAUSE_VERSIONS_AHEAD, "the versions are ahead"},
    {TEXT_OF_HEALTH, CAUSE_DETACHED, "this cluster was restored, retired or replaced"},
    {TEXT_OF_HEALTH, CAUSE_LACKS_USERS, "an adopted shard serves no keys"},
    {TEXT_OF_HEALTH, CAUSE_RANGE_UNOWNED, "a range of keys has no owner"},
    {TEXT_OF_HEALTH, CAUSE_RANGE_OWNER_SILENT, "the owner of a range of keys"},
    {TEXT_OF_HEALTH, CAUSE_REPAIRING, "this node is repairing"},
    {TEXT_OF_HEALTH, CAUSE_JOINING, "this node is joining"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_ROLLED_BACK, "this node: its data directory was rolled back"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_ROLLED_BACK, "@: its data directory was rolled back"},
    {TEXT_OF_HEALTH, CAUSE_NO_MAJORITY, "* voters answer* are needed: "},
    {TEXT_OF_HEALTH, CAUSE_WRITES_BLOCKED, "the leader @ cannot commit"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_TLS_FAILED, "TLS with @ fails"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_DISK_FULL, "the disk of @ is nearly full"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_DISK_HANGS, "the disk of @ does not answer"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_DISK_SLOW, "the disk of @ is slow"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_DIVERGED, "the state of @ differs"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_DAMAGED, "the files of @ are damaged"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_CONTRADICTS_LEADER, "@ rejects *it has committed entries"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_REJECTS_ENTRIES, "@ rejects "},
    {TEXT_OF_HEALTH, CAUSE_LEADER_NO_SPACE_FOR_SNAPSHOT, "@ needs a snapshot, but"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_NO_SPACE_FOR_SNAPSHOT, "@ *lacks the disk space"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_AWAITS_SNAPSHOT, "@ waits for a copy"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_FLUSH_HANGS, "@ cannot bring its kv.db"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_REPAIRING, "@ is repairing"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_UNRESOLVED, "@ has an address that cannot be resolved"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_SILENT, "@ does not answer"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_SILENT, "@ refuses connections"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_SILENT, "@ cannot be reached"},
    {TEXT_OF_HEALTH, CAUSE_MEMBER_SILENT, "@ fails the TLS handshake"},

    {TEXT_OF_MIRROR, CAUSE_MIRROR_DISK_FULL, "*nearly full"},
};

/* Sets `*name` to where the text has the name for '@'. */
static bool matches(const char *form, const char *text, const char **name)
{
    for (; *form && *form != '*'; form++) {
        if (*form == '@') {
            *name = text;
            text += strcspn(text, " :");
        } else if (*form != *text++) {
            return false;
        }
    }
    while (*form == '*') {
        const size_t len = strcspn(++form, "*");
        text = memmem(text, strlen(text), form, len);
        if (!text)
            return false;
        text += len;
        form += len;
    }
    return true;
}

int last_release_cause(int sent, int source, const char *text, char member[LIMIT_NAME_BYTES + 1])
{
    for (size_t i = 0; sent == CAUSE_NONE && i < sizeof(rows) / sizeof(rows[0]); i++) {
        const char *name = nullptr;
        if (rows[i].source != source || !matches(rows[i].form, text, &name))
            continue;
        const size_t len = name ? strcspn(name, " :") : 0;
        if (member && len > 0 && len <= LIMIT_NAME_BYTES) {
            memcpy(member, name, len);
            member[len] = '\0';
        }
        return rows[i].cause;
    }
    return sent;
}
