/* Operations that inject faults into this node. They are never forwarded. */
#include <string.h>

#include "lib/member/member_internal.h"

enum { FAULTS_NAMES_BYTES = 300 };

/* ---- peers by name ---- */

static const char *match(const struct member_address *a, const char *url, const char *name)
{
    size_t len = strlen(a->url);
    if (name)
        return strcmp(a->name, name) == 0 ? a->name : nullptr;
    return strncmp(a->url, url, len) == 0 && (url[len] == '/' || url[len] == '\0') ? a->name
                                                                                   : nullptr;
}

/* Returns the name of the peer with this name or, if `name` is NULL, this URL. Peers are the
 * other members or, before the cluster exists, the other nodes of --cluster. */
static const char *find_peer(const struct member *me, const char *url, const char *name)
{
    const struct membership *m = member_has_replica(me) ? replica_membership(me->replica) : nullptr;
    const char *found = nullptr;
    for (uint32_t i = 0; m && !found && i < m->configuration.count; i++)
        if (m->addresses[i].id != me->id)
            found = match(member_address_of(me, m->addresses[i].id), url, name);
    for (uint32_t i = 0; !m && !found && i < me->options.cluster_count; i++)
        if (strcmp(me->options.cluster[i].name, me->options.name) != 0)
            found = match(&me->options.cluster[i], url, name);
    return found;
}

const char *member_peer_at(void *member, const char *url)
{
    return find_peer(member, url, nullptr);
}

static void peer_names(const struct member *me, struct buf *out)
{
    const struct membership *m = member_has_replica(me) ? replica_membership(me->replica) : nullptr;
    const struct member_address *list = m ? m->addresses : me->options.cluster;
    uint32_t count = m ? m->configuration.count : me->options.cluster_count;
    for (uint32_t i = 0; i < count; i++)
        if (strcmp(list[i].name, me->options.name) != 0)
            buf_printf(out, "%s%s", out->len > 0 ? ", " : "", list[i].name);
}

/* ---- operations ---- */

void member_fault_list(struct member *me, struct api_call *call)
{
    struct api_fault list[FAULTS_MAX];
    api_finish(call, &(struct api_response){.faults = {list, faults_list(me->faults, list)}});
}

/* A fault for an unknown peer is refused. It would have no effect, so the test that asked for it
 * would prove nothing. */
static int check_peer(const struct member *me, const struct api_fault *f, struct err *err)
{
    struct buf names;
    int code = 0;
    if (!api_fault_has(f, API_FAULT_PEER) || strcmp(f->peer, "*") == 0 ||
        find_peer(me, nullptr, f->peer))
        return 0;
    buf_init(&names, FAULTS_NAMES_BYTES);
    peer_names(me, &names);
    code = err_set(err, ERR_BAD_REQUEST, "peer '%s' must be a peer's name, or * for all; peers: %s",
                   f->peer, names.len > 0 ? (const char *)names.data : "(none)");
    buf_release(&names);
    return code;
}

void member_fault_add(struct member *me, struct api_call *call)
{
    struct api_fault fault = *call->request.fault;
    struct err err = {};
    if (check_peer(me, &fault, &err) != 0 || faults_add(me->faults, &fault, &err) != 0)
        api_refuse_err(call, &err);
    else
        api_finish(call, &(struct api_response){.faults = {&fault, 1}});
}

void member_fault_remove(struct member *me, struct api_call *call)
{
    uint64_t id = call->request.fault_id;
    if (faults_remove(me->faults, id) != 0)
        api_refuse(call, ERR_NOT_FOUND, "no fault has the id %llu", (unsigned long long)id);
    else
        member_fault_list(me, call);
}

void member_fault_clear(struct member *me, struct api_call *call)
{
    faults_clear(me->faults);
    member_fault_list(me, call);
}

void member_fault_text(const struct api_fault *fault, struct buf *out)
{
    api_fault_text(fault, out);
}
