/*
 * The rule by which every transfer between programs ends: it fails only when it is silent.
 *
 * A transfer has a deadline, and each byte that moves postpones it by a millisecond. The deadline never lies further ahead
 * than the permitted silence, which grows with the round trip and with the time that a repetition would lose. A transfer
 * therefore lasts as long as the link needs, unless it stops or averages less than 1 kB/s.
 */
#ifndef RAFTKV_NET_TRANSFER_H
#define RAFTKV_NET_TRANSFER_H

#include <stddef.h>
#include <stdint.h>

enum {
    TRANSFER_SILENCE_MS = 2000,       /* for a peer that normally answers at once */
    TRANSFER_DISK_SILENCE_MS = 10000, /* for one that first reads or writes a megabyte */
    TRANSFER_FIRST_PIECE_BYTES = 32 << 10,
    /* A write that stores a page may take a millisecond longer for so many bytes. If it timed out while it was being
     * replicated, the page would be fetched and replicated again. */
    TRANSFER_STORED_BYTES_A_MS = 2,
};

struct transfer_meter {
    uint64_t began_us, silence_us;
    uint64_t deadline_us;
    uint64_t bytes; /* as in the latest sample; 0 before the first */
};

struct transfer_sample {
    uint64_t bytes;         /* moved in either direction so far, from any starting count */
    uint64_t idle_us;       /* since the last of them */
    uint64_t round_trip_us; /* 0 if it is not known */
    bool sending;           /* the peer has not acknowledged all that was sent */
};

struct transfer_meter transfer_begin(uint32_t silence_ms, uint64_t now_us);
/* Updates the deadline. Returns whether bytes have moved since the previous sample. */
bool transfer_note(struct transfer_meter *t, const struct transfer_sample *sample, uint64_t now_us);
/* Asks the kernel about a TCP connection. All fields are 0 if `fd` is none. */
struct transfer_sample transfer_sample_of(int fd);

/* Lets the kernel spread the packets of a connection over its round trip, if that is long. Each request or reply would otherwise
 * begin with a burst, so TCP could use no more of a link than its queue holds. `fd` must be connected. */
void transfer_pace_if_distant(int fd);

/* Returns the size of the next piece of a file, given that the previous one took `took_us` from its start to the start of this
 * one. Pieces then take a second or two on any link, so that whoever sees only whole pieces sees progress. `previous_bytes`
 * is 0 for the first piece. The result is `most_bytes`, or a smaller multiple of TRANSFER_FIRST_PIECE_BYTES. */
size_t transfer_piece_bytes(size_t previous_bytes, uint64_t took_us, size_t most_bytes);

#endif
