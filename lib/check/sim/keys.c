/* The keys and values that clients write, and the command for a record. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

/* The keys, in ascending order. Some are prefixes of others, some share long prefixes, and some
 * contain the bytes 0x00 and 0xff. */
#define KEY(text) {(const uint8_t *)(text), sizeof(text) - 1}
static const struct slice keys[SIM_KEYS_MAX] = {
    KEY("\0"),
    KEY("a"),
    KEY("a\0"),
    KEY("a\0\0"),
    KEY("a\1"),
    KEY("ab"),
    KEY("a\377"),
    KEY("a\377\377"),
    KEY("b"),
    KEY("b/in/common/"),
    KEY("b/in/common/1"),
    KEY("b/in/common/1/and/more/x"),
    KEY("b/in/common/1/and/more/y"),
    KEY("b/in/common/2"),
    KEY("b/in/coo"),
    KEY("b/in/coo1"),
    KEY("b/in/coo2"),
    KEY("c"),
    KEY("\177"),
    KEY("\200"),
    KEY("\376\377"),
    KEY("\377"),
    KEY("\377\0"),
    KEY("\377\377"),
};
#undef KEY

struct slice sim_key(uint32_t key)
{
    return key < SIM_KEYS_MAX ? keys[key] : (struct slice){};
}

bool sim_key_is(struct slice text, uint32_t key)
{
    return text.len == keys[key].len && memcmp(text.data, keys[key].data, text.len) == 0;
}

uint32_t sim_key_number(struct slice text)
{
    uint32_t key = 0;
    while (key < SIM_KEYS_MAX && !sim_key_is(text, key))
        key++;
    return key;
}

/* Unless a value is a document, it consists of its record's number, repeated. */
static struct slice value_make(const struct sim_record *r, uint64_t record,
                               uint8_t out[SIM_VALUE_BYTES])
{
    const uint32_t bytes = r->value_bytes;
    if (r->document)
        return sim_document_text(r->document);
    ASSERT(bytes <= SIM_VALUE_BYTES);
    for (uint32_t i = 0; i < bytes; i += sizeof(record))
        memcpy(out + i, &record, sizeof(record));
    return slice_of(out, bytes);
}

struct slice sim_value_text(const struct sim *s, struct sim_value value,
                            uint8_t out[SIM_VALUE_BYTES])
{
    if (value.numeric)
        return slice_of(out,
                        (size_t)snprintf((char *)out, SIM_VALUE_BYTES, "%" PRId64, value.number));
    return value.record > 0 ? value_make(&s->model.records[value.record], value.record, out)
                            : slice_of(out, 0);
}

bool sim_value_is(const struct sim *s, struct slice text, struct sim_value value)
{
    uint8_t digits[SIM_VALUE_BYTES];
    const size_t word = sizeof(value.record);
    if (value.numeric || s->model.records[value.record].document)
        return slice_compare(text, sim_value_text(s, value, digits)) == 0;
    if (text.len != s->model.records[value.record].value_bytes)
        return false;
    return text.len == 0 || (memcmp(text.data, &value.record, word) == 0 &&
                             memcmp(text.data, text.data + word, text.len - word) == 0);
}

enum command_need sim_need(const struct sim_record *r)
{
    if (r->kind == SIM_TXN)
        return sim_txn_need(r->txn);
    return r->kind == SIM_DELETE || r->kind == SIM_PREFER || r->kind == SIM_MIRROR ||
                   (r->kind == SIM_SHARD && r->shard.kind != SHARD_IMPORT) ||
                   (r->kind == SIM_BATCH && r->deletes + 1 == 1u << r->span)
               ? COMMAND_FREES
               : COMMAND_ADDS;
}

/* Formats a client id such as "c17", writing backwards from the end of `out`. */
struct slice sim_client_id(uint32_t name, char out[COMMAND_CLIENT_BYTES])
{
    size_t at = COMMAND_CLIENT_BYTES;
    for (; name > 0; name /= 10)
        out[--at] = (char)('0' + name % 10);
    out[--at] = 'c';
    return slice_of(&out[at], COMMAND_CLIENT_BYTES - at);
}

void sim_command_make(const struct sim *s, struct sim_command *out, const struct sim_record *r,
                      uint64_t record)
{
    struct command *c = &out->command;
    struct slice value = value_make(r, record, out->value);
    *c = (struct command){.condition = r->condition,
                          .expected = r->expected,
                          .seq = r->seq,
                          .has_since = r->has_since,
                          .since = r->since,
                          .who = r->who};
    if (r->session > 0)
        c->client = sim_client_id(s->model.sessions[r->session].name, out->client);
    buf_init(&out->writes, LIMIT_BATCH_BYTES);
    if (r->kind == SIM_UPGRADE || r->kind == SIM_PREFER) {
        c->op = r->kind == SIM_UPGRADE ? COMMAND_UPGRADE : COMMAND_PREFER;
        c->format = r->kind == SIM_UPGRADE ? STATE_FORMAT_7 : 0;
        c->zone = slice_str(sim_zone_name(r->kind == SIM_PREFER ? r->key : 0));
        c->who = (struct identity){};
        return;
    }
    if (r->kind == SIM_MIRROR) {
        sim_mirror_encode(&r->step, &out->writes);
        c->op = COMMAND_MIRROR;
        c->mirror = slice_of(out->writes.data, out->writes.len);
        return;
    }
    if (r->kind == SIM_SHARD) {
        sim_shard_encode(s, &r->shard, &out->writes);
        c->op = COMMAND_SHARD;
        c->shard = slice_of(out->writes.data, out->writes.len);
        return;
    }
    if (r->kind == SIM_TXN) {
        sim_txn_encode(s, r->txn, &out->writes);
        c->op = COMMAND_TXN;
        c->steps = slice_of(out->writes.data, out->writes.len);
        c->queue = r->txn->queue;
        c->waiter = r->txn->waiter;
        return;
    }
    if (r->kind != SIM_BATCH) {
        c->op = r->kind == SIM_PUT ? COMMAND_PUT : COMMAND_DELETE;
        c->key = keys[r->key];
        c->value = value;
        return;
    }
    for (uint32_t i = 0; i < r->span; i++) {
        bool deletes = r->deletes >> i & 1;
        struct command_write w = {.op = deletes ? COMMAND_DELETE : COMMAND_PUT,
                                  .key = keys[r->key + i],
                                  .value = deletes ? slice_of(nullptr, 0) : value};
        ASSERT(command_write_append(&out->writes, &w) == 0);
    }
    c->op = COMMAND_BATCH;
    c->write_count = r->span;
    c->writes = slice_of(out->writes.data, out->writes.len);
}
