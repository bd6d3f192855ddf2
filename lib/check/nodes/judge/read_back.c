/*
 * Reads the keys and their history from each member at the end of a run. Most of that has been flushed by then, or has
 * come with a snapshot, whereas the reads of clients mostly concern recent writes. They are ordinary calls for the judge.
 */
#include "lib/check/nodes/client/client_internal.h"

enum { PAST_READS = 3 };

/* With `at` 0 it reads the present. Returns whether the node has answered. */
static bool scan_at(struct client *c, struct node *n, uint32_t keys, uint64_t at)
{
    struct call *call = call_new(c, kind_named("scan"));
    int end = KEYS - __builtin_clz(keys);
    call->request = json_pack("{s:s,s:s,s:s}", "start", key_name(__builtin_ctz(keys)), "end",
                              end < KEYS ? key_name(end) : "e", "consistency", "STALE");
    if (one_in(&c->prng, 3))
        set_flag(call->request, "reverse", true);
    if (at > 0)
        set_number(call->request, "at", at);
    call->node = n;
    call->keys = keys;
    call->stale = true;
    call->past = at > 0;
    call_attempt(c, call);
    return call->ending == CALL_ANSWERED;
}

static void read_member(struct client *c, struct node *n)
{
    const struct cluster *own = n->cluster;
    const struct commit *latest = cluster_latest(own);
    uint32_t owned = latest->after->owned, lowest = owned & -owned;
    uint32_t keys = owned & ~(owned + lowest); /* its first range */
    bool answers = scan_at(c, n, keys, 0);
    size_t first = own->commit_count - 1;
    while (first > 0 && own->commits[first - 1]->version >= latest->floor &&
           own->commits[first - 1]->after->owned == owned)
        first--;
    for (int i = 0; answers && i < PAST_READS; i++) {
        size_t at = i == 0 ? first : between(&c->prng, first, own->commit_count - 1);
        answers = scan_at(c, n, keys, own->commits[at]->version);
    }
}

void read_back(void)
{
    static struct client c;
    client_init(&c, "reader");
    c.patient = true;
    EACH_NODE(n)
        if (n->member && !n->retired && node_runs(n) && !n->cluster->superseded &&
            n->cluster->commit_count > 0 && cluster_latest(n->cluster)->after->owned)
            read_member(&c, n);
    stream_close(&c.stream);
}
