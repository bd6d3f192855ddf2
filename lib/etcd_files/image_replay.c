/*
 * Applies the entries of etcd's log as a restarted etcd does. etcd logs a request before it judges it, so an
 * entry may be refused for a permission, a lease or an alarm. Only an entry that changes a key takes a revision.
 *
 * An entry that fails a check which only some releases make is applied on trial. If it has any effect, its outcome
 * depends on the release, and the replay fails.
 */
#include <inttypes.h>

#include "lib/etcd_files/etcd_image_internal.h"
#include "lib/etcd_files/release.h"
#include "lib/kv/lease/lease.h"

enum { TXN_DEPTH_MAX = 128, PLAN_BYTES_MAX = 16 << 20 };

/* One write of a transaction. */
struct planned {
    uint32_t which;
    struct slice request;
};

struct replay {
    struct etcd_image *image;
    struct scratch *scratch;
    const struct wal_entry *entry;
    struct disk_request request;
    unsigned version;     /* of the cluster */
    bool two_alarms;      /* both kinds were raised, and one of them still is */
    bool changed;         /* the entry has changed a key */
    bool changed_other;   /* it has changed something else that is converted */
    const char *disputed; /* why some releases would have refused it, or NULL */
    struct buf plan;      /* struct planned */
    /* The first error. A malformed message then reads as an empty one. */
    int code;
    struct err *err;
};

static void fail(struct replay *r, int code, const char *why)
{
    const struct dir_file *f = &r->image->dir->log.segments[r->entry->segment];
    if (r->code == 0)
        r->code = err_set(r->err, code, "%s: entry %" PRIu64 " %s", f->path, r->entry->index, why);
}

static bool decode(struct replay *r, struct slice in, const struct protobuf_message *m, void *out)
{
    if (!disk_decode(in, m, out))
        fail(r, ERR_CORRUPT, "is malformed");
    return r->code == 0;
}

static bool tick(struct replay *r)
{
    struct etcd_image *i = r->image;
    uint64_t applied = i->dir->applied.index;
    if (r->code == 0)
        r->code = image_tick(i, IMAGE_REPLAYING, r->entry->index - applied,
                             i->options.index - applied, r->err);
    return r->code == 0;
}

/* ---- checks; a release makes one only if it follows all of the `rules` ---- */

/* Returns false if the entry is certainly refused. */
static bool require(struct replay *r, unsigned rules, bool holds)
{
    const char *disputed = holds ? nullptr : release_dispute(r->version, rules);
    if (!r->disputed)
        r->disputed = disputed;
    return holds || disputed;
}

static bool require_right(struct replay *r, unsigned rules, bool holds)
{
    return require(r, r->image->alarm_count > 0 ? rules | RULE_RIGHTS_IN_ALARM : rules, holds);
}

static bool allow(struct replay *r, unsigned rules, unsigned access, struct slice key,
                  struct slice end)
{
    return require_right(r, rules,
                         accounts_allow(&r->image->accounts, &r->request.header, access, key, end));
}

static bool allow_key(struct replay *r, unsigned rules, unsigned access, struct slice key)
{
    return allow(r, rules, access, key, slice_of(nullptr, 0));
}

static bool lacks_alarm(struct replay *r, unsigned rules, enum etcd_alarm_type type)
{
    return require(r, r->two_alarms ? rules | RULE_TWO_ALARMS : rules,
                   !image_has_alarm(r->image, type));
}

/* ---- keys ---- */

static void visit_range(struct replay *r, struct slice key, struct slice end,
                        scratch_visitor *visit, void *argument)
{
    struct scratch_row row;
    if (end.len > 0) {
        end.len = end.len == 1 && end.data[0] == 0 ? 0 : end.len;
        scratch_keys(r->scratch, key, end, UINT64_MAX, visit, argument);
    } else if (scratch_get(r->scratch, key, &row)) {
        visit(argument, &row);
    }
}

static bool delete_key(void *replay, const struct scratch_row *row)
{
    struct replay *r = replay;
    scratch_add(r->scratch, &(struct scratch_row){.key = row->key,
                                                  .revision = (uint64_t)r->image->revision + 1});
    r->changed = true;
    return tick(r);
}

static bool may_delete(struct replay *r, unsigned rules, const struct etcd_delete_range_request *d)
{
    return allow(r, rules, AUTH_WRITE, d->key, d->range_end) &&
           (!d->prev_kv || allow(r, rules, AUTH_READ, d->key, d->range_end));
}

static bool can_put(struct replay *r, const struct etcd_put_request *p)
{
    struct scratch_row row;
    if (p->key.len == 0)
        fail(r, ERR_CORRUPT, "puts an empty key");
    return r->code == 0 && (p->lease == 0 || scratch_has_lease(r->scratch, p->lease)) &&
           (!(p->ignore_value || p->ignore_lease) || scratch_get(r->scratch, p->key, &row));
}

static void put_key(struct replay *r, const struct etcd_put_request *p)
{
    struct scratch_row row;
    bool exists = scratch_get(r->scratch, p->key, &row);
    if (!exists && (p->ignore_value || p->ignore_lease))
        return;
    row.revision = (uint64_t)r->image->revision + 1;
    row.created = exists ? row.created : row.revision;
    row.writes += row.writes < INT64_MAX;
    row.lease = p->ignore_lease ? row.lease : p->lease;
    if (!p->ignore_value)
        row.value =
            (struct scratch_value){.file = 1 + r->entry->segment, .len = (uint32_t)p->value.len};
    if (!p->ignore_value && p->value.len > 0)
        row.value.offset = r->entry->offset + (uint64_t)(p->value.data - r->entry->data.data);
    scratch_add(r->scratch, &row);
    r->changed = true;
}

/* ---- leases ---- */

struct lease_check {
    struct replay *replay;
    bool allowed;
};

static bool check_lease_key(void *check, const struct scratch_row *row)
{
    struct lease_check *c = check;
    c->allowed = accounts_allow(&c->replay->image->accounts, &c->replay->request.header, AUTH_WRITE,
                                row->key, slice_of(nullptr, 0));
    return c->allowed;
}

/* Using a lease needs the right to write all of its keys. Root lacks that only if its login is stale, which later
 * releases overlook. */
static bool may_use_lease(struct replay *r, unsigned rules, int64_t id)
{
    const struct accounts *a = &r->image->accounts;
    struct lease_check c = {r, true};
    bool admin = accounts_is_admin(a, &r->request.header);
    if (id != 0 && a->enabled && (!admin || r->request.header.auth_revision < a->revision))
        scratch_lease_keys(r->scratch, id, slice_of(nullptr, 0), check_lease_key, &c);
    if (!admin)
        return require_right(r, rules, c.allowed);
    require(r, RULE_FRESH_ROOT, c.allowed);
    return true;
}

static void apply_grant(struct replay *r)
{
    struct etcd_lease_grant_request g = {};
    if (decode(r, r->request.body, &etcd_lease_grant_request_message, &g) &&
        lacks_alarm(r, 0, ETCD_ALARM_NOSPACE) && g.id != 0 &&
        g.ttl <= (int64_t)(LEASE_TTL_CEILING_MS / 1000)) {
        r->changed_other = !scratch_has_lease(r->scratch, g.id);
        scratch_grant(r->scratch, g.id, g.ttl < IMAGE_TTL_MIN_S ? IMAGE_TTL_MIN_S : g.ttl);
    }
}

static void apply_revoke(struct replay *r)
{
    struct etcd_lease_revoke_request v = {};
    if (decode(r, r->request.body, &etcd_lease_revoke_request_message, &v) &&
        scratch_has_lease(r->scratch, v.id) && may_use_lease(r, 0, v.id)) {
        scratch_lease_keys(r->scratch, v.id, slice_of(nullptr, 0), delete_key, r);
        scratch_revoke(r->scratch, v.id);
        r->changed_other = true;
    }
}

/* ---- comparisons ---- */

struct comparison {
    struct replay *replay;
    struct etcd_compare compare;
    bool found, holds;
};

static int order_of(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

/* An operand that does not belong to the target reads as 0 or empty, as it does for etcd. */
static bool compare_row(void *comparison, const struct scratch_row *row)
{
    struct comparison *c = comparison;
    struct replay *r = c->replay;
    const struct etcd_compare *with = &c->compare;
    struct slice value;
    int order = 0;
    switch (with->target) {
    case ETCD_TARGET_VERSION: order = order_of((int64_t)row->writes, with->version); break;
    case ETCD_TARGET_CREATE: order = order_of((int64_t)row->created, with->create_revision); break;
    case ETCD_TARGET_MOD: order = order_of((int64_t)row->revision, with->mod_revision); break;
    case ETCD_TARGET_LEASE: order = order_of(row->lease, with->lease); break;
    case ETCD_TARGET_VALUE:
        r->code = image_value(r->image, row->value, &value, r->err);
        order = slice_compare(value, with->value);
        break;
    default: break;
    }
    c->found = true;
    c->holds = with->result == ETCD_COMPARE_EQUAL       ? order == 0
               : with->result == ETCD_COMPARE_NOT_EQUAL ? order != 0
               : with->result == ETCD_COMPARE_GREATER
                   ? order > 0
                   : with->result != ETCD_COMPARE_LESS || order < 0;
    return c->holds && tick(r);
}

static bool compares_hold(struct replay *r, struct slice txn)
{
    for (struct slice bytes; protobuf_next(&txn, ETCD_TXN_COMPARE, &bytes);) {
        struct comparison c = {.replay = r};
        if (!decode(r, bytes, &etcd_compare_message, &c.compare))
            return false;
        visit_range(r, c.compare.key, c.compare.range_end, compare_row, &c);
        if (!c.found && c.compare.target != ETCD_TARGET_VALUE)
            compare_row(&c, &(struct scratch_row){});
        if (!c.holds)
            return false;
    }
    return true;
}

/* ---- transactions ---- */

/* The rights that a put needs besides that to write its key. */
static bool may_use_options(struct replay *r, unsigned rules, const struct etcd_put_request *p)
{
    return (!p->prev_kv || allow_key(r, rules, AUTH_READ, p->key)) &&
           may_use_lease(r, rules, p->lease);
}

static bool may_run_txn(struct replay *r, struct slice txn, unsigned depth);

static bool may_run(struct replay *r, struct slice bytes, unsigned depth)
{
    struct etcd_request_op op = {};
    struct etcd_range_request range = {};
    struct etcd_put_request put = {};
    struct etcd_delete_range_request del = {};
    unsigned rules = depth > 0 ? RULE_NESTED_RIGHTS : 0;
    if (!decode(r, bytes, &etcd_request_op_message, &op))
        return false;
    switch (op.which) {
    case ETCD_OP_RANGE:
        return decode(r, op.request_range, &etcd_range_request_message, &range) &&
               allow(r, depth > 0 ? rules : RULE_OUTER_RANGES, AUTH_READ, range.key,
                     range.range_end);
    case ETCD_OP_PUT:
        return decode(r, op.request_put, &etcd_put_request_message, &put) &&
               allow_key(r, rules, AUTH_WRITE, put.key) &&
               may_use_options(r, rules | RULE_TXN_PUT_RIGHTS, &put) &&
               lacks_alarm(r, depth > 0 ? RULE_NESTED_QUOTA : 0, ETCD_ALARM_NOSPACE);
    case ETCD_OP_DELETE_RANGE:
        return decode(r, op.request_delete_range, &etcd_delete_range_request_message, &del) &&
               may_delete(r, rules, &del);
    case ETCD_OP_TXN: return may_run_txn(r, op.request_txn, depth + 1);
    default: return true;
    }
}

/* Checks the permissions for both branches. */
static bool may_run_txn(struct replay *r, struct slice txn, unsigned depth)
{
    struct etcd_txn_request counts = {};
    if (depth > TXN_DEPTH_MAX)
        fail(r, ERR_TOO_LARGE, "nests its transactions too deeply; start etcd and stop it cleanly");
    bool allowed = decode(r, txn, &etcd_txn_request_message, &counts);
    for (struct slice rest = txn, bytes;
         allowed && protobuf_next(&rest, ETCD_TXN_COMPARE, &bytes);) {
        struct etcd_compare c = {};
        allowed = decode(r, bytes, &etcd_compare_message, &c) &&
                  allow(r, depth > 0 ? RULE_NESTED_RIGHTS : 0, AUTH_READ, c.key, c.range_end);
    }
    for (uint32_t branch = ETCD_TXN_SUCCESS; branch <= ETCD_TXN_FAILURE; branch++)
        for (struct slice rest = txn, bytes; allowed && protobuf_next(&rest, branch, &bytes);)
            allowed = may_run(r, bytes, depth);
    return allowed;
}

static bool can_read(struct replay *r, struct slice bytes)
{
    struct etcd_range_request range = {};
    return decode(r, bytes, &etcd_range_request_message, &range) &&
           (range.revision == 0 ||
            (range.revision <= r->image->revision && range.revision >= r->image->compacted));
}

static bool plan_write(struct replay *r, uint32_t which, struct slice request)
{
    const struct planned write = {which, request};
    if (buf_append(&r->plan, &write, sizeof(write)) != 0)
        fail(r, ERR_TOO_LARGE, "has too many operations; start etcd and stop it cleanly");
    return r->code == 0;
}

/* Lists the writes of the chosen branches. All comparisons and checks see the state before the entry. */
static bool plan_txn(struct replay *r, struct slice txn, bool nested)
{
    uint32_t branch = compares_hold(r, txn) ? ETCD_TXN_SUCCESS : ETCD_TXN_FAILURE;
    bool valid = r->code == 0;
    for (struct slice bytes; valid && protobuf_next(&txn, branch, &bytes);) {
        struct etcd_request_op op = {};
        struct etcd_put_request put = {};
        valid = decode(r, bytes, &etcd_request_op_message, &op);
        if (op.which == ETCD_OP_RANGE)
            valid = require(r, nested ? 0 : RULE_OUTER_RANGES, can_read(r, op.request_range));
        else if (op.which == ETCD_OP_PUT)
            valid = decode(r, op.request_put, &etcd_put_request_message, &put) &&
                    can_put(r, &put) && plan_write(r, op.which, op.request_put);
        else if (op.which == ETCD_OP_DELETE_RANGE)
            valid = plan_write(r, op.which, op.request_delete_range);
        else if (op.which == ETCD_OP_TXN)
            valid = plan_txn(r, op.request_txn, true);
    }
    return valid;
}

static void apply_txn(struct replay *r)
{
    buf_clear(&r->plan);
    if (!may_run_txn(r, r->request.body, 0) || !plan_txn(r, r->request.body, false))
        return;
    const struct planned *writes = (const void *)r->plan.data;
    for (size_t n = 0; n < r->plan.len / sizeof(*writes); n++) {
        struct etcd_put_request put = {};
        struct etcd_delete_range_request del = {};
        if (writes[n].which == ETCD_OP_PUT) {
            if (decode(r, writes[n].request, &etcd_put_request_message, &put))
                put_key(r, &put);
        } else if (decode(r, writes[n].request, &etcd_delete_range_request_message, &del)) {
            visit_range(r, del.key, del.range_end, delete_key, r);
        }
    }
}

/* ---- the other requests ---- */

static void apply_put(struct replay *r)
{
    struct etcd_put_request p = {};
    if (decode(r, r->request.body, &etcd_put_request_message, &p) &&
        lacks_alarm(r, 0, ETCD_ALARM_NOSPACE) && allow_key(r, 0, AUTH_WRITE, p.key) &&
        may_use_options(r, 0, &p) && can_put(r, &p))
        put_key(r, &p);
}

static void apply_delete(struct replay *r)
{
    struct etcd_delete_range_request d = {};
    if (decode(r, r->request.body, &etcd_delete_range_request_message, &d) && may_delete(r, 0, &d))
        visit_range(r, d.key, d.range_end, delete_key, r);
}

static void apply_compaction(struct replay *r)
{
    struct etcd_compaction_request c = {};
    if (decode(r, r->request.body, &etcd_compaction_request_message, &c) &&
        c.revision > r->image->compacted && c.revision <= r->image->revision) {
        r->image->compacted = c.revision;
        r->changed_other = true;
    }
}

static void note_alarms(struct replay *r)
{
    bool space = image_has_alarm(r->image, ETCD_ALARM_NOSPACE);
    bool corrupt = image_has_alarm(r->image, ETCD_ALARM_CORRUPT);
    r->two_alarms = r->two_alarms ? space || corrupt : space && corrupt;
}

static void apply_alarm(struct replay *r)
{
    struct etcd_alarm_request a = {};
    if (decode(r, r->request.body, &etcd_alarm_request_message, &a) && a.alarm != ETCD_ALARM_NONE &&
        (a.action == ETCD_ALARM_ACTIVATE || a.action == ETCD_ALARM_DEACTIVATE) &&
        !image_set_alarm(r->image, (struct etcd_alarm_member){a.member_id, a.alarm},
                         a.action == ETCD_ALARM_ACTIVATE))
        fail(r, ERR_TOO_LARGE, "raises too many alarms; disarm them in etcd first");
    note_alarms(r);
}

static void apply_version(struct replay *r)
{
    const struct slice text = release_announced(&r->request);
    if (text.len > 0)
        r->code = release_parse(text, r->image->dir->log.segments[r->entry->segment].path,
                                &r->version, r->err);
}

static void apply_accounts(struct replay *r)
{
    struct accounts *a = &r->image->accounts;
    struct accounts_outcome outcome = {};
    struct err why;
    bool permitted = require_right(r, 0, accounts_is_admin(a, &r->request.header));
    int code = accounts_apply(a, &r->request, permitted, &outcome, &why);
    const char *disputed = release_dispute(r->version, outcome.rules);
    r->changed_other = outcome.changed || disputed;
    if (disputed)
        r->disputed = disputed;
    if (code == ERR_NOT_FOUND) {
        fail(r, ERR_TOO_LARGE,
             "has a request of an unknown release of etcd; " RELEASE_UNKNOWN_ADVICE);
    } else if (code != 0) {
        err_prefix(&why, "cannot be applied");
        fail(r, code, why.text);
    }
}

/* Those without a function change nothing that is converted. */
static const struct {
    enum disk_request_field field;
    void (*apply)(struct replay *r);
    bool despite_corruption; /* the alarm CORRUPT stops all that concern keys and leases */
} requests[] = {
    {DISK_PUT, apply_put, false},
    {DISK_TXN, apply_txn, false},
    {DISK_DELETE_RANGE, apply_delete, false},
    {DISK_COMPACTION, apply_compaction, false},
    {DISK_LEASE_GRANT, apply_grant, false},
    {DISK_LEASE_REVOKE, apply_revoke, false},
    {DISK_ALARM, apply_alarm, true},
    {DISK_V2, apply_version, true},
    {DISK_RANGE, nullptr, false},
    {DISK_LEASE_CHECKPOINT, nullptr, false},
    {DISK_AUTHENTICATE, nullptr, false},
    {DISK_AUTH_STATUS, nullptr, false},
    {DISK_USER_GET, nullptr, false},
    {DISK_USER_LIST, nullptr, false},
    {DISK_ROLE_GET, nullptr, false},
    {DISK_ROLE_LIST, nullptr, false},
    {DISK_CLUSTER_VERSION, apply_version, true},
    {DISK_MEMBER_ATTRIBUTES, nullptr, false},
    {DISK_DOWNGRADE, nullptr, false},
    {DISK_DOWNGRADE_TEST, nullptr, false},
};

static void apply_request(struct replay *r)
{
    for (size_t n = 0; n < sizeof(requests) / sizeof(requests[0]); n++) {
        if (requests[n].field != r->request.field)
            continue;
        if (requests[n].apply &&
            (requests[n].despite_corruption || lacks_alarm(r, 0, ETCD_ALARM_CORRUPT)))
            requests[n].apply(r);
        return;
    }
    apply_accounts(r);
}

/* etcd 3.4 records its position in the log only with a write, so it would replay a refused entry for ever. An etcd
 * whose majority has converted may never learn that the entry is committed, but nobody needs its files. */
static void fail_as_disputed(struct replay *r)
{
    struct err why;
    err_set(&why, ERR_TOO_LARGE,
            "%s. Releases of etcd apply that differently; start etcd and stop it cleanly%s.%s See "
            "\"What cannot be converted\" in raftkv-dropin(7)",
            r->disputed, r->version < RELEASE_3_5 ? ", with a write to any key in between" : "",
            r->image->dir->facts.member_count > 1
                ? " If the others already serve as RaftKV, move this member's files away instead, "
                  "and start it with --initial-cluster-state existing."
                : "");
    fail(r, why.code, why.text);
}

static int apply_entry(void *replay, const struct wal_entry *e, struct err *err)
{
    struct replay *r = replay;
    r->entry = e;
    r->err = err;
    r->changed = r->changed_other = false;
    r->disputed = nullptr;
    if (e->normal && e->data.len > 0) {
        if (disk_request_decode(e->data, &r->request))
            apply_request(r);
        else
            fail(r, ERR_CORRUPT, "is malformed");
    }
    if (r->disputed && (r->changed || r->changed_other))
        fail_as_disputed(r);
    r->image->revision += r->changed;
    r->image->facts.replayed++;
    tick(r);
    return r->code;
}

int image_replay(struct etcd_image *i, struct err *err)
{
    struct replay r = {.image = i, .scratch = i->scratch, .version = i->dir->version};
    note_alarms(&r);
    buf_init(&r.plan, PLAN_BYTES_MAX);
    int code =
        wal_log_visit(&i->dir->log, i->dir->applied.index, i->options.index, apply_entry, &r, err);
    buf_release(&r.plan);
    /* Only some patch releases of 3.5 and 3.6 demand a login. A restored snapshot has no version yet. */
    i->facts.closed_status = r.version == 0 ? i->dir->made_closed : r.version >= RELEASE_3_7;
    return code ? code : scratch_status(i->scratch, err);
}
