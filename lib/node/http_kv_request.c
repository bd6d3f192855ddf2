/* What a client's request for keys asks for beside its path: conditions, session, parameters. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/opt.h"
#include "lib/node/http_kv_internal.h"

/* ---- headers ---- */

/* Exactly "N" with the quotes; anything else is refused, never ignored. */
static int parse_etag(const char *header, const char *text, uint64_t *version, struct err *err)
{
    char digits[24];
    size_t len = strlen(text);
    if (len < 3 || len - 2 >= sizeof(digits) || text[0] != '"' || text[len - 1] != '"') {
        return err_set(err, ERR_BAD_REQUEST, "%s: %.40s is not one \"VERSION\" in quotes", header,
                       text);
    }
    memcpy(digits, text + 1, len - 2);
    digits[len - 2] = '\0';
    if (digits[0] == '0' || opt_parse_uint(digits, version) != 0) {
        return err_set(err, ERR_BAD_REQUEST, "%s: %.40s is not one \"VERSION\" in quotes", header,
                       text);
    }
    return 0;
}

/* Behind one tag of a list; NULL: it is none. *has: it is that of `version`, be it said to be weak
 * or not: who compresses a reply says so. */
static const char *take_tag(const char *at, uint64_t version, bool *has)
{
    char own[24];
    size_t len = (size_t)snprintf(own, sizeof(own), "\"%llu\"", (unsigned long long)version);
    const char *from = strncmp(at, "W/", 2) == 0 ? at + 2 : at;
    const char *end = from + 1;
    if (*from != '"')
        return NULL;
    while ((unsigned char)*end > ' ' && *end != '"' && *end != 0x7f)
        end++;
    if (*end != '"')
        return NULL;
    end++;
    *has = *has || ((size_t)(end - from) == len && memcmp(from, own, len) == 0);
    return end;
}

/* RFC 9110 §13.1.2: * or a list. false: neither. */
static bool tags_have(const char *list, uint64_t version, bool *has)
{
    const char *at = list + strspn(list, " \t,"), *first = at;
    *has = strcmp(list, "*") == 0;
    if (*has)
        return true;
    while (at && *at) {
        at = take_tag(at, version, has);
        if (at && *at && strcspn(at, ",") != strspn(at, " \t"))
            return false; /* something stands between it and the comma */
        at = at ? at + strspn(at, " \t,") : NULL;
    }
    return at && at > first;
}

bool client_request_knows(const struct client_request *c)
{
    const char *tags = c->if_changed ? http_request_header(c->http, "If-None-Match", NULL) : NULL;
    bool has = false;
    return tags && tags_have(tags, c->version, &has) && has;
}

static int once(const struct http_request *r, const char *name, const char **value, struct err *err)
{
    unsigned count = 0;
    *value = http_request_header(r, name, &count);
    return count > 1 ? err_set(err, ERR_BAD_REQUEST, "%s is given %u times", name, count) : 0;
}

int client_request_conditions(struct client_request *c, struct err *err)
{
    const char *match, *none_match;
    int code = once(c->http, "If-Match", &match, err);
    if (code == 0)
        code = once(c->http, "If-None-Match", &none_match, err);
    if (code != 0)
        return code;
    if (match && none_match)
        return err_set(err, ERR_BAD_REQUEST, "If-Match and If-None-Match cannot be combined");
    if (match && (c->op == NODE_PUT || c->op == NODE_DELETE)) {
        c->condition = CONDITION_VERSION;
        return parse_etag("If-Match", match, &c->expected, err);
    }
    if (none_match && c->op == NODE_PUT) {
        if (strcmp(none_match, "*") != 0) {
            return err_set(err, ERR_BAD_REQUEST, "If-None-Match: %.40s; a PUT knows only *",
                           none_match);
        }
        c->condition = CONDITION_ABSENT;
        return 0;
    }
    if (none_match && c->op == NODE_GET) {
        bool has;
        c->if_changed = tags_have(none_match, 0, &has);
        return c->if_changed ? 0
                             : err_set(err, ERR_BAD_REQUEST,
                                       "If-None-Match: %.40s is neither * nor a list of tags in "
                                       "quotes",
                                       none_match);
    }
    if (match || none_match) {
        return err_set(err, ERR_BAD_REQUEST, "%s is not supported here",
                       match ? "If-Match" : "If-None-Match");
    }
    return 0;
}

/* RFC 9110 §14.5. The first part may be all there is. */
int client_request_whole(struct client_request *c, struct err *err)
{
    const char *range = http_request_header(c->http, "Content-Range", NULL);
    size_t len = c->http->body.len;
    char whole[64];
    if (!range)
        return 0;
    snprintf(whole, sizeof(whole), "bytes 0-%zu/%zu", len - 1, len);
    if (len > 0 && strcasecmp(range, whole) == 0)
        return 0;
    return err_set(err, ERR_BAD_REQUEST, "Content-Range: %.60s: a value is put as a whole", range);
}

int client_request_session(struct client_request *c, struct err *err)
{
    const char *client, *seq;
    int code = once(c->http, "RaftKV-Client", &client, err);
    if (code == 0)
        code = once(c->http, "RaftKV-Seq", &seq, err);
    if (code != 0 || (!client && !seq))
        return code;
    if (!client || !seq)
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client and RaftKV-Seq belong together");
    if (*client == '\0' || strlen(client) > COMMAND_CLIENT_BYTES) {
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client: 1 to %d printable characters",
                       COMMAND_CLIENT_BYTES);
    }
    for (const char *p = client; *p; p++) {
        if (*p < 0x20 || *p > 0x7e) {
            return err_set(err, ERR_BAD_REQUEST, "RaftKV-Client: 1 to %d printable characters",
                           COMMAND_CLIENT_BYTES);
        }
    }
    if (opt_parse_uint(seq, &c->seq) != 0 || c->seq == 0 || c->seq >= (1ULL << 53))
        return err_set(err, ERR_BAD_REQUEST, "RaftKV-Seq: %.40s is not a positive number", seq);
    c->client = slice_str(client);
    return 0;
}

/* ---- parameters ---- */

static int parse_consistency(const struct query_parameter *p, enum replica_read_mode *mode,
                             struct err *err)
{
    static const char *const words[] = {"linearizable", "lease", "stale"};
    if (!p->seen)
        return 0;
    for (int i = 0; i < 3; i++) {
        if (p->has_value && p->value.data && strcmp((const char *)p->value.data, words[i]) == 0 &&
            strlen(words[i]) == p->value.len) {
            *mode = (enum replica_read_mode)i;
            return 0;
        }
    }
    return err_set(err, ERR_BAD_REQUEST, "consistency=%.40s: linearizable, lease or stale",
                   p->has_value && p->value.data ? (const char *)p->value.data : "");
}

/* The state is newer by its number, and has not what was written there. */
static int check_min_index(const struct client_request *c, struct err *err)
{
    const struct kv_restored *r = &c->node->restored;
    raft_index index = c->replica.min_index;
    if (index <= r->after || index >= r->begins)
        return 0;
    return err_set(
        err, ERR_WRONG_CLUSTER,
        "min_index=%llu: this cluster was restored from an earlier state, and lacks what "
        "was written after %llu",
        (unsigned long long)index, (unsigned long long)r->after);
}

int client_request_common(struct client_request *c, const struct query_parameter *p, bool read,
                          struct err *err)
{
    uint64_t max_stale_ms = 0;
    int code = parse_timeout(&p[P_TIMEOUT], &c->timeout_ms, err);
    if (code == 0)
        code = parse_flag(&p[P_REDIRECT], &c->redirect, err);
    if (code == 0 && p[P_TIMINGS].seen && p[P_TIMINGS].has_value)
        return err_set(err, ERR_BAD_REQUEST, "timings takes no value");
    c->timings = p[P_TIMINGS].seen;
    if (code == 0 && read)
        code = parse_consistency(&p[P_CONSISTENCY], &c->replica.mode, err);
    if (code == 0 && read)
        code = parse_number(&p[P_MIN_INDEX], (1ULL << 53) - 1, &c->replica.min_index, err);
    if (code == 0 && read)
        code = check_min_index(c, err);
    if (code == 0 && read) {
        code = parse_number(&p[P_MAX_STALE], 1ULL << 40, &max_stale_ms, err);
        c->replica.max_stale_us = max_stale_ms * 1000;
    }
    if (code == 0 && read && p[P_MAX_STALE].seen && c->replica.mode != REPLICA_STALE)
        return err_set(err, ERR_BAD_REQUEST, "max_stale_ms goes with consistency=stale");
    if (code == 0 && read && p[P_MAX_STALE].seen && max_stale_ms == 0) {
        return err_set(err, ERR_BAD_REQUEST,
                       "max_stale_ms=0 can never hold; see consistency=linearizable");
    }
    return code;
}

int client_request_parameters(struct client_request *c, struct err *err)
{
    struct query_parameter p[P_GET_COUNT] = {
        READ_PARAMETERS,
        [P_RAW] = {.name = "raw"},
    };
    bool read = c->op == NODE_GET;
    size_t count = read ? P_GET_COUNT : P_WRITE_COUNT;
    if (!c->http->query.data)
        return 0;
    int code = parse_query(c->http, p, count, err);
    if (code == 0)
        code = client_request_common(c, p, read, err);
    if (code == 0 && read) {
        code = parse_flag(&p[P_RAW], &c->raw, err);
        c->by_accept = !p[P_RAW].seen;
    }
    query_release(p, count);
    return code;
}
