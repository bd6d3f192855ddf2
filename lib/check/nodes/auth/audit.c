/*
 * Compares the audit logs with the calls; see AUDIT LOG in raftkv-security(7). A crash may lose lines, so only the
 * calls that a node's last process has answered must be there. No line of any process may hold a secret.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/inspection/inspection_internal.h"

enum { ROUNDING_MS = 2, DRIFT_PERCENT = 1 };

void audit_register(void)
{
    coverage_add("audit: a change is recorded", true);
    coverage_add("audit: a refusal is recorded", true);
    coverage_add("audit: a failure is recorded", true);
    coverage_add("audit: the file is rotated", true);
}

static bool is(const json_t *line, const char *name, const char *word)
{
    return strcmp(string_of(line, name), word) == 0;
}

/* ---- the file ---- */

/* Most values have the field "id", and each password begins with "secret-". */
static void check_secrets(const struct node *n, const char *line)
{
    bool leaks = strstr(line, "\\\"id\\\"") || strstr(line, "secret-") || strstr(line, "$argon2");
    for (const char *token = line; (token = strstr(token, "rkv_")) != nullptr; token++)
        leaks |= strcspn(token, "\" ") > strlen("rkv_18446744073709551615_");
    if (leaks)
        violated(PROMISE_RIGHTS, ALL_KEYS, "the audit log of %s has a secret or a value: %.500s",
                 n->host->name, line);
}

static uint64_t time_of(const json_t *line)
{
    struct tm utc = {};
    const char *fraction = strptime(string_of(line, "time"), "%Y-%m-%dT%H:%M:%S.", &utc);
    return fraction ? (uint64_t)timegm(&utc) * 1000 + strtoull(fraction, nullptr, 10) : 0;
}

/* The signal also makes a node reload its certificates, and one that has neither must ignore it. */
void audit_rotate(const struct node *n)
{
    if (world.plan.audit &&
        rename(text("%s.audit", n->host->name), text("%s.audit.1", n->host->name)) == 0)
        reach("audit: the file is rotated");
    os_signal(n->process, SIGHUP);
}

/* Returns what is wrong with a line by itself, or NULL. */
static const char *flaw_of(const json_t *line)
{
    bool failed = !is(line, "outcome", "ok");
    if (time_of(line) == 0 || !has(line, "node"))
        return "lacks its time or its node";
    if (is(line, "event", "start") || is(line, "event", "stop"))
        return nullptr;
    if (is(line, "event", "gap"))
        return disk_was_full() || number_of(line, "refusals") > 0 ? nullptr : "has no cause";
    if (failed != has(line, "error") ||
        (failed && !is(line, "outcome", "not_applied") && !is(line, "outcome", "unknown")))
        return "has the wrong outcome";
    if (strncmp(string_of(line, "address"), "10.", strlen("10.")) != 0)
        return "has the wrong address";
    if (is(line, "event", "refusal"))
        return is(line, "outcome", "not_applied") && has(line, "reason") ? nullptr
                                                                         : "is no refusal";
    if (is(line, "event", "backup") !=
        is_one_of(string_of(line, "op"), " backup_read export log_read "))
        return "has the wrong event";
    if (is_one_of(string_of(line, "op"),
                  " get scan count range watch lookup lease_renew lease_list "
                  "status metrics command bundle backup_end "))
        return "records what is no change of a client";
    return has(line, "reason") ? "may quote a request" : nullptr;
}

struct log {
    json_t *lines;   /* since the last start, each with its time in `ms` */
    bool whole, gap; /* the last file ends with a stop; lines are missing since the last start */
    unsigned starts;
};

static void read_file(const struct node *n, const char *suffix, struct log *log)
{
    FILE *file = fopen(text("%s.audit%s", n->host->name, suffix), "re");
    char *content = nullptr;
    log->whole = false;
    for (size_t size = 0; file && getline(&content, &size, file) > 0;) {
        json_t *line = json_loads(content, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, nullptr);
        const char *flaw = line ? flaw_of(line) : disk_was_full() ? nullptr : "is malformed";
        check_secrets(n, content);
        if (is(line, "event", "start")) {
            json_array_clear(log->lines);
            log->gap = false;
            flaw = ++log->starts > n->starts ? "has no start of a process" : flaw;
        }
        if (flaw)
            violated(PROMISE_PROTOCOL, ALL_KEYS, "a line of the audit log of %s %s: %.500s",
                     n->host->name, flaw, content);
        log->gap |= is(line, "event", "gap");
        log->whole = is(line, "event", "stop");
        set_number(line, "ms", time_of(line));
        json_array_append_new(log->lines, line);
    }
    free(content);
    if (file)
        fclose(file);
}

/* Returns the lines since the last start, or NULL if the file says that some are missing. */
static json_t *read_lines(const struct node *n)
{
    struct log log = {.lines = json_array()};
    bool returned = n->process && os_returned(n->process);
    read_file(n, ".1", &log);
    read_file(n, "", &log);
    if (!n->abandons && returned && os_wait(n->process, 0) == 0 &&
        (!log.whole || (log.starts == 0 && !disk_was_full())) &&
        (json_array_size(log.lines) > 0 || !disk_was_full()))
        violated(PROMISE_RIGHTS, ALL_KEYS, "the audit log of %s lacks its start or its stop",
                 n->host->name);
    return log.whole && !log.gap && returned ? log.lines : nullptr;
}

/* ---- the line of a call ---- */

/* A user may have been removed between the verdict and the line. */
static bool names_caller(const json_t *line, const struct call *call, bool refused)
{
    static const char *const forms[] = {
        [TOKEN] = "token", [PASSWORD] = "password", [CERTIFICATE] = "certificate"};
    const struct credential *c = call->pass ? &credentials[call->pass->credential] : nullptr;
    if (!call->guarded || is(line, "error", "unauthenticated"))
        return world.plan.auth || json_is_null(json_object_get(line, "user"));
    if (!c)
        return is(line, "user", "root") && is(line, "token", text("%" PRIu64, admin_token_id));
    bool gone = refused && users_during(c->received_at, call->ended_at).user[c->user] != YES;
    bool by_login = call->pass->login && !strstr(call->kind->name, "login");
    return (is(line, "user", user_name(c->user)) || (gone && !*string_of(line, "user"))) &&
           c->form != FORGED && is(line, "auth", forms[by_login ? TOKEN : c->form]) &&
           (c->form != TOKEN || is(line, "token", text("%" PRIu64, c->id)));
}

static uint32_t keys_listed(const json_t *line)
{
    uint32_t keys = 0;
    EACH_IN(item, line, "keys") {
        int key = key_number(string_of(item, "key"));
        keys |= !has(item, "key") ? range_of(item) : key >= 0 ? KEY(key) : 0;
    }
    return keys;
}

/* The revocation of a lease does not list its keys. */
static bool describes_change(const json_t *line, const struct call *call)
{
    const struct commit *x = call->commit;
    uint32_t changed = x && x->cause == call->first && call->keys ? x->changed & call->keys : 0;
    return is(line, "event", "change") && is(line, "outcome", "ok") &&
           (!x || !call->version || number_of(line, "version") == call->version) &&
           (strstr(call->kind->name, "revocation") || !(changed & ~keys_listed(line)));
}

static bool describes_failure(const json_t *line, const struct call *call)
{
    return is(line, "event", "change") && is(line, "outcome", "not_applied") &&
           is(line, "error", string_of(call->reply, "error"));
}

/* A request may be refused before it is decoded. */
static bool describes_refusal(const json_t *line, const struct call *call)
{
    const struct need *need = need_of(call->kind->name);
    int key = key_number(string_of(call->request, "key"));
    return is(line, "event", "refusal") &&
           (is(line, "error", string_of(call->reply, "error")) ||
            (rights_hide_unknown_user(call) && is(line, "error", "unauthenticated"))) &&
           has(line, "reason") &&
           (key < 0 || !need || !need->access || is(line, "op", "admit") ||
            (keys_listed(line) & KEY(key)));
}

static void require_line(const json_t *lines, const struct call *call, const char *what,
                         bool (*describes)(const json_t *line, const struct call *call))
{
    static const char *const protocols[API_PROTOCOLS] = {[API_BY_HTTP] = "http",
                                                         [API_BY_GRPC] = "grpc",
                                                         [API_BY_ETCD_GRPC] = "etcd",
                                                         [API_BY_ETCD_JSON] = "etcd_json"};
    uint64_t took_ms = (call->ended_at - call->sent_at) / OS_MS,
             slack_ms = took_ms * DRIFT_PERCENT / 100 + ROUNDING_MS;
    if (call->wall_ended_ms + slack_ms < call->wall_sent_ms + took_ms ||
        call->wall_ended_ms > call->wall_sent_ms + took_ms + slack_ms)
        return; /* the clock has jumped */
    for (size_t i = 0; i < json_array_size(lines); i++) {
        const json_t *line = json_array_get(lines, i);
        uint64_t ms = number_of(line, "ms");
        if (ms >= call->wall_sent_ms && ms <= call->wall_ended_ms &&
            is(line, "protocol", protocols[call->protocol]) &&
            is(line, "node", call->node->host->name) && describes(line, call) &&
            names_caller(line, call, describes == describes_refusal)) {
            reach(text("audit: a %s is recorded", what));
            return;
        }
    }
    violated_at(call->ended_at, PROMISE_RIGHTS, call->keys ? call->keys : ALL_KEYS,
                "%s; but no line of the audit log records that rightly", call_shown(call));
}

void audit_judge(void)
{
    EACH_NODE(n) {
        json_t *lines = world.plan.audit ? read_lines(n) : nullptr;
        for (size_t i = 0; lines && i < call_count; i++) {
            const struct call *call = calls[i];
            if (call->node != n || call->sent_at <= n->started_at)
                continue;
            bool changes = call->writes && !strstr(call->kind->name, "renewal");
            if (changes && call_succeeded(call))
                require_line(lines, call, "change", describes_change);
            else if (changes && call->ending == CALL_ANSWERED &&
                     (call->kind->protocols & BY_NATIVE) &&
                     is(call->reply, "error", "precondition_failed"))
                require_line(lines, call, "failure", describes_failure);
            else if (call->ending == CALL_REFUSED && (is(call->reply, "error", "forbidden") ||
                                                      is(call->reply, "error", "unauthenticated")))
                require_line(lines, call, "refusal", describes_refusal);
        }
        json_decref(lines);
    }
}
