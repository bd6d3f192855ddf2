/* Requests that must be refused. The judge finds any effect that they have, because no model explains it. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"

/* ---- invalid requests ---- */

#define PUT(fields)  "{'key':'a/0','value':'refused'," fields "}"
#define OP(op, key)  "{'op':'" op "','key':'" key "'}"
#define FENCE        "{'key':'a/1','version':0}"
#define FOUR(x)      x "," x "," x "," x
#define BAD          "{'error':'bad_request'}"
#define LARGE(limit) "{'error':'too_large','limit':" #limit "}"

/* Single quotes stand for double ones. The field `long` gets one byte more than the limit of the error. */
static const struct mistake {
    const char *kind, *request, *reply;
    unsigned protocols;
} mistakes[] = {
    {"put", PUT("'long':'key'"), LARGE(4096), BY_NATIVE},
    {"put", PUT("'key':''"), BAD, 1 << API_BY_GRPC},
    {"put", PUT("'ttl_ms':999"), BAD, BY_NATIVE},
    {"put", PUT("'ttl_ms':2592000001"), BAD, BY_NATIVE},
    {"put", PUT("'ttl_ms':1000,'lease':1"), BAD, BY_NATIVE},
    {"put", PUT("'if_version':1,'if_absent':true"), BAD, BY_NATIVE},
    {"put", PUT("'seq':1"), BAD, BY_NATIVE},
    {"put", PUT("'client':'c','seq':9007199254740992"), BAD, BY_NATIVE},
    {"put", PUT("'fences':[" FOUR(FOUR(FENCE)) "," FENCE "]"), LARGE(16), BY_NATIVE},
    {"put", PUT("'unknown':1"), BAD, BY_HTTP},
    {"put", PUT("'cluster':'0123456789abcdef0123456789abcdef'"), "{'error':'wrong_cluster'}",
     BY_HTTP},
    {"put", PUT("'ttl_ms':1000,'wait_ms':1"), BAD, BY_NATIVE},
    {"put", PUT("'ttl_ms':1000,'if_absent':true,'wait_ms':600001"), BAD, BY_NATIVE},
    {"put", PUT("'ttl_ms':1000,'if_absent':true,'wait_ms':1,'long':'value'"), LARGE(65536),
     BY_NATIVE},
    {"batch", "{'ops':[" OP("DELETE", "a/0") "," OP("DELETE", "a/0") "]}", BAD, BY_HTTP},
    {"batch", "{'ops':[]}", BAD, BY_HTTP},
    {"delete", "{'key':'a/0','if_version':0}", BAD, 1 << API_BY_GRPC},
    {"txn", "{'then_ops':[" OP("DELETE", "a/0") "," OP("DELETE", "") "]}", BAD, BY_NATIVE},
    {"range delete", "{}", BAD, BY_NATIVE},
    {"grant", "{'ttl_ms':999}", BAD, BY_NATIVE},
    {"advance", "{'version':4503599627370497}", BAD, BY_HTTP},
    {"index creation", "{'name':'no:name','path':''}", BAD, BY_NATIVE},
    {"index creation", "{'name':'by-n','path':'n'}", BAD, BY_NATIVE},
    {"get", "{'key':'a/0','long':'key'}", LARGE(4096), BY_NATIVE},
    {"scan", "{'limit':10001}", BAD, BY_NATIVE},
    {"scan", "{'cursor':'none'}", BAD, BY_NATIVE},
    {"scan", "{'gt':'1'}", BAD, BY_NATIVE},
    {"scan", "{'index':'by-n','prefix':'a'}", BAD, BY_NATIVE},
    {"scan", "{'index':'by-n','at':1}", BAD, BY_NATIVE},
    {"scan", "{'digest':true,'keys_only':true}", BAD, BY_HTTP},
    {"lease list", "{'cursor':'none'}", BAD, BY_NATIVE},
};

/* A call that is sent as one kind, and judged as a mistake. */
struct disguise {
    struct kind kind; /* must be the first field */
    json_t *reply;
};

static json_t *parse(const char *quoted)
{
    char *copy = mem_strdup(quoted);
    for (char *c = copy; (c = strchr(c, '\'')) != nullptr;)
        *c = '"';
    json_t *j = json_loads(copy, 0, nullptr);
    ASSERT(j);
    mem_free(copy);
    return j;
}

static void disguise(struct call *call, const struct kind *as, const char *reply)
{
    struct disguise *d = mem_dup(&(struct disguise){*call->kind, parse(reply)}, sizeof(*d));
    d->kind.method = as->method;
    d->kind.route = as->route;
    d->kind.has_mode = as->has_mode;
    d->kind.for_http = as->for_http;
    call->kind = &d->kind;
}

static bool draw_invalid(struct client *c, struct call *call)
{
    const struct mistake *m = &mistakes[prng_below(&c->prng, COUNT(mistakes))];
    const struct kind *as = kind_named(m->kind);
    disguise(call, as, m->reply);
    call->request = parse(m->request);
    call->writes = as->route[0] != 'G';
    if (has(call->request, "long"))
        set_string(call->request, string_of(call->request, "long"),
                   text("%0*d",
                        (int)number_of(((const struct disguise *)call->kind)->reply, "limit") + 1,
                        0));
    json_object_del(call->request, "long");
    /* A node without a cluster cannot know that it is the wrong one. */
    return (m->protocols & 1U << call->protocol) &&
           (!has(call->request, "cluster") || call->node->applied > 0);
}

static json_t *model_invalid(struct sketch *d)
{
    const json_t *due = ((const struct disguise *)d->call->kind)->reply;
    json_t *reply = sketch_refuse(d, string_of(due, "error"));
    if (d->http && has(due, "limit")) {
        set_number(reply, "limit", number_of(due, "limit"));
        set_number(reply, "actual", number_of(due, "limit") + 1);
    }
    return reply;
}

/* ---- sequence numbers that were used before ---- */

void misuse_session(struct client *c, const struct call *write)
{
    uint64_t seq = number_of(write->request, "seq");
    if (!call_succeeded(write) || seq < 2 || !has(write->request, "key") || !one_in(&c->prng, 6))
        return;
    bool old = seq > 2 && one_in(&c->prng, 2);
    struct call *call = call_new(c, kind_named("misuse of a session"));
    disguise(call, kind_named("put"), old ? "{'error':'seq_old'}" : "{'error':'seq_reused'}");
    call->request = json_pack("{s:s,s:s,s:s,s:I}", "key", string_of(write->request, "key"), "value",
                              text("misuse %u", write->number), "client",
                              string_of(write->request, "client"), "seq", (json_int_t)(seq - old));
    call->keys = KEY(key_number(string_of(write->request, "key")));
    call->writes = true;
    call->previous = write;
    call_attempt(c, call);
    if (call->ending != CALL_ANSWERED || call_succeeded(call))
        c->session = nullptr;
}

/* The number is free again if a recovery has lost the write that used it. */
static json_t *model_misuse(struct sketch *d)
{
    const struct commit *used = d->call->previous->commit;
    const char *error = string_of(d->reply, "error");
    bool may_be_lost = !used || (used->cluster != d->commit->cluster && world.losses > 0);
    if (may_be_lost && !*error)
        return model_single(d);
    json_t *reply = model_invalid(d);
    if (may_be_lost && strcmp(error, "seq_reused") == 0)
        set_string(reply, "error", error);
    return reply;
}

const struct kind invalid_request_kinds[] = {
    {"invalid request", 2, BY_NATIVE, .draw = draw_invalid, .model = model_invalid},
    {"misuse of a session", 0, BY_NATIVE, .model = model_misuse},
    {.name = nullptr},
};
