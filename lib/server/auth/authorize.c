/* What each rule of the table of operations requires. The decisions about keys are those of lib/kv/auth/auth.h. */
#include "lib/server/auth/authorize_internal.h"

#include <string.h>

#include "lib/api/steps.h"
#include "lib/api/watch.h"
#include "lib/base/cause.h"
#include "lib/server/server_internal.h"

bool server_administers(enum api_op op)
{
    return operations[op].rule == RULE_ADMIN;
}

/* ---- keys ---- */

/* Checks the right to read a scan's range, whose bounds may be in the cursor. */
static int check_scan(const struct authority *a, const struct api_request *q)
{
    struct api_request copy = *q;
    struct scan *scan;
    if (scan_new(&copy, a->restored, &scan, nullptr) != 0)
        return 0;
    int code = auth_check_scan(a->auth, q->caller.who, AUTH_READ, &scan->range);
    scan_free(scan);
    return code;
}

static int check_watch(const struct auth *auth, const struct api_request *q)
{
    const struct api_watch *w = q->watch;
    const struct state_scan keys = w->watcher
                                       ? watcher_keys(w->watcher)
                                       : (struct state_scan){w->prefix, w->start, .end = w->end};
    if (!w->watcher && w->key.len > 0)
        return auth_check_span(auth, q->caller.who, AUTH_READ, (struct span){.key = w->key});
    return auth_check_scan(auth, q->caller.who, AUTH_READ, &keys);
}

static int allow_leases(const struct authority *a, int code, struct slice steps)
{
    return code == ERR_FORBIDDEN && a->header && auth_any_user_may(a->header, steps) ? 0 : code;
}

static int check_steps(const struct authority *a, struct identity who, struct slice steps)
{
    return allow_leases(a, auth_check_steps(a->auth, who, steps), steps);
}

static int check_write(const struct authority *a, const struct api_request *q)
{
    struct api_error e;
    struct buf steps;
    if (q->op == API_TXN && q->txn.encoded.data)
        return check_steps(a, q->caller.who, q->txn.encoded);
    bool lone = q->op == API_PUT || q->op == API_DELETE || q->op == API_BATCH;
    if (q->op == API_COMMAND || (lone && !api_needs_steps(q))) {
        const struct command c = command_of(q);
        int code = auth_check_command(a->auth, &c);
        return c.op == COMMAND_TXN ? allow_leases(a, code, c.steps) : code;
    }
    int code = api_steps_build(q, LIMIT_VALUE_BYTES_CEILING, &steps, &e) == 0
                   ? check_steps(a, q->caller.who, slice_of(steps.data, steps.len))
                   : 0;
    buf_release(&steps);
    return code;
}

/* ---- users and roles ---- */

/* Users may see themselves, their roles and their tokens. */
static bool concerns_self(const struct auth *auth, const struct api_request *q)
{
    const struct auth_user *self = auth_user(auth, q->caller.who.user);
    const struct auth_role *role = auth_role_named(auth, q->auth_read.name);
    switch (q->auth_read.subject) {
    case API_AUTH_STATUS: return true;
    case API_AUTH_USER:
    case API_AUTH_TOKENS: return self && auth_user_named(auth, q->auth_read.name) == self;
    case API_AUTH_ROLE:
        for (uint32_t i = 0; self && role && i < self->role_count; i++)
            if (self->roles[i] == role->id)
                return true;
        return false;
    case API_AUTH_USERS:
    case API_AUTH_ROLES: break;
    }
    return false;
}

/* ---- all requests ---- */

static bool is_by_etcd(const struct api_request *q)
{
    return q->caller.protocol == API_BY_ETCD_GRPC || q->caller.protocol == API_BY_ETCD_JSON;
}

/* MemberList, Status, or the list of alarms. */
static bool is_etcd_status(const struct api_request *q)
{
    return q->op == API_ETCD_URLS || (q->op == API_NODE && is_by_etcd(q));
}

static enum rule rule_of(const struct api_request *q)
{
    if (q->op == API_LEASE_SHOW && q->scan.without_keys)
        return RULE_USER;
    return operations[operation_of(q)].rule;
}

/* Decides for a user who is authenticated, and is no administrator. */
static int check_user(const struct authority *a, const struct api_request *q)
{
    const struct identity who = q->caller.who;
    if (a->replaces_etcd && is_etcd_status(q))
        return 0;
    switch (rule_of(q)) {
    case RULE_OPEN:
    case RULE_USER: return 0;
    case RULE_MONITOR:
    case RULE_METRICS: return auth_check(a->auth, who, AUTH_MONITOR);
    case RULE_STATED: return auth_check(a->auth, who, q->needs);
    case RULE_GET: return auth_check_span(a->auth, who, AUTH_READ, (struct span){.key = q->key});
    case RULE_SCAN: return check_scan(a, q);
    case RULE_RANGE: return auth_check_span(a->auth, who, AUTH_READ, q->range.span);
    case RULE_WATCH: return check_watch(a->auth, q);
    case RULE_WRITE: return check_write(a, q);
    case RULE_SOME_KEY: return auth_check(a->auth, who, AUTH_READ);
    case RULE_AUTH_READ: return concerns_self(a->auth, q) ? 0 : ERR_FORBIDDEN;
    case RULE_AUTH_CHANGE: return auth_check_change(a->auth, who, &q->auth_change.change);
    case RULE_ADMIN: break;
    }
    return ERR_FORBIDDEN;
}

static const char *lack_of(const struct api_request *q)
{
    switch (rule_of(q)) {
    case RULE_MONITOR:
    case RULE_METRICS: return "this needs the role monitor or admin";
    case RULE_STATED:
        return q->needs == AUTH_MONITOR ? "this needs the role monitor or admin"
                                        : "this needs the role admin";
    case RULE_GET: return "no role of the user may read this key";
    case RULE_SOME_KEY: return "no role of the user may read any key";
    case RULE_SCAN:
    case RULE_RANGE:
    case RULE_WATCH: return "the user's roles do not allow reading the whole range";
    case RULE_WRITE:
        if (q->op == API_COMPACT || q->op == API_ADVANCE || q->op == API_INDEX_CREATE ||
            q->op == API_INDEX_DROP)
            break;
        return "the user's roles do not allow this; a write needs the right to write its keys, and "
               "to read those that it tests or returns";
    case RULE_OPEN:
    case RULE_USER:
    case RULE_ADMIN:
    case RULE_AUTH_READ:
    case RULE_AUTH_CHANGE: break;
    }
    return "this needs the role admin";
}

/* etcd answers AuthStatus without credentials, so that a script can find out whether it must log in. For its status
 * it accepts any certificate, even one that names no user, and health probes rely on that. raftkv-node has
 * always listed its members, because Patroni asks for them before it logs in. */
static bool is_open_in_etcd(const struct authority *a, const struct api_request *q)
{
    if (!a->replaces_etcd)
        return q->op == API_ETCD_URLS;
    if (is_etcd_status(q))
        return a->open_status || q->caller.credentials.proof == API_CERTIFICATE;
    return q->op == API_AUTH_READ && q->auth_read.subject == API_AUTH_STATUS && is_by_etcd(q);
}

static bool is_open(const struct authority *a, const struct api_request *q)
{
    return rule_of(q) == RULE_OPEN || (rule_of(q) == RULE_METRICS && a->open_health) ||
           is_open_in_etcd(a, q);
}

/* These show no key and no user, and an operator needs them to see why a node does not join. The
 * administrator's pages under /debug are among them only while the node has no log that they could show. */
static bool reports_on_node(const struct authority *a, const struct api_request *q)
{
    static const char pages[] = "/debug/";
    bool is_page = q->key.len >= strlen(pages) && memcmp(q->key.data, pages, strlen(pages)) == 0;
    if (rule_of(q) == RULE_STATED)
        return q->needs == AUTH_MONITOR || (q->needs == AUTH_ADMIN && is_page && !a->has_log);
    return (operations[q->op].access & API_BEFORE_CLUSTER) && rule_of(q) != RULE_ADMIN;
}

int authorize_needs_users(const struct authority *a, const struct api_request *q, struct err *err)
{
    if (!(a->closed || a->joining) || is_open(a, q) || q->caller.member)
        return 0;
    if (a->closed)
        return err_set(err, ERR_NO_LEADER,
                       "not serving yet: this member does not know its users before the cluster "
                       "has opened; /readyz?verbose shows the progress");
    if (reports_on_node(a, q) || q->caller.credentials.proof == API_MEMBER_CERTIFICATE)
        return 0;
    return err_set(err, ERR_NO_LEADER,
                   "not serving yet: this node does not know the cluster's users before it has "
                   "joined; /readyz?verbose shows the progress");
}

int authorize(const struct authority *a, const struct api_request *q, struct err *err)
{
    if (rule_of(q) == 0)
        return err_set(err, ERR_FORBIDDEN, "this operation has no rule that allows it");
    if (is_open(a, q))
        return 0;
    int code = authorize_needs_users(a, q, err);
    if (code != 0)
        return code;
    code = auth_check(a->auth, q->caller.who, AUTH_ADMIN);
    if (code == ERR_FORBIDDEN)
        code = check_user(a, q);
    if (code == ERR_UNAUTHENTICATED)
        return err_set(err, code, "the credentials are no longer valid");
    if (code == 0)
        return 0;
    const struct auth_user *user = auth_user(a->auth, q->caller.who.user);
    return err_caused(err, code, CAUSE_LACKS_RIGHT, "'%s' is not allowed: %s",
                      user ? user->name : "", lack_of(q));
}
