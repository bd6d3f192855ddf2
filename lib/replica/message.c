#include "lib/replica/message.h"

#include "lib/base/mem.h"

enum peer_trouble peer_trouble_of(const struct peer_troubles *t, raft_id id)
{
    for (uint32_t i = 0; i < t->count; i++)
        if (t->of[i].id == id)
            return t->of[i].what;
    return PEER_WELL;
}

struct peer_request_info peer_request_info_of(const struct peer_message *request)
{
    const struct raft_message *m = &request->message;
    return (struct peer_request_info){.to = m->to,
                                      .type = m->type,
                                      .term = m->term,
                                      .round = m->round,
                                      .sent_us = m->sent_us,
                                      .stream = request->stream,
                                      .seq = request->seq,
                                      .flight = request->flight};
}

void peer_message_release(struct peer_message *m)
{
    for (uint32_t i = 0; m->entries && i < m->message.entry_count; i++)
        entry_unref(m->entries[i]);
    mem_free(m->entries);
    m->entries = nullptr;
    m->message.entry_count = 0;
}
