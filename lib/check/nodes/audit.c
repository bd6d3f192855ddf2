/*
 * Compares the audit logs with the calls; see AUDIT LOG in raftkv-security(7). A crash may lose lines, so only the
 * calls that a node's last process has answered must be there. No line of any process may hold a secret.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/check/nodes/rights_internal.h"

enum { ROUNDING_MS = 2, DRIFT_PERCENT = 1 };

void audit_register(void)
{
    coverage_add("audit: a change is recorded", true);
    coverage_add("audit: a refusal is recorded", true);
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
    for (const char *token = line; (token = strstr(token, "rkv_")) != NULL; token++)
        leaks |= strcspn(token, "\" ") > strlen("rkv_18446744073709551615_");
    if (leaks)
        violated(PROMISE_RIGHTS, ALL_KEYS, "the audit log of %s has a secret or a value: %.500s",
                 n->host->name, line);
}

static uint64_t time_of(const json_t *line)
{
    struct tm utc = {0};
    const char *fraction = strptime(string_of(line, "time"), "%Y-%m-%dT%H:%M:%S.", &utc);
    return fraction ? (uint64_t)timegm(&utc) * 1000 + strtoull(fraction, NULL, 10) : 0;
}

/* Returns the lines since the last start, each with its time in `ms`, or NULL if the file says that some are missing. */
static json_t *read_lines(const struct node *n)
{
    FILE *file = fopen(text("%s.audit", n->host->name), "re");
    json_t *lines = json_array();
    bool whole = false, gap = false;
    char *content = NULL;
    for (size_t size = 0; file && getline(&content, &size, file) > 0;) {
        json_t *line = json_loads(content, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL);
        check_secrets(n, content);
        if (!line && !disk_was_full())
            violated(PROMISE_PROTOCOL, ALL_KEYS, "the audit log of %s has the line %.500s",
                     n->host->name, content);
        if (is(line, "event", "start"))
            json_array_clear(lines);
        gap = is(line, "event", "gap") || (gap && !is(line, "event", "start"));
        whole = is(line, "event", "stop");
        set_number(line, "ms", time_of(line));
        json_array_append_new(lines, line);
    }
    if (file)
        fclose(file);
    if (!whole && !n->abandons && n->process && os_returned(n->process) &&
        os_wait(n->process, 0) == 0 && json_array_size(lines) > 0)
        violated(PROMISE_RIGHTS, ALL_KEYS, "the audit log of %s does not end with its stop",
                 n->host->name);
    return whole && !gap && n->process && os_returned(n->process) ? lines : NULL;
}

/* ---- the line of a call ---- */

/* A user may have been removed between the verdict and the line. */
static bool names_caller(const json_t *line, const struct call *call, bool refused)
{
    static const char *const forms[] = {
        [TOKEN] = "token", [PASSWORD] = "password", [CERTIFICATE] = "certificate"};
    const struct credential *c = call->pass ? &credentials[call->pass->credential] : NULL;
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

static void require_line(const json_t *lines, const struct call *call, bool refused)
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
            is(line, "node", call->node->host->name) &&
            (refused ? describes_refusal : describes_change)(line, call) &&
            names_caller(line, call, refused)) {
            reach(refused ? "audit: a refusal is recorded" : "audit: a change is recorded");
            return;
        }
    }
    violated_at(call->ended_at, PROMISE_RIGHTS, call->keys ? call->keys : ALL_KEYS,
                "%s; but no line of the audit log records that rightly", call_shown(call));
}

void audit_judge(void)
{
    EACH_NODE(n) {
        json_t *lines = world.plan.audit ? read_lines(n) : NULL;
        for (size_t i = 0; lines && i < call_count; i++) {
            const struct call *call = calls[i];
            if (call->node != n || call->sent_at <= n->started_at)
                continue;
            if (call->writes && call_succeeded(call) && !strstr(call->kind->name, "renewal"))
                require_line(lines, call, false);
            else if (call->ending == CALL_REFUSED && (is(call->reply, "error", "forbidden") ||
                                                      is(call->reply, "error", "unauthenticated")))
                require_line(lines, call, true);
        }
        json_decref(lines);
    }
}
