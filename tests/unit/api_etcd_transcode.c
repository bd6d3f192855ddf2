/* The JSON form of etcd's messages: its spellings, its errors and its limits. */
#include <string.h>

#include "lib/api_etcd/exchange_internal.h"
#include "lib/api_etcd/transcode.h"
#include "lib/net/grpc/etcd_proto.h"
#include "tests/unit/tap.h"

#define RANGE   (&etcd_range_request_message)
#define COMPARE (&etcd_compare_message)
#define TXN     (&etcd_txn_request_message)
#define CREATE  (&etcd_watch_create_request_message)
#define MEMBER  (&etcd_member_message)

static struct buf text, message, json;
static struct err err;

/* The tables write ' for ". */
static void swap_quotes(struct buf *b, uint8_t from, uint8_t to)
{
    for (size_t i = 0; i < b->len; i++)
        if (b->data[i] == from)
            b->data[i] = to;
}

/* These return the JSON, or the error. */
static const char *shown(struct slice in, const struct protobuf_message *m)
{
    buf_clear(&json);
    if (transcode_to_json(in, m, &json, &err) != 0)
        return err.text;
    swap_quotes(&json, '"', '\'');
    return (const char *)json.data;
}

static const char *round_trip(const struct protobuf_message *m)
{
    struct slice in = slice_of(text.data, text.len);
    swap_quotes(&text, '\'', '"');
    buf_clear(&message);
    int code = transcode_from_json(&in, m, &message, &err);
    buf_clear(&text);
    return code != 0 ? err.text : shown(slice_of(message.data, message.len), m);
}

static void test_spellings(void)
{
    static const struct {
        const struct protobuf_message *m;
        const char *in, *out; /* `out` is NULL if it equals `in` */
    } cases[] = {
        {RANGE, " { } ", "{}"},
        {RANGE, "{'keysOnly':true,'rangeEnd':'Yg==','key':'YQ=='}",
         "{'key':'YQ==','range_end':'Yg==','keys_only':true}"},
        {RANGE, "{'key':'','limit':0,'sort_order':'NONE','keys_only':false,'revision':null}", "{}"},
        {RANGE, "{'Key':'YQ==','':1,'retry':{'x':[1.5,null]},'k\\u0065y':'Yg=='}",
         "{'key':'Yg=='}"},
        {RANGE, "{'limit':-1,'revision':7.0}", "{'limit':'-1','revision':'7'}"},
        {RANGE, "{'limit':'-9223372036854775808','revision':'9223372036854775807'}", nullptr},
        {RANGE, "{'sort_order':2,'sort_target':-7}", "{'sort_order':'DESCEND','sort_target':-7}"},
        {RANGE, "{'key':'-_8','range_end':'YW\\r\\nJj\\nYR=='}",
         "{'key':'+/8=','range_end':'YWJjYQ=='}"},
        {COMPARE, "{'target':'MOD','mod_revision':'0','range_end':'AA=='}", nullptr},
        {COMPARE, "{'version':null,'value':''}", "{'value':''}"},
        {TXN, "{'compare':[],'success':[{},{'requestTxn':{}}]}",
         "{'success':[{},{'request_txn':{}}]}"},
        {CREATE, "{'filters':[0,'NODELETE',9]}", "{'filters':['NOPUT','NODELETE',9]}"},
        {MEMBER, "{'ID':'18446744073709551615','name':'\\n\xc3\xa9','peerURLs':['','b']}", nullptr},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        buf_append_str(&text, cases[i].in);
        is_str(round_trip(cases[i].m), cases[i].out ? cases[i].out : cases[i].in, "%s",
               cases[i].in);
    }
}

static void test_errors(void)
{
    static const struct {
        const struct protobuf_message *m;
        const char *in, *why;
    } cases[] = {
        {RANGE, "[]", "invalid JSON at column 1: expected '{'"},
        {RANGE, "{'key':'YQ=='", "the text ends"},
        {RANGE, "{'key':5}", "in field key, at column 8"},
        {RANGE, "{'key':'a'}", "expected base64"},
        {RANGE, "{'key':'YQ='}", "expected base64"},
        {RANGE, "{'key':'Y*=='}", "expected base64"},
        {RANGE, "{'key':'===='}", "expected base64"},
        {RANGE, "{'limit':'9223372036854775808'}", "a signed 64-bit integer"},
        {RANGE, "{'limit':-9223372036854775809}", "a signed 64-bit integer"},
        {RANGE, "{'limit':- 1}", "integer"},
        {RANGE, "{'limit':'1 '}", "integer"},
        {RANGE, "{'limit':''}", "integer"},
        {RANGE, "{'limit':1.5}", "integer"},
        {MEMBER, "{'ID':-1}", "an unsigned 64-bit integer"},
        {RANGE, "{'keys_only':1}", "true or false"},
        {RANGE, "{'sort_order':'ascend'}", "unknown name"},
        {RANGE, "{'sort_order':2147483648}", "32-bit"},
        {RANGE, "{'range_end':'','rangeEnd':''}", "occurs twice"},
        {COMPARE, "{'version':0,'lease':0}", "cannot be combined with version"},
        {TXN, "{'success':{}}", "to begin an array"},
        {TXN, "{'success':[null]}", "must not be null"},
        {TXN, "{'success':[{'request_put':{'lease':true}}]}", "in field lease"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        buf_append_str(&text, cases[i].in);
        has_str(round_trip(cases[i].m), cases[i].why, "%s", cases[i].in);
    }
}

#define BYTES(literal) {(const uint8_t *)(literal), sizeof(literal) - 1}

/* Forms that the transcoder itself never writes. */
static void test_wire(void)
{
    static const struct {
        const char *name;
        const struct protobuf_message *m;
        struct slice in;
        const char *out;
    } cases[] = {
        {"interleaved elements", TXN, BYTES("\x1a\0\x12\0\x1a\2\x12\0"),
         "{'success':[{}],'failure':[{},{'request_put':{}}]}"},
        {"the last value, even 0", RANGE, BYTES("\x18\1\x20\1\x18\2\x20\0"), "{'limit':'2'}"},
        {"the last member of a oneof", COMPARE, BYTES("\x40\1\x20\0"), "{'version':'0'}"},
        {"packed and unpacked enums", CREATE, BYTES("\x2a\2\1\0\x28\1"),
         "{'filters':['NODELETE','NOPUT','NODELETE']}"},
        {"an empty packed field, an unknown one", CREATE, BYTES("\x2a\0\x78\1"), "{}"},
        {"a string that is not UTF-8", MEMBER, BYTES("\x12\2x\xff"), "{'name':'x?'}"},
        {"a truncated inner message", TXN, BYTES("\x12\2\x12\1"),
         "the message is truncated or malformed in field 2"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        is_str(shown(cases[i].in, cases[i].m), cases[i].out, "%s", cases[i].name);
}

static void test_steps(void)
{
    static const struct {
        struct slice in;
        const char *out;
    } cases[] = {
        {BYTES("\x0a\0\x12\2\x10\1\x18\1\x12\0\x20\2"),
         "{'kvs':[{'create_revision':'1'},{}],'header':{},'more':true,'count':'2'}"},
        {BYTES("\x12\0"), "{'kvs':[{}]}"},
        {BYTES("\x18\1\x20\2"), "{'more':true,'count':'2'}"},
    };
    const struct protobuf_message *m = &etcd_range_response_message;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct transcode_steps s = {.message = m, .bulk = &m->fields[1], .rest = cases[i].in};
        buf_init(&s.others, 100);
        buf_clear(&json);
        while (s.rest.len > 0)
            must(transcode_step(&s, 1, &json, &err) == 0);
        swap_quotes(&json, '"', '\'');
        is_str((const char *)json.data, cases[i].out, "in steps: %s", cases[i].out);
        buf_release(&s.others);
    }
}

static const char *nested_txn(int levels, size_t value_groups)
{
    for (int i = 1; i < levels; i++)
        buf_append_str(&text, "{'success':[{'request_txn':");
    buf_append_str(&text, "{'success':[{'request_put':{'value':'");
    for (size_t i = 0; i < value_groups; i++)
        buf_append_str(&text, "AAAA");
    buf_append_str(&text, "'}");
    for (int i = 0; i < levels; i++)
        buf_append_str(&text, "}]}");
    return round_trip(TXN);
}

static void test_limits(void)
{
    has_str(nested_txn(49, 10000), "AAAA'}}]}}]}", "a large value in 99 levels of messages");
    has_str(nested_txn(50, 1), "nested deeper than 100", "101 levels");
    has_str(nested_txn(1, 30000), "larger than 65536 bytes", "a message that does not fit");
    json.max = 20;
    buf_release(&json);
    has_str(nested_txn(1, 1), "larger than 20 bytes in JSON", "JSON that does not fit");
}

/* Returns whether the transcoder can handle the table, and those nested in it up to that depth. */
static bool is_complete(const struct protobuf_message *m, int depth)
{
    bool good = m && m->field_count <= TRANSCODE_FIELDS_MAX;
    for (size_t i = 0; good && depth > 0 && i < m->field_count; i++) {
        const struct protobuf_field *f = &m->fields[i];
        good = i == 0 || f[-1].number < f->number;
        if (f->kind == PROTOBUF_ENUM || f->kind == PROTOBUF_ENUM_SET)
            good = good && f->values && f->values[0];
        if (f->kind == PROTOBUF_NESTED || f->kind == PROTOBUF_REPEATED)
            good = good && is_complete(f->message, depth - 1);
    }
    return good;
}

int main(void)
{
    buf_init(&text, 1 << 20);
    buf_init(&message, 1 << 16);
    buf_init(&json, 1 << 20);
    test_spellings();
    test_errors();
    test_wire();
    test_steps();
    test_limits();
    for (const struct etcd_method *m = etcd_methods; m < etcd_methods + etcd_method_count; m++)
        if (m->serve && m->paths[0])
            ok(is_complete(m->request, 5) && is_complete(m->response, 5), "tables of %s", m->name);
    buf_release(&text);
    buf_release(&message);
    buf_release(&json);
    return done();
}
