/*
 * Links with a limited rate. Each has a queue of packets, which nothing overtakes, and a thread that keeps it filled from
 * the connections that have something to send. These take turns, as TCP's congestion control makes them do.
 */
#include "lib/check/os/os_internal.h"

enum {
    PACKET_MIN_BYTES = 1448,
    PACKETS_A_SECOND = 50, /* faster links have larger packets, so that they cost no more events */
    SLOW_START_FACTOR = 2, /* TCP fills a queue with at most this multiple of the link's rate */
};

struct link {
    struct os_link public; /* must be the first field */
    uint64_t busy_until;   /* when the last packet in the queue has left */
    uint64_t next_at;      /* the next one enters no earlier */
    struct os_thread *thread;
    TAILQ_HEAD(link_senders, link_sender) fresh, senders; /* the former have been idle */
};

uint64_t link_free_at(const struct os_host *from, const struct os_host *to, uint64_t at)
{
    const struct link *l = (const struct link *)from->links[to->number];
    return l ? os_later(at, l->busy_until) : at;
}

void link_carry(struct os_link *link, size_t bytes)
{
    struct link *l = (struct link *)link;
    const uint64_t takes_us = bytes * OS_S / link->bytes_a_second;
    link->carried += bytes;
    l->busy_until = os_later(l->busy_until, os.now) + takes_us;
    l->next_at = os_later(os_later(l->next_at, os.now) + takes_us / SLOW_START_FACTOR,
                          l->busy_until - os_earlier(link->queue_us, l->busy_until));
}

/* The first packet of a connection that was idle waits only for the queue. */
void link_offer(struct os_link *link, struct link_sender *sender)
{
    struct link *l = (struct link *)link;
    if (sender->waits)
        return;
    sender->waits = true;
    TAILQ_INSERT_TAIL(&l->fresh, sender, turn);
    thread_wake(l->thread, os.now);
}

[[noreturn]] static void *fill_queue(void *link)
{
    struct link *l = link;
    const size_t packet_bytes =
        os_later(PACKET_MIN_BYTES, l->public.bytes_a_second / PACKETS_A_SECOND);
    for (;;) {
        struct link_senders *list = TAILQ_EMPTY(&l->fresh) ? &l->senders : &l->fresh;
        struct link_sender *sender = TAILQ_FIRST(list);
        if (!sender || l->next_at > os.now) {
            thread_block(sender ? l->next_at : OS_NEVER);
            continue;
        }
        TAILQ_REMOVE(list, sender, turn);
        sender->waits = socket_transmit(sender, &l->public, packet_bytes);
        if (sender->waits)
            TAILQ_INSERT_TAIL(&l->senders, sender, turn);
    }
}

struct os_link *os_link_new(uint64_t bytes_a_second, uint64_t queue_us)
{
    struct link *l = os_alloc(sizeof(*l));
    l->public = (struct os_link){.bytes_a_second = bytes_a_second, .queue_us = queue_us};
    TAILQ_INIT(&l->fresh);
    TAILQ_INIT(&l->senders);
    l->thread = thread_start(os_process(), fill_queue, l);
    return &l->public;
}
