/* The deadline of a transfer, and the size of its pieces; see transfer.h. */
#include "lib/net/transfer.h"

#include <linux/tcp.h> /* glibc's tcp_info lacks the byte counters */
#include <netinet/in.h>
#include <sys/param.h>
#include <sys/socket.h>

enum {
    CREDIT_A_BYTE_US = 1000,
    SILENT_ROUND_TRIPS = 4, /* TCP may have to repeat a lost packet twice */
    SILENT_SHARE = 2,       /* a transfer may pause for 1/N of the time that it has taken */
    EXTRA_SILENCE_MAX_US = 20000000,
    DISTANT_US = 10000,
    PIECE_US = 1500000,
    PIECE_GROWTH = 8,
};

struct transfer_meter transfer_begin(uint32_t silence_ms, uint64_t now_us)
{
    const uint64_t silence_us = (uint64_t)silence_ms * 1000;
    return (struct transfer_meter){
        .began_us = now_us, .silence_us = silence_us, .deadline_us = now_us + silence_us};
}

bool transfer_note(struct transfer_meter *t, const struct transfer_sample *sample, uint64_t now_us)
{
    const uint64_t moved_us = now_us - MIN(sample->idle_us, now_us);
    if (sample->bytes == t->bytes || sample->bytes == 0 || moved_us < t->began_us)
        return false;
    /* A lower count is that of a new connection. */
    const uint64_t moved = sample->bytes - (sample->bytes > t->bytes ? t->bytes : 0);
    const uint64_t extra_us =
        SILENT_ROUND_TRIPS * sample->round_trip_us + (moved_us - t->began_us) / SILENT_SHARE;
    const uint64_t latest_us = moved_us + t->silence_us + MIN(extra_us, EXTRA_SILENCE_MAX_US);
    const uint64_t earned_us = t->deadline_us + moved * CREDIT_A_BYTE_US;
    t->deadline_us = MAX(t->deadline_us, MIN(earned_us, latest_us));
    t->bytes = sample->bytes;
    return true;
}

struct transfer_sample transfer_sample_of(int fd)
{
    struct tcp_info info = {.tcpi_state = 0};
    socklen_t len = sizeof(info);
    if (fd < 0 || getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0)
        return (struct transfer_sample){};
    return (struct transfer_sample){
        .bytes = info.tcpi_bytes_acked + info.tcpi_bytes_received,
        .idle_us = MIN(info.tcpi_last_ack_recv, info.tcpi_last_data_recv) * UINT64_C(1000),
        .round_trip_us = info.tcpi_rtt,
        .sending = info.tcpi_unacked > 0 || info.tcpi_notsent_bytes > 0};
}

/* Any limit on the rate makes Linux pace a connection, and the one that is set here is never
 * reached. If it cannot be set, the transfer is only slower. */
void transfer_pace_if_distant(int fd)
{
    struct tcp_info info = {.tcpi_state = 0};
    socklen_t len = sizeof(info);
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 && info.tcpi_min_rtt > DISTANT_US &&
        info.tcpi_min_rtt != UINT32_MAX)
        setsockopt(fd, SOL_SOCKET, SO_MAX_PACING_RATE, &(uint32_t){UINT32_MAX - 1},
                   sizeof(uint32_t));
}

size_t transfer_piece_bytes(size_t previous_bytes, uint64_t took_us, size_t most_bytes)
{
    const uint64_t fitting =
        previous_bytes * (uint64_t)PIECE_US / MAX(took_us, PIECE_US / PIECE_GROWTH);
    const size_t bytes = MAX(fitting / TRANSFER_FIRST_PIECE_BYTES, 1) * TRANSFER_FIRST_PIECE_BYTES;
    return MIN(bytes, most_bytes);
}
