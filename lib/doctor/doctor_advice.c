/* The parts of doctor's advice that differ between raftkv-node and raftkv-etcd. Advice names them in braces. */
#include <string.h>

#include "lib/doctor/doctor_internal.h"

#define ETCD_ADDS(name)                                                                            \
    "run: etcdctl member add " name " --peer-urls URL; then start " name " with a new data "       \
    "directory and the variables that this has printed"
#define ETCD_REPLACES "run: etcdctl member remove {id}; then " ETCD_ADDS("@")

static const struct phrase {
    const char *name, *node, *etcd;
} phrases[] = {
    {"{add}", "start a node NAME with --join {leader}; then run: raftkv-ctl member add NAME URL",
     ETCD_ADDS("NAME")},
    {"{add again}",
     "start @ with a new data directory and --join {leader}; then run: raftkv-ctl member add @ URL",
     ETCD_ADDS("@")},
    {"{admit}", "run: raftkv-ctl --endpoints URL-OF-A-MEMBER member add NAME @",
     "stop it, and " ETCD_ADDS("NAME")},
    {"{replace}",
     "start @ with a new data directory and --join {leader}; then run: raftkv-ctl member replace @ "
     "@ URL",
     ETCD_REPLACES},
    {"{replace started}", "run: raftkv-ctl member replace @ @ URL", "stop it, and " ETCD_REPLACES},
    {"{replaces itself}",
     "With --heal all it replaces @ by itself, unless its log says why not. Otherwise stop it",
     "Stop it"},
    {"{recover}", "run: raftkv-check recover",
     "start the member with the latest data once with --force-new-cluster"},
    {"{recover majority}",
     "copy the data directories that are left to one machine, and run: raftkv-check recover "
     "--write "
     "NEWDIR DIR... Start one node with NEWDIR, and the others empty and with --join and its URL; "
     "see RECOVERING FROM A LOST MAJORITY in raftkv-operations(7)",
     "start the member with the latest data once with --force-new-cluster, and add the others "
     "with etcdctl member add; see 'Members' in raftkv-dropin(7)"},
    {"{salvage}",
     "raftkv-check recover --salvage DIR. Then repeat that with --write NEWDIR, or restore a "
     "backup; see SALVAGING DAMAGED DATA in raftkv-operations(7)",
     "raftkv-etcd export --salvage DIR FILE. Then restore that snapshot or an earlier one; see "
     "'Restoring a snapshot' in raftkv-dropin(7)"},
    {"{save}",
     "raftkv-check recover --write NEWDIR DIR, start a node with NEWDIR on an unused port, and run "
     "raftkv-ctl dump there",
     "raftkv-etcd export DIR FILE"},
    {"{no bootstrap}",
     "restart each with --join and the URLs of the members, in place of any --cluster",
     "restart each with --initial-cluster-state existing"},
    {"{enable tls}", "--tls-cert, --tls-key, --tls-ca and an https address",
     "--cert-file, --key-file, --peer-cert-file, --peer-key-file, --peer-trusted-ca-file and https "
     "URLs"},
    {"{enable auth}", "run: raftkv-ctl auth enable",
     "add the user root with the role root, and run: etcdctl auth enable"},
    {"{close}",
     "turn on TLS and authentication, and restart the members without --insecure; see "
     "raftkv-security(7)",
     "use https URLs with --client-cert-auth and --peer-client-cert-auth"},
    {"{more history}", "restart the members one at a time with a larger --history-size",
     "give the members larger disks"},
    {"{advertise}", "--advertise", "--initial-advertise-peer-urls"},
    {"{cluster}", "--cluster", "--initial-cluster"},
    {"{join}", "--join", "--initial-cluster"},
    {"{heal off}", "--heal off", "RAFTKV_HEAL=off"},
    {"{expect archive}", "--expect-archive 10m", "RAFTKV_EXPECT_ARCHIVE=10m"},
};

/* Returns whether the members run raftkv-etcd. The endpoints decide only if no member answers,
 * because they may belong to another cluster. */
static bool replaces_etcd(const struct doctor *d)
{
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if (d->members[i].answers)
            return d->members[i].node.setup.replaces_etcd;
    for (size_t i = 0; i < d->endpoint_count; i++)
        if (d->endpoints[i].answers)
            return d->endpoints[i].node.setup.replaces_etcd;
    return false;
}

static bool take(const char **text, const char *name)
{
    const bool found = strncmp(*text, name, strlen(name)) == 0;
    *text += found ? strlen(name) : 0;
    return found;
}

static const char *take_phrase(const struct doctor *d, const char **text)
{
    for (size_t i = 0; i < sizeof(phrases) / sizeof(phrases[0]); i++)
        if (take(text, phrases[i].name))
            return replaces_etcd(d) ? phrases[i].etcd : phrases[i].node;
    return nullptr;
}

static const struct api_member *member_named(const struct doctor *d, const char *name)
{
    for (uint32_t i = 0; i < d->status.member_count; i++)
        if (strcmp(d->status.members[i].name, name) == 0)
            return &d->status.members[i];
    return nullptr;
}

/* Appends the next byte of `text`, or the expansion of @, {id} or {leader}, and returns the rest of
 * the text. */
static const char *put_next(const struct doctor *d, const char *about, const char *text,
                            struct buf *out)
{
    const struct api_member *m;
    char id[HEX64_BYTES];
    if (take(&text, "@")) {
        buf_append_str(out, about);
    } else if (take(&text, "{id}")) {
        m = member_named(d, about);
        buf_append_str(out, m ? hex64(m->id, id) : "ID");
    } else if (take(&text, "{leader}")) {
        m = member_named(d, d->status.leader);
        buf_append_str(out, m ? m->url : "URL-OF-A-MEMBER");
    } else {
        buf_append(out, text++, 1);
    }
    return text;
}

void doctor_put_advice(const struct doctor *d, const char *about, const char *advice,
                       struct buf *out)
{
    while (*advice) {
        const char *phrase = take_phrase(d, &advice);
        if (!phrase)
            advice = put_next(d, about, advice, out);
        while (phrase && *phrase)
            phrase = put_next(d, about, phrase, out);
    }
}
