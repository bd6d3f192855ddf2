/*
 * Describes the keys, users and members that a request concerns. Only the fields that are named here
 * reach the audit log, and none of them holds a value or a secret. A refused request has not been
 * validated, so its texts may have any length and any bytes.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/api/steps.h"
#include "lib/api/watch.h"
#include "lib/base/hash.h"
#include "lib/base/json_writer.h"
#include "lib/base/secret.h"
#include "lib/member/member.h"
#include "lib/server/audit/audit_internal.h"
#include "lib/server/server_internal.h"

/* ---- fields ---- */

/* A token that was typed in the place of a name or a key is cut off before its secret. */
static size_t shown_length(struct slice text)
{
    const size_t reach = AUDIT_TEXT_BYTES + SECRET_TOKEN_BYTES;
    size_t len = secret_token_find(text.data, text.len < reach ? text.len : reach);
    return len < AUDIT_TEXT_BYTES ? len : AUDIT_TEXT_BYTES;
}

void audit_text(struct buf *line, const char *name, struct slice text)
{
    struct slice shown = {text.data, shown_length(text)};
    for (int i = 0; i < 3 && shown.len < text.len && (text.data[shown.len] & 0xc0) == 0x80; i++)
        shown.len--;
    json_append(line, name, json_printable(shown));
    if (shown.len < text.len)
        json_append(line, JSON_FORMAT("%s_bytes", name), text.len);
}

void audit_word(struct buf *line, const char *name, const char *word)
{
    json_append(line, name, word);
}

void audit_number(struct buf *line, const char *name, uint64_t number)
{
    json_append(line, name, number);
}

void audit_id(struct buf *line, const char *name, uint64_t id)
{
    json_append(line, name, json_decimal(id));
}

static void put_given(struct buf *line, const char *name, struct slice text)
{
    if (text.len > 0)
        audit_text(line, name, text);
}

/* ---- the list of keys ---- */

struct keys {
    struct buf *line;
    bool refusal;
    uint64_t listed, omitted;
};

/* Begins an element, unless the line is full. */
static bool begin_key(struct keys *k, const char *op)
{
    if (k->line->len > (k->refusal ? AUDIT_REFUSAL_KEYS_BYTES : AUDIT_CHANGE_KEYS_BYTES)) {
        k->omitted++;
        return false;
    }
    struct json_writer *w = JSON_INSIDE(k->line, "{");
    if (k->listed++ == 0)
        json_fields(w, "keys", JSON_OPEN_ARRAY);
    else
        json_end(w);
    json_begin(w, "op", op);
    return true;
}

static void end_keys(const struct keys *k)
{
    if (k->listed > 0)
        json_finish(JSON_INSIDE(k->line, "[{"));
    if (k->omitted > 0)
        audit_number(k->line, "keys_omitted", k->omitted);
}

static bool list_span(struct keys *k, const char *op, struct span span)
{
    if (!begin_key(k, op))
        return false;
    audit_text(k->line, span.end.len > 0 ? "start" : "key", span.key);
    if (span.end.len != 1 || span.end.data[0] != 0)
        put_given(k->line, "end", span.end);
    return true;
}

static void list_key(struct keys *k, const char *op, struct slice key)
{
    list_span(k, op, (struct span){.key = key});
}

static void list_range(struct keys *k, const char *op, struct slice prefix, struct slice start,
                       struct slice end)
{
    if (!begin_key(k, op))
        return;
    if (prefix.data)
        audit_text(k->line, "prefix", prefix);
    put_given(k->line, "start", start);
    put_given(k->line, "end", end);
}

static void list_step(struct keys *k, const struct txn_step *step, bool nested)
{
    static const struct {
        const char *op;
        bool writes;
    } kinds[TXN_KINDS] = {
        [TXN_VERSION] = {"test", false}, [TXN_PRESENT] = {"test", false},
        [TXN_VALUE] = {"test", false},   [TXN_COMPARE] = {"test", false},
        [TXN_GET] = {"read", false},     [TXN_RANGE] = {"read", false},
        [TXN_PUT] = {"put", true},       [TXN_DELETE] = {"delete", true},
        [TXN_ADD] = {"add", true},       [TXN_CLEAR] = {"delete", true},
    };
    if (step->kind >= TXN_KINDS || step->part >= TXN_PARTS || !kinds[step->kind].op ||
        !(kinds[step->kind].writes || k->refusal) ||
        !list_span(k, kinds[step->kind].op, txn_span_of(step)))
        return;
    if (nested)
        json_append(k->line, "nested", true);
    else
        audit_word(k->line, "part", txn_part_names[step->part]);
}

/* Of a transaction that was applied, only the branch that ran is listed. */
static void list_txn(struct keys *k, const struct api_request *q, const struct apply_result *result)
{
    enum txn_part skipped = !result ? TXN_PARTS : result->existed ? TXN_ELSE : TXN_THEN;
    enum txn_part outermost = TXN_IF;
    struct txn_step step;
    for (size_t i = 0; !q->txn.encoded.data && i < q->txn.count; i++)
        if (q->txn.steps[i].part != skipped)
            list_step(k, &q->txn.steps[i], false);
    for (struct txn_walk walk = {.rest = {q->txn.encoded}}; txn_walk_next(&walk, &step);) {
        bool nested = walk.depth > (step.kind == TXN_NESTED ? 1U : 0U);
        outermost = nested ? outermost : step.part;
        if (outermost != skipped)
            list_step(k, &step, nested);
    }
}

static void list_batch(struct keys *k, struct slice writes)
{
    for (struct command_write w; command_write_next(&writes, &w);)
        list_key(k, w.op == COMMAND_PUT ? "put" : "delete", w.key);
}

/* The keys of a watch that has begun are gone, unless it had to wait. */
static void list_watch(struct keys *k, const struct api_call *call)
{
    const struct api_watch *w = call->request.watch;
    if (call->guard.passed && !call->guard.copies)
        return;
    if (w->key.len > 0)
        list_key(k, "read", w->key);
    else
        list_range(k, "read", w->prefix, w->start, w->end);
}

static void put_keys(struct buf *line, const struct api_call *call,
                     const struct api_response *response, bool refusal)
{
    const struct api_request *q = &call->request;
    const struct api_scan *scan = &q->scan;
    struct keys k = {.line = line, .refusal = refusal};
    switch (operations[operation_of(q)].audit.keys) {
    case KEYS_NONE: break;
    case KEYS_READ: list_key(&k, "read", q->key); break;
    case KEYS_PUT: list_key(&k, "put", q->key); break;
    case KEYS_DELETE: list_key(&k, "delete", q->key); break;
    case KEYS_ADD: list_key(&k, "add", q->key); break;
    case KEYS_READ_RANGE:
        if (!scan->cursor.data)
            list_range(&k, "read", scan->prefix, scan->start, scan->end);
        break;
    case KEYS_DELETE_RANGE: list_range(&k, "delete", scan->prefix, scan->start, scan->end); break;
    case KEYS_READ_SPAN: list_span(&k, "read", q->range.span); break;
    case KEYS_BATCH: list_batch(&k, q->batch.writes); break;
    case KEYS_TXN: list_txn(&k, q, response->error ? nullptr : response->written); break;
    case KEYS_WATCH: list_watch(&k, call); break;
    }
    /* A refusal precedes the check of their number, and a front end only counts those beyond the limit. */
    for (size_t i = 0; refusal && i < q->fence_count && i < TXN_FENCES_MAX; i++)
        list_key(&k, "test", q->fences[i].key);
    end_keys(&k);
}

/* ---- other subjects ---- */

static void put_auth_change(struct buf *line, const struct auth_change *c,
                            const struct api_response *response)
{
    static const char *const actions[AUTH_ACTIONS] = {[AUTH_ENABLE] = "enable",
                                                      [AUTH_DISABLE] = "disable",
                                                      [AUTH_USER_ADD] = "user_add",
                                                      [AUTH_USER_PASSWORD] = "user_password",
                                                      [AUTH_USER_REMOVE] = "user_remove",
                                                      [AUTH_USER_GRANT] = "user_grant",
                                                      [AUTH_USER_REVOKE] = "user_revoke",
                                                      [AUTH_ROLE_ADD] = "role_add",
                                                      [AUTH_ROLE_REMOVE] = "role_remove",
                                                      [AUTH_ROLE_GRANT] = "role_grant",
                                                      [AUTH_ROLE_SET] = "role_set",
                                                      [AUTH_ROLE_REVOKE] = "role_revoke",
                                                      [AUTH_TOKEN_ADD] = "token_create",
                                                      [AUTH_TOKEN_REVOKE] = "token_revoke",
                                                      [AUTH_LOGIN] = "login"};
    static const char *const accesses[] = {nullptr, "read", "write", "readwrite"};
    const char *access = accesses[c->access & (AUTH_READ | AUTH_WRITE)];
    struct keys k = {.line = line};
    if (c->action < AUTH_ACTIONS && actions[c->action])
        audit_word(line, "action", actions[c->action]);
    put_given(line, "target_user", c->user);
    put_given(line, "role", c->role);
    if (access)
        list_span(&k, access, c->span);
    end_keys(&k);
    if (c->action == AUTH_TOKEN_REVOKE)
        audit_id(line, "target_token", c->number);
    else if (!response->error && response->auth_change.token)
        audit_id(line, "target_token", response->auth_change.token_id);
    if (!response->error)
        audit_number(line, "version", response->auth_change.version);
}

static void put_member_change(struct buf *line, const struct api_change_request *c)
{
    put_given(line, "member", c->member);
    if (c->node) {
        audit_text(line, "new_member", slice_str(c->node->name));
        if (!strchr(c->node->url, '@')) /* such a URL is invalid, and may hold a password */
            audit_text(line, "url", slice_str(c->node->url));
    }
    put_given(line, "zone", c->zone);
    if (c->force)
        json_append(line, "force", true);
}

static void put_mirror_change(struct buf *line, const struct mirror_step *step,
                              const struct api_response *response)
{
    static const char *const actions[MIRROR_STEPS] = {[MIRROR_FOLLOW] = "follow",
                                                      [MIRROR_OFFER] = "offer",
                                                      [MIRROR_SEAL] = "switch",
                                                      [MIRROR_PROMOTE] = "promote",
                                                      [MIRROR_STOP] = "stop"};
    const struct api_mirror *m = response->error ? nullptr : response->mirror;
    const struct digest partner = step->urls.len == 0 && m ? m->side.partner : step->partner;
    char id[HEX128_BYTES];
    audit_word(line, "action", actions[step->kind]);
    if (!digest_equal(partner, (struct digest){}))
        audit_word(line, "partner", hex128(partner, id));
    put_given(line, "urls", step->urls);
    if (step->above > 0)
        audit_number(line, "above_version", step->above);
    if (m)
        audit_number(line, "version", m->side.version);
}

static void put_shard_change(struct buf *line, const struct shard_step *step)
{
    char id[HEX128_BYTES];
    audit_word(line, "action", shard_step_names[step->kind]);
    if (step->urls.len > 0)
        audit_word(line, "partner", hex128(step->partner, id));
    if (step->id > 0)
        audit_number(line, "move", step->id);
    put_given(line, "urls", step->urls);
    put_given(line, "start", step->start);
    put_given(line, "end", step->end);
}

static void put_fault(struct buf *line, const struct api_fault *fault)
{
    struct buf text;
    buf_init(&text, AUDIT_TEXT_BYTES);
    member_fault_text(fault, &text);
    audit_text(line, "fault", slice_of(text.data, text.len));
    buf_release(&text);
}

static void put_write(struct buf *line, const struct api_request *q,
                      const struct api_response *response)
{
    const struct txn_result *first = response->error ? nullptr : response->first;
    uint64_t lease = first && q->op == API_LEASE_GRANT ? first->row.lease : q->lease;
    if (lease != 0 && !(q->op == API_ADD && api_is_keep_lease(lease)))
        audit_id(line, "lease", lease);
    if (q->ttl_ms != 0)
        audit_number(line, "ttl_ms", q->ttl_ms);
    if (first && (q->op == API_DELETE_RANGE || q->op == API_LEASE_REVOKE))
        audit_number(line, "deleted", first->number);
    if (q->op == API_COMPACT || q->op == API_ADVANCE)
        audit_id(line, "target_version", q->version);
    if (!response->error && response->written)
        audit_number(line, "version", response->written->version);
}

static void put_index_change(struct buf *line, const struct api_request *q,
                             const struct api_response *response)
{
    put_given(line, "index_name", q->index.name);
    if (q->op == API_INDEX_CREATE) {
        audit_text(line, "prefix", q->index.prefix);
        audit_text(line, "pointer", q->index.path);
        if (q->index.type < INDEX_TYPES)
            audit_word(line, "type", index_type_names[q->index.type]);
    }
    put_write(line, q, response);
}

void audit_subject(struct buf *line, const struct api_call *call,
                   const struct api_response *response, bool refusal)
{
    const struct api_request *q = &call->request;
    put_keys(line, call, response, refusal);
    switch (operations[operation_of(q)].audit.fields) {
    case FIELDS_NONE: break;
    case FIELDS_WRITE: put_write(line, q, response); break;
    case FIELDS_LEASE: audit_id(line, "lease", q->lease); break;
    case FIELDS_INDEX_CHANGE: put_index_change(line, q, response); break;
    case FIELDS_INDEX_NAME: put_given(line, "index_name", q->index.name); break;
    case FIELDS_LOOKUP: /* its bounds are parts of values */
        put_given(line, "index_name", q->scan.index);
        break;
    case FIELDS_PATH: put_given(line, "path", q->key); break;
    case FIELDS_AUTH_READ:
        put_given(line, q->auth_read.subject == API_AUTH_ROLE ? "role" : "target_user",
                  q->auth_read.name);
        break;
    case FIELDS_AUTH_CHANGE: put_auth_change(line, &q->auth_change.change, response); break;
    case FIELDS_MEMBER_CHANGE: put_member_change(line, &q->change); break;
    case FIELDS_SHARD_CHANGE: put_shard_change(line, &q->shard_change); break;
    case FIELDS_MIRROR_CHANGE: put_mirror_change(line, &q->mirror, response); break;
    case FIELDS_BACKUP:
        audit_number(line, "index", q->backup.index);
        audit_number(line, "offset", q->backup.offset);
        break;
    case FIELDS_LOG:
        audit_number(line, "after", q->log.after);
        if (q->log.archive != 0)
            audit_word(line, "archive", hex64(q->log.archive, (char[HEX64_BYTES]){}));
        break;
    case FIELDS_ARCHIVE:
        audit_word(line, "archive", hex64(q->log.archive, (char[HEX64_BYTES]){}));
        break;
    case FIELDS_FAULT: put_fault(line, q->fault); break;
    case FIELDS_FAULT_ID: audit_id(line, "fault_id", q->fault_id); break;
    }
}
