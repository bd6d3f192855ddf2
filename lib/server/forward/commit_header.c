#include "lib/server/forward/commit_header.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/opt.h"
#include "lib/member/maintenance.h"
#include "lib/server/server_internal.h"

const char *commit_header_write(const struct server *s, char out[COMMIT_HEADER_BYTES])
{
    const struct replica *replica = member_replica(s->member);
    size_t len = decimal(replica ? raft_term_current(replica_raft(replica)) : 0, out);
    out[len] = ':';
    decimal(replica ? raft_commit_index(replica_raft(replica)) : 0, out + len + 1);
    return out;
}

bool commit_header_parse(const char *value, uint64_t *term, uint64_t *index)
{
    const char *colon = strchr(value, ':');
    char digits[DECIMAL_BYTES];
    if (!colon || colon - value >= DECIMAL_BYTES)
        return false;
    snprintf(digits, sizeof(digits), "%.*s", (int)(colon - value), value);
    return opt_parse_uint(digits, term) == 0 && opt_parse_uint(colon + 1, index) == 0;
}

void commit_header_note(struct server *s, const char *value)
{
    uint64_t term, index;
    if (value && commit_header_parse(value, &term, &index))
        member_note_commit(s->member, index, term);
}
