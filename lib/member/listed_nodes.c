/* See listed_nodes.h. */
#include "lib/member/listed_nodes.h"

#include <stdio.h>
#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/copies.h"
#include "lib/member/member_internal.h"

enum { LISTED_MAX = RAFT_MEMBERS_MAX + MEMBER_JOIN_MAX };
static constexpr uint32_t ask_ms = 2000;
static constexpr uint64_t again_us = 3'000'000;

struct listed_node {
    struct member *member;
    const char *url, *option;
    const char *finding; /* NULL if there is none */
    bool asked;
};

struct listed_nodes {
    struct listed_node list[LISTED_MAX];
    uint64_t due_us;
};

static const char *text_of(const struct listed_node *n, struct err *out)
{
    const struct member *me = n->member;
    err_set(out, 0,
            "%s lists %s, but the node there %s. This node ignores that option, because its data "
            "directory %s comes from an earlier start",
            n->option, n->url, n->finding,
            me->dropin ? me->options.etcd->data_dir : me->options.data_dir);
    return out->text;
}

/* Returns what is wrong with a listed node, judging by its answer to a hello, or NULL. A node of
 * another cluster may refuse this one's certificate, but it names its cluster in every response. */
static const char *judge(struct member *me, const struct http_result *result)
{
    const char *cluster =
        result->code == 0 ? http_result_header(result, "RaftKV-Cluster") : nullptr;
    struct hello h;
    struct discovery_hello heard;
    if (cluster && strcmp(cluster, me->site.cluster) != 0)
        return "belongs to another cluster";
    if (addresses_read_answer(me, result, &h, &heard) && h.id == me->id &&
        heard.incarnation.run != copies_table(me)->own.run)
        return "runs apart from this one, under the same member id";
    return nullptr;
}

static void answered(void *listed_node, const struct http_result *result)
{
    struct listed_node *n = listed_node;
    const char *before = n->finding;
    char quoted[2 * ERR_TEXT_BYTES];
    struct err text;
    n->asked = false;
    n->finding = judge(n->member, result);
    if (n->finding && !before)
        log_warn("listed node is no member", "what=%s",
                 log_quote(text_of(n, &text), quoted, sizeof(quoted)));
}

/* Returns whether `url` is the address of a member or of this node. Such addresses are skipped
 * here, because peer_errors.c reports what answers at them. */
static bool is_members_url(const struct member *me, const char *url)
{
    const struct membership *m = replica_membership(me->replica);
    for (const struct member_address *a = m->addresses; a < m->addresses + m->configuration.count;
         a++)
        if (strcmp(a->url, url) == 0 || strcmp(member_address_of(me, a->id)->url, url) == 0)
            return true;
    return strcmp(me->options.advertise, url) == 0;
}

static void ask(struct member *me, size_t at, const char *url, const char *option)
{
    struct listed_node *n = &me->listed_nodes->list[at];
    char usable[LIMIT_URL_BYTES + 1];
    if (n->asked)
        return;
    if (!url_valid(url, nullptr) || is_members_url(me, url)) {
        n->finding = nullptr;
        return;
    }
    *n = (struct listed_node){me, url, option, n->finding, .asked = true};
    discovery_usable_url(member_tls_only(me), url, usable);
    peers_send_hello(me, usable, nullptr, ask_ms, answered, n);
}

void listed_nodes_poll(struct member *me, uint64_t now_us)
{
    const struct member_options *o = &me->options;
    if (!member_is_active(me) || now_us < me->listed_nodes->due_us)
        return;
    me->listed_nodes->due_us = now_us + again_us;
    for (uint32_t i = 0; i < o->cluster_count; i++)
        if (strcmp(o->cluster[i].name, o->name) != 0)
            ask(me, i, o->cluster[i].url, me->dropin ? "--initial-cluster" : "--cluster");
    for (uint32_t i = 0; i < o->join_count; i++)
        ask(me, RAFT_MEMBERS_MAX + i, o->join[i], "--join");
}

uint32_t listed_nodes_describe(const struct member *me, struct problems *checks)
{
    const struct listed_node *list = me->listed_nodes->list;
    struct err text;
    uint32_t count = 0;
    for (const struct listed_node *n = list; n < list + LISTED_MAX; n++) {
        count += n->finding != nullptr;
        if (n->finding && checks)
            problems_add_check(checks, PROBLEM_WARNING, CAUSE_LISTED_NODE_APART, "options", "%s",
                               text_of(n, &text));
    }
    return count;
}

struct listed_nodes *listed_nodes_new()
{
    return mem_zalloc(sizeof(struct listed_nodes));
}

void listed_nodes_free(struct listed_nodes *l)
{
    mem_free(l);
}
