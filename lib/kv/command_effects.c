/* What can be said about a command without applying it. */
#include <bsd/sys/endian.h>
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/hash.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/txn/txn_internal.h"

void command_changes(const struct entry *e, command_change_visitor *visit, void *argument)
{
    const struct command_change any = {.kind = COMMAND_CHANGES_ANY};
    struct command c;
    struct shard_step shard;
    struct command_write w;
    struct txn_step step;
    if (e->kind != RAFT_NORMAL || command_decode_quickly(e, &c) != 0)
        return;
    switch (c.op) {
    case COMMAND_PUT:
    case COMMAND_DELETE:
        visit(argument, &(struct command_change){COMMAND_CHANGES_KEY, c.key});
        break;
    case COMMAND_BATCH:
        while (command_write_next(&c.writes, &w))
            visit(argument, &(struct command_change){COMMAND_CHANGES_KEY, w.key});
        break;
    case COMMAND_TXN:
        if (auth_command_changes_rights(&c)) /* a read must see this before it is answered */
            visit(argument, &any);
        for (struct txn_walk walk = {.rest = {c.steps}}; txn_walk_next(&walk, &step);) {
            if (txn_step_writes_key(&step))
                visit(argument, &(struct command_change){COMMAND_CHANGES_KEY, step.key});
            if (txn_step_deletes_range(&step))
                visit(argument, &any);
        }
        break;
    case COMMAND_SHARD:
        if (shard_step_decode(c.shard, &shard) && shard.kind != SHARD_PURGE)
            visit(argument, &any); /* the owners, the shift or the rights may change */
        break;
    case COMMAND_STAGE:
    case COMMAND_MIRROR:                                /* the keys may change hands */
    case COMMAND_UPGRADE: visit(argument, &any); break; /* every row gains fields */
    case COMMAND_PREFER:
    case COMMAND_EXPIRE_SESSIONS:
    case COMMAND_INDEX_STEP:
    case COMMAND_TICK: break;
    }
}

enum command_need command_need(const struct command *c)
{
    struct command_write w;
    struct txn_step step;
    struct slice writes = c->writes;
    if (c->op == COMMAND_PUT || c->op == COMMAND_UPGRADE || mirror_step_rows(c->mirror) > 0 ||
        shard_step_adds(c->shard))
        return COMMAND_ADDS;
    while (c->op == COMMAND_BATCH && command_write_next(&writes, &w))
        if (w.op != COMMAND_DELETE)
            return COMMAND_ADDS;
    if (c->op != COMMAND_TXN || c->queue == QUEUE_LEAVE)
        return COMMAND_FREES;
    for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &step);) {
        if (step.kind == TXN_RENEW)
            return COMMAND_RENEWS;
        if (step.kind == TXN_PUT || step.kind == TXN_ADD || step.kind == TXN_GRANT ||
            (step.kind == TXN_INDEX && step.value.len > 0))
            return COMMAND_ADDS;
    }
    return COMMAND_FREES;
}

bool command_passes_keys(const struct command *c)
{
    struct txn_step step;
    if (c->op != COMMAND_TXN)
        return c->op == COMMAND_TICK;
    for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &step);)
        if (step.end.len > 0 || step.kind == TXN_REVOKE ||
            step.kind == TXN_COMPARE) /* a large value costs as much as many keys */
            return true;
    return false;
}

struct slice command_session(const struct command *c, char space[COMMAND_CLIENT_BYTES + 1])
{
    char hash[HEX128_BYTES];
    if (c->client.len == 0 || c->who.user <= AUTH_MEMBER)
        return c->client;
    snprintf(space, COMMAND_CLIENT_BYTES + 1, "%" PRIu64 ":%s", c->who.user,
             hex128(digest_bytes(c->client.data, c->client.len, 0), hash));
    return slice_str(space);
}

/* Fingerprints are stored in sessions, on disk and in snapshots, so the value for a given
 * request must never change. */
uint64_t command_fingerprint(const struct command *c)
{
    uint8_t head[1 + 1 + 8 + 8 + 8];
    if (c->op == COMMAND_TXN)
        return txn_fingerprint(c->steps);
    head[0] = (uint8_t)c->op;
    head[1] = (uint8_t)c->condition;
    le64enc(head + 2, c->expected);
    le64enc(head + 10, c->op == COMMAND_BATCH ? c->writes.len : c->key.len);
    le64enc(head + 18, c->value.len);
    uint64_t h = hash64(head, sizeof(head), 0);
    if (c->op == COMMAND_BATCH)
        return hash64(c->writes.data, c->writes.len, h);
    h = hash64(c->key.data, c->key.len, h);
    return hash64(c->value.data, c->value.len, h);
}
