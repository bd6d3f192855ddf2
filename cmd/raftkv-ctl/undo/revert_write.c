#include "cmd/raftkv-ctl/undo/revert_write.h"

#include <inttypes.h>

#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/client/coordinate.h"
#include "lib/kv/range.h"

enum { BODY_BYTES = 4 << 20 }; /* a node accepts this much JSON */

struct writer {
    struct ctl *c;
    struct plan_progress *at;
    struct key_progress *progress;
    struct receipt *receipt;
};

static void count_done(struct writer *w, const struct row *step)
{
    (*(step_deletes(step) ? &w->at->deleted : &w->at->put))++;
}

/* A key that differs from the plan may already be what the step wants, for example after an interruption. */
static int judge_changed(struct writer *w, const struct row *step, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    int code = client_get(w->c->client, step->key, true, &w->c->reply, err);
    if (code != 0 && code != ERR_NOT_FOUND)
        return code;
    if (step_deletes(step) ? code != 0
                           : code == 0 && slice_compare(ctl_body(w->c), step->value) == 0) {
        count_done(w, step);
        return 0;
    }
    w->at->changed++;
    progress_end(w->progress);
    ctl_note("%s: %s has changed since the plan was made, and is left alone", w->c->command->name,
             shown_bytes(step->key, shown));
    return 0;
}

/* ---- requests ---- */

/* A value may be too large for a transaction. */
static int send_one(struct ctl *c, const struct row *step, struct err *err)
{
    const enum command_condition condition = step->version ? CONDITION_VERSION : CONDITION_ABSENT;
    if (step_deletes(step))
        return client_delete(c->client, step->key, condition, step->version, &c->reply, err);
    if (step->lease)
        return client_put_leased(c->client, step->key, step->value,
                                 (struct client_life){.lease = step->lease}, condition,
                                 step->version, &c->reply, err);
    return client_put(c->client, step->key, step->value, condition, step->version, &c->reply, err);
}

static int put_transaction(struct json_writer *w, const struct row *steps, size_t count)
{
    json_begin(w, "if", JSON_OPEN_ARRAY);
    for (const struct row *s = steps; s < steps + count; s++)
        json_write_object(w, "key", json_bytes(s->key), "version", JSON_IF_NONZERO(s->version),
                          "absent", JSON_IF_TRUE(s->version == 0));
    json_end(w);
    json_fields(w, "then", JSON_OPEN_ARRAY);
    for (const struct row *s = steps; s < steps + count; s++) {
        if (step_deletes(s))
            json_write_object(w, "op", "delete", "key", json_bytes(s->key));
        else
            json_write_object(w, "op", "put", "key", json_bytes(s->key), "lease",
                              JSON_IF(s->lease, json_decimal(s->lease)), "value",
                              json_bytes(s->value));
    }
    return json_finish(w);
}

static int send_many(struct ctl *c, const struct row *steps, size_t count, struct err *err)
{
    struct buf body;
    buf_init(&body, BODY_BYTES);
    int code = put_transaction(JSON_TO(&body), steps, count);
    code = code ? code
                : client_txn_write(c->client, steps->key, slice_of(body.data, body.len), &c->reply,
                                   err);
    buf_release(&body);
    return code;
}

/* ---- refusals ---- */

/* A backup may have a value that this cluster does not accept. It must not block the other keys. */
static int pass_over(struct writer *w, const struct row *step, const struct err *why)
{
    char shown[SHOWN_KEY_BYTES];
    w->at->refused++;
    progress_end(w->progress);
    ctl_note("%s: %s is left alone: %s", w->c->command->name, shown_bytes(step->key, shown),
             why->text);
    return 0;
}

/* Removes the steps whose conditions the refusal names, and sets `*count` to the number that is left. */
static int drop_changed(struct writer *w, struct row *steps, size_t *count, struct err *err)
{
    struct reply_found found;
    size_t kept = 0;
    int code = 0;
    if (reply_found_decode(ctl_body(w->c), &found, nullptr) != 0)
        return 0;
    if (found.count >= *count) {
        const struct reply_condition *conditions =
            found.conditions + found.count - *count; /* after the fences */
        for (size_t i = 0; code == 0 && i < *count; i++) {
            if (conditions[i].held)
                steps[kept++] = steps[i];
            else
                code = judge_changed(w, &steps[i], err);
        }
        *count = kept;
    }
    reply_found_release(&found);
    return code;
}

/* Steps that are too large or span shards, or whose refusal names no key, are sent again in two halves. */
static int write_steps(struct writer *w, struct row *steps, size_t count, struct err *err)
{
    size_t before = count;
    int code = count == 0   ? 0
               : count == 1 ? send_one(w->c, steps, err)
                            : send_many(w->c, steps, count, err);
    if (code == 0) {
        w->at->writes += count > 0;
        w->at->version = count > 0 ? w->c->reply.version : w->at->version;
        if (count > 0)
            receipt_add_write(w->receipt, w->at->version);
        for (size_t i = 0; i < count; i++) {
            count_done(w, &steps[i]);
            receipt_add_key(w->receipt, steps[i].key);
        }
        return 0;
    }
    bool failed = code == ERR_PRECONDITION_FAILED && !reply_fence_failed(ctl_body(w->c));
    bool changed = failed || code == ERR_LEASE_UNKNOWN;
    if (count == 1 && code == ERR_TOO_LARGE)
        return pass_over(w, steps, err);
    if (count == 1)
        return changed ? judge_changed(w, steps, err) : code;
    if (!changed && code != ERR_TOO_LARGE && code != ERR_CROSS_SHARD)
        return code;
    code = failed ? drop_changed(w, steps, &count, err) : 0;
    if (code != 0 || count < before)
        return code ? code : write_steps(w, steps, count, err);
    code = write_steps(w, steps, count / 2, err);
    return code ? code : write_steps(w, steps + count / 2, count - count / 2, err);
}

/* Keys that have shared a lease also share its replacement. */
static int replace_lease(struct ctl *c, struct row *step, struct number_map *leases,
                         struct err *err)
{
    if (number_map_get(leases, step->lease) == 0) {
        int code = client_lease_grant_for(c->client, step->key, step->timestamp_ms, &c->reply, err);
        if (code != 0)
            return code;
        number_map_put(leases, step->lease, c->reply.lease);
    }
    step->lease = number_map_get(leases, step->lease);
    return 0;
}

int revert_write_chunk(struct ctl *c, struct plan *p, struct key_progress *progress,
                       struct number_map *leases, struct receipt *receipt, struct err *err)
{
    struct writer w = {c, &p->at, progress, receipt};
    struct row *steps = mem_calloc(p->chunk_steps, sizeof(*steps));
    struct slice rest = slice_of(p->chunk.data, p->chunk.len);
    int code = 0;
    for (uint32_t i = 0; code == 0 && i < p->chunk_steps; i++) {
        row_next(&rest, &steps[i]);
        code = step_needs_lease(&steps[i]) ? replace_lease(c, &steps[i], leases, err) : 0;
    }
    code = code ? code : write_steps(&w, steps, p->chunk_steps, err);
    mem_free(steps);
    return code;
}
