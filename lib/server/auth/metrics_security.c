/* The metrics of authentication and of the audit log. */
#include "lib/server/auth/passwords_internal.h"
#include "lib/server/auth/token_expiry_internal.h"
#include "lib/server/metrics_internal.h"

static void add_each(struct samples *out, struct metric m, const char *label,
                     const char *const *names, const uint64_t *values, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        m.value = (double)values[i];
        metrics_add_labelled(out, &m, label, names[i]);
    }
}

void metrics_security(const struct server *s, struct samples *out)
{
    static const char *const reasons[REFUSALS] = {"unauthenticated", "forbidden", "limited"};
    static const char *const classes[AUDIT_CLASSES] = {"change", "refusal"};
    const struct passwords_stats *passwords = passwords_stats(s->passwords);
    const struct audit_file_stats audit = audit_file_stats(s->options.audit);
    const struct metric table[] = {
        {"raftkv_auth_enabled", "gauge", "1 if this node requires clients to authenticate",
         server_auth_enabled(s)},
        {"raftkv_open_to_network", "gauge",
         "1 if anybody on another machine can read and change the data", exposure_is_open(s)},
        {"raftkv_auth_tokens_expiring", "gauge", "users whose last valid token expires soon",
         token_expiry_count(s)},
        {"raftkv_passwords_hashed_total", "counter", "runs of the password hash",
         (double)passwords->hashed},
        {"raftkv_passwords_remembered_total", "counter",
         "right passwords that were recognised without the hash", (double)passwords->remembered},
        {"raftkv_passwords_failed_total", "counter", "wrong passwords and unknown names",
         (double)passwords->failed},
        {"raftkv_passwords_limited_total", "counter",
         "passwords refused because too many had been wrong", (double)passwords->limited},
        {"raftkv_passwords_overloaded_total", "counter",
         "passwords refused because too many were waiting", (double)passwords->overloaded},
        {"raftkv_passwords_waiting", "gauge", "requests that wait for the hash of a password",
         (double)passwords->waiting},
        {"raftkv_audit_enabled", "gauge", "1 if this node has an audit log",
         s->options.audit != nullptr},
        {"raftkv_audit_failing", "gauge", "1 while the audit log cannot be written or reopened",
         audit.failing},
        {"raftkv_audit_queue_bytes", "gauge", "size of the lines that wait for the audit log",
         (double)audit.queued_bytes},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
    add_each(out,
             (struct metric){"raftkv_auth_refusals_total", "counter",
                             "requests of clients refused for their credentials or rights", 0},
             "reason", reasons, s->refusals, REFUSALS);
    add_each(
        out,
        (struct metric){"raftkv_audit_lines_total", "counter", "lines written to the audit log", 0},
        "event", classes, audit.written, AUDIT_CLASSES);
    add_each(out,
             (struct metric){"raftkv_audit_lines_dropped_total", "counter",
                             "lines that are missing from the audit log", 0},
             "event", classes, audit.dropped, AUDIT_CLASSES);
}
