/* See former_timeout.h. */
#include "lib/member/former_timeout.h"

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/member/member_internal.h"
#include "lib/member/members_file.h"

enum { ASSUMED_MS = 500, STORED_MS_MAX = 60000 /* no node accepts a longer timeout */ };

struct former_timeout {
    struct members_file *file;
    uint64_t former_ms;
    uint64_t lower_at_us; /* when the file may get the present timeout; UINT64_MAX if it has that */
    char present[24];
};

static uint64_t read_stored(struct members_file *file)
{
    uint64_t ms = 0;
    const bool valid = opt_parse_uint(members_file_read(file), &ms) == 0 && ms <= STORED_MS_MAX;
    return valid ? ms : ASSUMED_MS;
}

struct former_timeout *former_timeout_open(struct member *me, bool has_promised)
{
    struct former_timeout *t = mem_zalloc(sizeof(*t));
    const uint64_t present_ms = me->options.election_timeout_ms;
    t->file = members_file_new(me, "raft.timeout", nullptr);
    t->former_ms = read_stored(t->file);
    t->lower_at_us = UINT64_MAX;
    snprintf(t->present, sizeof(t->present), "%" PRIu64, present_ms);
    if (t->former_ms > present_ms && has_promised) {
        t->lower_at_us = clock_now_us() + t->former_ms * 1000;
        log_info("election timeout shortened",
                 "former_ms=%" PRIu64 " note=\"this node does not vote before the former timeout "
                 "has passed, because a read lease may last that long\"",
                 t->former_ms);
    } else if (t->former_ms != present_ms) {
        members_file_store(t->file, t->present);
    }
    return t;
}

uint64_t former_timeout_us(const struct former_timeout *t)
{
    return t->former_ms * 1000;
}

void former_timeout_poll(struct former_timeout *t, uint64_t now_us)
{
    if (t && now_us >= t->lower_at_us)
        members_file_write(t->file, t->present);
}

void former_timeout_close(struct former_timeout *t)
{
    if (!t)
        return;
    t->lower_at_us = UINT64_MAX;
    members_file_close(t->file);
}

void former_timeout_free(struct former_timeout *t)
{
    if (t)
        members_file_free(t->file);
    mem_free(t);
}
