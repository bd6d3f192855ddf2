/* Writes what the fuzzers begin with: seeds DIRECTORY makes DIRECTORY/fuzz_X/N files. Made by the
 * encoders, so that they keep in step with them. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/api/command_reply.h"
#include "lib/api/log_page.h"
#include "lib/base/buf.h"
#include "lib/base/mem.h"
#include "lib/json/api.h"
#include "lib/json/api_mirror.h"
#include "lib/json/api_shards.h"
#include "lib/json/peer.h"
#include "lib/kv/command.h"
#include "lib/kv/entry.h"
#include "lib/kv/gaps.h"
#include "lib/kv/range.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/server/forward/bundle_codec.h"
#include "tests/fuzz/grpc_call.h"
#include "tests/fuzz/seeds.h"
#include "tests/fuzz/shard_calls.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_pair.h"

const char *seeds_directory;
static const char *target;
static int number;
bool seeds_failed;

void seeds_begin(const char *name)
{
    char path[4096];
    target = name;
    number = 0;
    snprintf(path, sizeof(path), "%s/%s", seeds_directory, name);
    if (mkdir(path, 0777) < 0 && errno != EEXIST) {
        perror(path);
        seeds_failed = true;
    }
}

void seed(char choice, const void *bytes, size_t len)
{
    char path[4096];
    snprintf(path, sizeof(path), "%s/%s/%02d", seeds_directory, target, number++);
    FILE *f = fopen(path, "w");
    if (!f || fputc((unsigned char)choice, f) == EOF ||
        (len > 0 && fwrite(bytes, len, 1, f) != 1)) {
        perror(path);
        seeds_failed = true;
    }
    if (f && fclose(f) != 0)
        seeds_failed = true;
}

void seed_text(char choice, const char *text)
{
    seed(choice, text, strlen(text));
}

void seed_buf(char choice, struct buf *b)
{
    seed(choice, b->data, b->len);
    buf_clear(b);
}

static struct entry *entry_at(raft_index index, raft_term term, const void *data, size_t len)
{
    struct entry *e = entry_new(RAFT_NORMAL, data, len);
    entry_place(e, index, term);
    return e;
}

static void peer_seeds(struct buf *b)
{
    seeds_begin("fuzz_peer");
    seed_text('i', "0000000000000001,0000000000000002,0000000000000003,"
                   "0000000000000004,0000000000000005,0000000000000006,0000000000000007");
    seed_text(
        'o',
        "0000000000000001 0000000000000003 0000000000000004 0000000000000005 0000000000000001 "
        "http://a:1\n"
        "0000000000000002 0000000000000003 0000000000000000 0000000000000006 0000000000000001 \n"
        "0000000000000001 0000000000000007 0000000000000008 0000000000000009 0000000000000001 "
        "http://b:1\n"
        "0000000000000002 0000000000000007 0000000000000000 0000000000000000 0000000000000001 "
        "http://c:1\n");
    seed_text('l', "0000000000000001@db.example,0000000000000002@fd00::1");
    for (int type = 0; type < RAFT_SEND_SNAPSHOT; type++) {
        struct peer_message m = {.cluster = {1, 2},
                                 .message = {.type = (enum raft_message_type)type,
                                             .from = 1,
                                             .to = 2,
                                             .term = 3,
                                             .prev_index = 4,
                                             .prev_term = 3}};
        struct entry *entries[2];
        if (type == RAFT_APPEND) {
            entries[0] = entry_at(5, 3, "payload", 7);
            entries[1] = entry_at(6, 3, "", 0);
            m.entries = entries;
            m.message.entry_count = 2;
        }
        peer_message_encode(&m, b);
        seed_buf('m', b);
        if (type == RAFT_APPEND) {
            peer_append_encode_binary(&m, b);
            seed_buf('m', b);
        }
        for (uint32_t i = 0; i < m.message.entry_count; i++)
            entry_unref(entries[i]);
    }
    struct hello h = {.name = "n1", .url = "http://h:1", .id = 1, .empty = true, .count = 2};
    snprintf(h.list[0].name, sizeof(h.list[0].name), "n1");
    snprintf(h.list[0].url, sizeof(h.list[0].url), "http://h:1");
    snprintf(h.list[1].name, sizeof(h.list[1].name), "n2");
    snprintf(h.list[1].url, sizeof(h.list[1].url), "http://h:2");
    hello_encode(&h, b);
    seed_buf('h', b);
    h.has_cluster = true;
    h.count = 0;
    hello_encode(&h, b);
    seed_buf('h', b);
    struct peer_refusal r = {.code = ERR_FORBIDDEN, .configuration_index = 9, .message = "no"};
    peer_refusal_encode(&r, b);
    seed_buf('r', b);
    seed('c', "3:18446744073709551615", 22);
    seed('t', "1:1:0:4:1a:beef:9:", 18);
    seed('s', " 0000000000000001 900 50 0 1 7 0 9 0000000000000002 2 400;;", 59);
    seed('e', "\1\40x\0\2y", 6);
}

static void api_seeds(struct buf *b)
{
    seeds_begin("fuzz_api");
    struct api_error e = {.code = ERR_TOO_LARGE,
                          .message = "m",
                          .outcome = OUTCOME_UNKNOWN,
                          .retryable = true,
                          .has_version = true,
                          .has_limit = true,
                          .retry_after_ms = 5,
                          .has_configuration_index = true};
    api_error_encode(&e, b);
    seed_buf('e', b);
    e.primary = "http://a:1,http://b:1";
    api_error_encode(&e, b);
    seed_buf('M', b);
    api_mirror_encode(
        &(struct api_mirror){.urls = "http://a:1", .partner_heard = true, .problem = "p"}, b);
    seed_buf('M', b);
    api_mirror_partner_encode(
        &(struct mirror_step){.partner = {1, 2}, .urls = slice_str(e.primary)}, b);
    seed_buf('M', b);
    struct row row = {slice_of("k\0", 2), slice_of("\xff", 1), 1, 2, 1, 1, 9};
    api_item_encode(&row, true, b);
    seed_buf('i', b);
    api_deleted_encode(slice_str("k"), true, 9, b);
    seed_buf('i', b);
    api_page_begin(b);
    api_page_row(b, &row, false, true);
    api_page_row(b, &row, true, false);
    api_page_end(b, "AQ", 7);
    seed_buf('p', b);
    api_page_sum_encode(&(struct api_page_sum){.digest = {.hi = 1, .lo = 2}, .keys = 3, .index = 7},
                        b);
    seed_buf('d', b);
    static struct api_status s = {.has_cluster = true,
                                  .leader = "n1",
                                  .member_count = 1,
                                  .members = {{.name = "n1",
                                               .id = 1,
                                               .url = "http://h:1",
                                               .role = "voter",
                                               .state = "leader",
                                               .last_contact_ms = -1}},
                                  .change = {"replace", "joint", 5}};
    api_status_encode(&s, b);
    seed_buf('s', b);
    api_members_encode(&s, b);
    seed_buf('s', b);
    seed_text('m', "{\"name\":\"n\",\"url\":\"http://h:1\",\"auto_promote\":true}");
    seed_text('r', "{\"name\":\"n\",\"url\":\"http://h:1\"}");
    seed_text('u', "{\"name\":\"n\",\"password\":\"hunter2\"}");
    seed_text('u', "{\"user\":\"n\",\"password\":\"hunter2\"}");
    seed_text('u', "{\"password\":null}");
    seed_text('u', "{\"user\":\"n\",\"ttl\":\"24h\"}");
    seed_text('u', "{\"access\":\"read\",\"prefix_base64\":\"Yf8=\"}");
    seed_text('u', "{\"access\":\"write\",\"key\":\"\\u0000\"}");
    seed_text('u', "{\"access\":\"readwrite\",\"start\":\"\",\"end\":\"b\"}");
    seed_text('r', "{\"to\":\"n2\"}");
    seed_text('a', "{\"a\":1,\"b\":\"x\",\"c\":true,\"d\":0.5,\"e\":{\"f\":[null,-1e3]}}");
    struct state_scan scan = {
        .prefix = slice_str("a"), .start = slice_str("a"), .end = slice_str("b"), .reverse = true};
    scan_cursor_encode(&scan, 0, slice_str("ab"), b);
    seed_buf('c', b);
    seed('C', "\1\3\1\0\1\0\1\0\2\0abab", 14);
    seed('C', "\x88\3\7\0\0\0\0\0\0\0\0\0\0\0b\0k", 17);
    seed_text('x', "{\"prefix_base64\":\"Yf8=\",\"path\":\"/a~1b\",\"type\":\"number\"}");
    seed('q', "a\"\\\0\xc3\xa9\xff", 7);
    seed_text('b', "{\"ops\":[{\"op\":\"put\",\"key\":\"b\",\"value\":\"\\u00e9\"},"
                   "{\"op\":\"delete\",\"key_base64\":\"YQ==\"}]}");
}

static void txn_seeds(struct buf *b)
{
    const struct apply_result refused = {.status = ERR_PRECONDITION_FAILED, .version = 7};
    struct buf condition, results;
    seeds_begin("fuzz_txn");
    seed_text('t',
              "{\"if\":[{\"key\":\"a\",\"version\":7},{\"key_base64\":\"YQ==\",\"absent\":true},"
              "{\"key\":\"c\",\"value\":\"\\n\"},{\"key\":\"d\",\"present\":true}],\"else\":[],"
              "\"then\":[{\"op\":\"put\",\"key\":\"a\",\"value_base64\":\"\",\"ttl\":\"1s\"},"
              "{\"op\":\"add\",\"key\":\"n\",\"by\":-1,\"lease\":\"9\"},"
              "{\"op\":\"add\",\"key\":\"m\",\"by\":1,\"keep_lease\":true,\"ttl\":\"1m\"},"
              "{\"op\":\"get\",\"key\":\"a\"},{\"op\":\"delete\",\"key\":\"b\"}]}");
    seed_text('g', "{\"ttl\":\"15s\"}");
    seed_text('f', "a%2Cb=c=7, d=0");
    buf_init(&condition, TXN_BYTES_MAX);
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    txn_step_append(&condition, &(struct txn_step){TXN_IF, TXN_PRESENT, .key = slice_str("k")});
    txn_results(nullptr, slice_of(condition.data, condition.len), &refused, &results, nullptr);
    command_reply_encode(
        &(struct api_response){.written = &refused, .results = {results.data, results.len}}, b);
    seed_buf('r', b);
    buf_release(&results);
    buf_release(&condition);
}

static void credential_seeds(void)
{
    seeds_begin("fuzz_credentials");
    seed_text('h', "Basic YWxpY2U6b3Blbjpz");
    seed_text('h', "bearer  rkv_18446744073709551615_0123456789012345678901234567890123456789_-A");
    seed_text('b', "rkv_7_0123456789012345678901234567890123456789abc");
}

static void target_seeds(void)
{
    seeds_begin("fuzz_target");
    seed_text('p', "a%2Fb/../%00+%c3%A9");
    seed_text('+', "a+b%2B");
    seed_text('q', "prefix=a%2fb&limit=10&reverse&start=&a%20b=x&a=%");
    seed_text('u', "http://127.0.0.1:5001");
    seed_text('u', "http://[::1]:65535");
    seed_text('u', "00000000000000a1=http://a:1,00000000000000b2=https://[::1]:2");
}

/* The first byte is the size of the pieces in which the rest arrives. */
static void reply_seeds(void)
{
    static const char *const texts[] = {
        "{\"key\":\"k\",\"value_base64\":\"AP8=\",\"version\":7,\"lease\":\"9\"}",
        "{\"succeeded\":true,\"version\":7,\"results\":[{\"op\":\"get\",\"key\":\"k\",\"found\":"
        "false}]}",
        "{\"error\":{\"code\":\"compacted\",\"message\":\"m\",\"found\":[{\"key\":\"k\","
        "\"version\":0,\"held\":false}]}}",
        "{\"lease\":\"9\",\"ttl_ms\":1,\"keys\":[{\"key\":\"k\",\"waiters\":1}],\"next\":\"AQ\"}",
        "{\"version\":7,\"events\":[{\"op\":\"delete\",\"key\":\"k\",\"before\":{\"key\":\"k\"}}],"
        "\"next\":8}",
        "{\"items\":[{\"key\":\"k\",\"value\":\"v\"}],\"next\":null,\"index\":7}",
        "{\"enabled\":true,\"user\":\"u\",\"member\":false,\"roles\":[\"r\"],\"rights\":[{"
        "\"access\":\"read\",\"start\":\"a\",\"end_base64\":\"/w==\"}]}",
        "{\"tokens\":[{\"id\":\"9\",\"user\":\"u\",\"created\":1,\"expires\":null,\"login\":false}]"
        ",\"token\":\"t\"}",
        "{\"indexes\":[{\"name\":\"i\",\"id\":\"7\",\"prefix\":\"p\",\"path\":\"/a\",\"type\":"
        "\"number\",\"state\":\"ready\",\"done\":1,\"truncated\":0}],\"version\":7,\"created\":"
        "true}",
    };
    seeds_begin("fuzz_replies");
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        seed_text(texts[i][0], texts[i] + 1);
}

static void http_seeds(void)
{
    seeds_begin("fuzz_http");
    seed_text(1, "\r\nGET http://a/kv/a?raw HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    seed_text(7,
              "PUT /a HTTP/1.0\nHost:a\nContent-Length: 2\nConnection: keep-alive\n\nabGET / HT");
    seed_text(3, "POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked"
                 "\r\n\r\n3;x=1\r\nabc\r\n0\r\nT: 1\r\n\r\n");
    seed_text(5, "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nab");
    seed_text(2, "HTTP/1.1 503\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n");
    seeds_begin("fuzz_websocket");
    seed_text(1, "\1\201    a\211\201    p\200\201    b\202\200    \210\202    #\310");
    seed_text(3, "\201\376\1\1    a");
    seed_text(1, "dGhlIHNhbXBsZSBub25jZQ==");
    seed_text(1, "chat, Bearer, abc; token=def");
}

static void command_seed(const struct command *c)
{
    uint8_t bytes[512];
    command_encode(c, bytes);
    seed('c', bytes, command_encoded_bytes(c));
}

/* fuzz_command has the user "u" with the id 2 and the token 6, and the role "r". */
static void auth_seeds(struct buf *b)
{
    const struct slice u = slice_str("u"), r = slice_str("r"),
                       hash = slice_str("0123456789abcdef0123456789abcdef");
    const struct span keys = {slice_str("a"), slice_str("c")};
    const struct auth_change changes[] = {
        {AUTH_ENABLE, .secret = hash},
        {AUTH_USER_PASSWORD, .user = u, .secret = r},
        {AUTH_USER_REMOVE, .user = u},
        {AUTH_USER_REVOKE, .user = u, .role = r},
        {AUTH_ROLE_REMOVE, .role = r},
        {AUTH_ROLE_GRANT, .role = r, .span = keys, AUTH_READ},
        {AUTH_TOKEN_ADD, .user = u, .secret = hash, .number = 1000},
        {AUTH_TOKEN_REVOKE, .number = 6},
        {AUTH_LOGIN, .secret = hash},
    };
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        struct command c = {.op = COMMAND_TXN, .who.user = AUTH_MEMBER};
        if (changes[i].action >= AUTH_TOKEN_REVOKE)
            c.who = (struct identity){2, 2};
        buf_clear(b);
        seeds_failed |= auth_change_append(b, &changes[i]) != 0;
        c.steps = slice_of(b->data, b->len);
        command_seed(&c);
    }
    buf_clear(b);
}

static void command_seeds(struct buf *b)
{
    seeds_begin("fuzz_command");
    struct command c = {.op = COMMAND_PUT,
                        .wall_ms = 1,
                        .cluster_time_ms = 2,
                        .client = slice_str("client"),
                        .seq = 3,
                        .key = slice_str("key"),
                        .value = slice_str("value"),
                        .condition = CONDITION_VERSION,
                        .expected = 4};
    command_seed(&c);
    c = (struct command){.op = COMMAND_DELETE, .key = slice_str("k")};
    command_seed(&c);
    static const char *const texts[] = {
        "tick 1000 1000",
        "client=c seq=1 since=1 if value a 1; add n 1; get n; else put a 1 ttl=5; else delete b",
        "wait=1 fence version f 0; if version k 0; put k v ttl=1000",
        "places 1 2:5",
        "range a b",
        "revoke lease=2",
        "grant ttl=1000 lease=5",
        "compact 1",
        "step",
        "client=c seq=1 index n a /0 number",
        "index i",
        "index i - - string",
        "advance 100",
        "if compare a.. VALUE not 1; put a 1 former; else clear a..c former; else put d keep_value "
        "keep_lease",
        "put a 1; {if compare a WRITES is 0; read a..z VALUE descending limit=1 min=1; else read a "
        "of=2}; clear b.."};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct command_text t;
        command_text_parse(&t, texts[i]);
        command_seed(&t.command);
        t.command.wall_ms = 1;
        command_seed(&t.command);
        t.command.who = (struct identity){2, 6};
        if (t.command.op == COMMAND_TXN) {
            struct buf packed;
            command_seed(&t.command);
            txn_pack(t.command.steps, &packed);
            t.command.steps = slice_of(packed.data, packed.len);
            command_seed(&t.command);
            buf_release(&packed);
        }
        command_text_release(&t);
    }
    auth_seeds(b);
    c = (struct command){.op = COMMAND_EXPIRE_SESSIONS, .expire_count = 2};
    c.expire[0] = slice_str("one");
    c.expire[1] = slice_str("two");
    command_seed(&c);
    const struct command_write writes[] = {
        {COMMAND_PUT, slice_str("a"), slice_str("1")},
        {COMMAND_DELETE, slice_str("b"), slice_of(nullptr, 0)},
    };
    buf_clear(b);
    for (size_t i = 0; i < 2; i++)
        command_write_append(b, &writes[i]);
    c = (struct command){.op = COMMAND_BATCH,
                         .client = slice_str("client"),
                         .seq = 3,
                         .write_count = 2,
                         .writes = slice_of(b->data, b->len)};
    command_seed(&c);
    buf_clear(b);
    struct membership m = {.configuration = {.count = 2,
                                             .members = {{.id = 1, .flags = RAFT_VOTER},
                                                         {.id = 2, .flags = RAFT_AUTO_PROMOTE}}}};
    for (uint32_t i = 0; i < 2; i++) {
        m.addresses[i].id = i + 1;
        snprintf(m.addresses[i].name, sizeof(m.addresses[i].name), "n%u", i);
        snprintf(m.addresses[i].url, sizeof(m.addresses[i].url), "http://h:%u", i + 1);
    }
    membership_encode(&m, b);
    seed_buf('m', b);
    struct entry *entries[] = {entry_at(1, 1, "a", 1), entry_at(2, 2, "bc", 2)};
    entries_encode(b, entries, 2);
    seed_buf('e', b);
    entry_unref(entries[0]);
    entry_unref(entries[1]);
    seed('E', "\3abc\0\5defgh\21\7", 13);
    seed('E', "\1a\0\12defghijklm\1n\130\7", 18);
}

static void index_seeds(void)
{
    static const char definition[] = "by-email\n\0\2\0u//a~1b/0";
    static const char cursor[] = "\200\2\0\0\0\0\0\0\0\2\0\2\0b\0c\1b\0b";
    seeds_begin("fuzz_index");
    seed_text(
        'v', "/f\n{\"f\":[\"a\",1,\"b\"]}\n{\"f\":\"b\",\"\\u0066\":[\"\\ud83d\\ude00\",-0.5e+3]}");
    seed_text('v', "/a~1b/1/~0\n\n\xef\xbb\xbf{\"a/b\":[null,{\"~\":\"\\n\"},true,false]}");
    seed_text('v', "\n1e9999\n [ 0 , -0.0 , 12E-10000 , \"é\" , [ ] , { } ] ");
    seed('d', definition, sizeof(definition) - 1);
    seed_text('d', "name");
    seed('l', cursor, sizeof(cursor) - 1);
    seed_text('l', "\1a");
    seed_text('l', "\162-1\n1.5");
}

/* A block has no choice; its first byte is the version of its first event. */
static void block_seeds(void)
{
    static const char events[] = "\6\0\2ab\0\0\1\0\1v"
                                 "\1\1\2\0\7\1\1\0\1\0\1v"
                                 "\0\0\1\1c\0\2\3\11\x91\3\7hash of 16 bytes";
    seeds_begin("fuzz_kv_block");
    seed(5, events, sizeof(events) - 1);
    /* Three rows, of which the last is a restart row; and one landmark. */
    static const char rows[] = "\2\4ab\0\5\6v"
                               "\2\1\6c\3\7\7\1\2\11"
                               "\1\1\24c\4\7\7\3hash of 16 bytes\23\0\1\0\0";
    static const char landmark[] = "\15\0k\0\1\0\0\0\0\0\0\0\0\0\7\0\0\2";
    seeds_begin("fuzz_kv_row_block");
    seed(0, rows, sizeof(rows) - 1);
    seed(0, landmark, sizeof(landmark) - 1);
}

static void wal_seeds(void)
{
    seeds_begin("fuzz_wal");
    seed('f', "\2\3\4\5\7\0\1\0x", 9);
    seed('f', "\3\3\3\0\0\60x\4\60y", 10);
    seed('f', "\2\2\3\2\0\10\7\1", 8);
    seed('r', "\x37\x7f\x06\x82\0\x2d\xe2\x18\0\0\2\0", 12);
}

/* As users save them; those without a choice begin with their first character. */
static void file_seeds(void)
{
    seeds_begin("fuzz_history");
    seed_text('a',
              "{\"process\":1,\"type\":\"invoke\",\"op\":\"put\",\"key\":\"k\",\"value\":\"v\"}\n"
              "{\"process\":1,\"type\":\"ok\",\"version\":7}\n"
              "{\"process\":1,\"type\":\"invoke\",\"op\":\"scan\",\"prefix\":\"\"}\n"
              "{\"process\":1,\"type\":\"ok\",\"items\":[{\"key\":\"k\",\"value\":\"v\"}]}\n");
    seed_text(
        'a', "[\n{\n\"process\":1.0,\"type\":\"invoke\",\"op\":\"batch\",\"ops\":"
             "[{\"op\":\"delete\",\"key_base64\":\"YQ==\"}]},\n{\"process\":1,\"type\":\"fail\"}]");
    seed_text(
        'a',
        "{\"record\":\"about\",\"complete\":true,\"drift_percent\":1}\n"
        "{\"record\":\"lock\",\"outcome\":\"ok\",\"request\":{\"key\":\"L\",\"value\":\"h\","
        "\"ttl\":\"1s\"},\"reply\":{\"version\":5,\"lease\":\"5\"},\"sent\":1,\"received\":2}\n"
        "{\"record\":\"renew\",\"outcome\":\"ok\",\"request\":{\"lease\":\"5\"},\"reply\":{\"ttl_"
        "ms\":1000},\"sent\":3}\n"
        "{\"record\":\"add\",\"outcome\":\"info\",\"request\":{\"key\":\"n\",\"by\":-1,\"fence\":[{"
        "\"key\":\"L\",\"version\":5}]}}\n"
        "{\"record\":\"revoke\",\"outcome\":\"info\",\"request\":{\"lease\":5}}\n"
        "{\"record\":\"watch\",\"watcher\":\"w\",\"request\":{\"prefix\":\"\",\"from\":6}}\n"
        "{\"record\":\"events\",\"watcher\":\"w\",\"reply\":{\"events\":[{\"version\":6,\"op\":"
        "\"put\",\"key\":\"n\",\"value\":\"-1\"},{\"version\":7,\"op\":\"delete\",\"key\":\"L\","
        "\"expired\":true,\"before\":{\"version\":5}}],\"next\":8}}\n");
    seed_text('a',
              "{\"record\":\"txn\",\"outcome\":\"ok\",\"request\":{\"if\":[{\"key\":\"a\","
              "\"present\":true}],\"then\":[{\"op\":\"delete\",\"key\":\"a\"}],\"else\":[{\"op\":"
              "\"put\",\"key\":\"a\",\"value\":\"1\"},{\"op\":\"get\",\"key\":\"a\"}]},\"reply\":{"
              "\"succeeded\":false,\"version\":3,\"results\":[{\"op\":\"put\",\"key\":\"a\"},{"
              "\"op\":\"get\",\"key\":\"a\",\"found\":true,\"version\":3}]}}\n"
              "{\"record\":\"delete\",\"outcome\":\"fail\",\"request\":{\"key\":\"a\",\"if\":[{"
              "\"key\":\"a\",\"value\":\"2\"},{\"key\":\"b\",\"absent\":true}]},\"reply\":{"
              "\"error\":{\"code\":\"x\",\"found\":[{\"key\":\"a\",\"version\":3,\"held\":false},{"
              "\"key\":\"b\",\"version\":0}]}}}\n"
              "{\"record\":\"watch\",\"watcher\":\"w\",\"request\":{\"start\":\"a\",\"end\":\"c\","
              "\"from\":0}}\n"
              "{\"record\":\"events\",\"watcher\":\"w\",\"reply\":{\"initial\":true,\"events\":[{"
              "\"version\":3,\"op\":\"put\",\"key_base64\":\"YQ==\"}],\"index\":4,\"next\":5}}\n");
    seed_text('l', "INFO  jepsen.util - 0\t:invoke\t:cas\t[7 [3 -1]]\n"
                   "INFO  jepsen.util - :nemesis\t:info\t:start\tnil\n"
                   "INFO  jepsen.util - 0\t:fail\t:cas\t[7 [3 -1]]\t:timeout\n");
    seed_text('j', "{\"process\":0,\"type\":\"invoke\",\"f\":\"cas\",\"value\":[\"k\",[null,1]]}\n"
                   "{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"stop\",\"value\":{}}\n");
    seed_text('l', "0 :invoke :read nil\n0 :ok :read 3");
    seed_text('e', "; x\n[#_{:a 1} {:process 0, :type :invoke, :f :write, :value [7 1.0]}\n"
                   " #t{:type :ok :process 0 :f :write :value [7 1N] :error #{\"}\" ()}}]");
    seeds_begin("fuzz_scenario");
    seed_text('#', " three nodes\ncluster a b c\ntimeout a\n    a: asks\nquietly deliver all\n");
    seed_text(
        'c',
        "luster a b c learners d\nlog a terms 1 1 2 commit 1\nrun 2s\ncut a | b c\nwrite a x\n");
    seeds_begin("fuzz_options");
    seed_text('l', "--port=80\n-fd\n5s\n--size\n10KiB\n--mode\nstale\nkey\n--\n-V");
    seed_text(
        'f',
        "{\"port\":80,\"flag\":true,\"duration\":\"5s\",\"size\":\"1MiB\",\"mode\":\"lease\"}");
    seed_text('t', "2024-02-29T17:30:00.25+05:30");
    seed_text('t', "10m");
    seed_text('t', "1 day 1.5h30us");
    seed_text('t', "Thu Feb  1 01:20:20 PM UTC 2024");
    seed_text('d', "{\"name\":\"p\",\"id\":\"0000000000000001\",\"authority-step\":1,"
                   "\"revoked\":\"n2:1\",\"options\":{\"a\":[1,0.5]},\"archiver\":[\"A=b\"],"
                   "\"nodes\":[{\"name\":\"n1\",\"address\":\"a,b\",\"founder\":true,"
                   "\"options\":{\"zone\":\"a\"}}]}");
    seeds_begin("fuzz_tls_inputs");
    seed('\0', "\0\0\0\0\0\1\0\1\0\0\0\0\1x\0\0\14\0\1\xc0\14\0\14\0\1\0\0\0\1\0\2\xc0\14", 33);
    seed_text('\1', "-----BEGIN X509 CRL-----\nMAA=\n-----END X509 CRL-----\n");
    seed_text('\2', "\1\7\"u\"@a.b\\u@a.b");
    seed_text('\2', "\2\15x://u@a.b:1/c.b");
    seeds_begin("fuzz_bench_result");
    seed_text(
        '{',
        "\"tool\":\"raftkv-bench\",\"runs\":[{\"clients\":1,\"workload\":\"put\",\"operations\":"
        "{\"all\":{\"rate\":4,\"answered\":2000,\"p99_us\":12}}},{\"clients\":1,\"rate_wanted\":0,"
        "\"operations\":{\"all\":{\"rate\":3,\"errors\":90,\"p50_us\":1}}}]}");
    seeds_begin("fuzz_text_file");
    seed('a', "\r\nb\r", 4);
    seed('\xef', "\xbb\xbf{}\r\n", 6);
    seed('\xff', "\xfe\x61\0\x3d\xd8\0\xde\r\0\n\0", 11);
    seed('\xfe', "\xff\0a\0\r\0\n", 7);
}

static void grpc_seeds(void)
{
    static const char once[] = GRPC_CALL("\6", "\1", "x"), kept[] = GRPC_CALL("\7", "\2", "hi");
    static const char streams[][sizeof(GRPC_STREAM("x"))] = {GRPC_STREAM("x"), GRPC_STREAM("r"),
                                                             GRPC_STREAM("c")};
    seeds_begin("fuzz_grpc");
    for (size_t i = 0; i < sizeof(streams) / sizeof(streams[0]); i++) {
        seed('\5', streams[i], sizeof(streams[i]) - 1);
        seed('\7', streams[i], sizeof(streams[i]) - 1);
    }
    seed('\1', once, sizeof(once) - 1);
    seed('\1', kept, sizeof(kept) - 1);
    seed('\3', kept, sizeof(kept) - 1);
    seed('\1', GRPC_COMPRESSED, sizeof(GRPC_COMPRESSED) - 1);
    seed('\5', GRPC_COMPRESSED, sizeof(GRPC_COMPRESSED) - 1);
    seeds_begin("fuzz_gzip");
    seed('\0', GRPC_GZIP_X GRPC_GZIP_X, 2 * (sizeof(GRPC_GZIP_X) - 1));
    seeds_begin("fuzz_grpc_reflection");
    seed_text('\12', "\1h\32\14raftkv.proto");
    seed_text('\42', "\16raftkv.v1.Item");
    seed_text('\62', "\16raftkv.v1.Item");
    seeds_begin("fuzz_grpc_requests");
    seed('\0', "\x0a\1k\x12\1v\x20\1\x2a\1c\x30\1\x38\xe8\7\x48\1\x70\1\x7a\5\x0a\1f\x10\7", 27);
    seed('\4', "\x0a\5\x0a\1k\x10\7\x12\x08\x08\1\x12\1k\x1a\1v\x1a\5\x08\4\x12\1k", 24);
    seed('\15', "\12\1u\22\1p", 6);
    seed('\17', "\10\12\32\1r\52\7\10\3\22\1k\40\1", 14);
    seeds_begin("fuzz_etcd_kv");
    seed('\0',
         "\12\7\20\2\32\1a\60\0\22\12\22\10\12\1a\22\1v\40\1\22\12\22\10\12\1b\22\1v\40\1\32\16\12"
         "\14\12\1a\22\1z\30\1\50\2\60\3",
         49);
    seed('\0',
         "\22\44\42\42\12\10\20\3\32\1a\72\1v\22\12\32\10\12\1a\22\1c\30\1\32\12\22\10\12\1a\22\1v"
         "\40\1\22\16\12\14\12\1a\22\1z\30\1\50\2\60\3",
         54);
    seeds_begin("fuzz_protobuf");
    seed('\x08', "\x96\1\x10\0\x18\1\x22\2\0\xff\x2a\1x", 13);
}

/* Appends the pages that the standby lacks, each after its length. */
static void mirror_pages(struct kv_pair *p, struct buf *b)
{
    while (kv_pair_move(p)) {
        const uint8_t len[] = {(uint8_t)p->page.len, (uint8_t)(p->page.len >> 8)};
        buf_append(b, len, sizeof(len));
        buf_append(b, p->page.data, p->page.len);
    }
}

static void shards_seeds(struct buf *b)
{
    const struct shard_step offer = {SHARD_OFFER, .self = {2, 2}, .partner = {1, 1},
                                     .own_urls = slice_str("v"), .urls = slice_str("u")};
    struct shard_message m = {.leads = true};
    struct kv_pair p;
    struct buf page;
    struct err err;
    seeds_begin("fuzz_shards");
    buf_init(&page, SHARD_PAGE_BYTES_MAX);
    kv_pair_init(&p);
    kv_pair_write(&p.source, "index n - - number");
    kv_pair_write(&p.source, "client=c seq=1 put a 1 ttl=5000; put b 2");
    seeds_failed |= shard_step_append(b, &offer) != 0;
    kv_rig_apply(&p.source, (struct command){COMMAND_SHARD, .shard = slice_of(b->data, b->len)});
    seed_buf('s', b);
    seeds_failed |= state_shard_side(p.source.state, &m.side, &m.position, &err) != 0;
    seeds_failed |= shard_map_append(b, m.side.map) != 0;
    seed_buf('a', b);
    seeds_failed |= shard_message_append(b, &m) != 0;
    seed_buf('m', b);
    seeds_failed |= api_shards_encode(&(struct api_shards){.map = m.side.map}, b) != 0;
    seed_buf('j', b);
    seeds_failed |= state_shard_catalog(p.source.state, 0, b, &err) != 0;
    seed_buf('c', b);
    gaps_add(b, (struct gap){.after = 5, .before = 9});
    gaps_add(b, (struct gap){20, 30, .keys = {slice_str("a"), slice_str("m")}});
    seed_buf('g', b);
    seeds_failed |= state_shard_export(p.source.state, &m.position, &shard_page_limits_default,
                                       &page, &(struct shard_failure){}, &err) != 0;
    seed_buf('p', &page);
    buf_release(&page);
    kv_pair_release(&p);
}

static void shard_call_seeds(struct buf *b)
{
    struct shard_sample s;
    seeds_begin("fuzz_shard_calls");
    for (size_t i = 0; shard_sample_make(i, &s); i++) {
        seeds_failed |= !shard_request_encode(&s.request, b);
        seed_buf((char)API_OPS, b);
        seeds_failed |= !shard_response_encode(&s.request, &s.response, slice_str("u"), b);
        seed_buf((char)s.request.op, b);
    }
}

static void bundle_seeds(struct buf *b)
{
    const struct api_error e = {ERR_TIMEOUT, "late", .outcome = OUTCOME_UNKNOWN};
    seeds_begin("fuzz_bundle");
    bundle_write_append(
        &(struct api_request){API_PUT, .key = slice_str("k"), .session = {.client = "c", .seq = 1}},
        b);
    bundle_write_append(&(struct api_request){API_DELETE, .key = slice_str("k")}, b);
    seed_buf('w', b);
    seeds_failed |=
        !bundle_result_append(1, &(struct api_response){.error = &e}, b) ||
        !bundle_result_append(0, &(struct api_response){.written = &(struct apply_result){}}, b);
    seed_buf('r', b);
}

static void mirror_seeds(struct buf *b)
{
    struct mirror_message m = {.urls = slice_str("u,v"), .leads = true};
    seeds_begin("fuzz_mirror");
    for (uint32_t items = 2; items <= 32; items *= 4) {
        struct kv_pair p;
        kv_pair_init(&p);
        p.limits.items = items;
        kv_pair_write(&p.source, "index n - - number");
        kv_pair_write(&p.source, "client=c seq=1 put a 1 ttl=5000; put b 2");
        kv_pair_start(&p);
        seed('s', p.step.data, p.step.len);
        mirror_pages(&p, b);
        kv_pair_write(&p.source, "wait=7 if version a 0; put a 4 ttl=1000");
        kv_pair_write(&p.source, "client=d seq=1 delete b; put c 5; put d 6");
        mirror_pages(&p, b);
        seed_buf('p', b);
        seed('s', p.step.data, p.step.len);
        m.side =
            (struct mirror_side){.role = items > 2 ? MIRROR_STANDBY : MIRROR_COPYING, .version = 2};
        m.page = slice_of(p.page.data, p.page.len);
        seeds_failed |= mirror_message_append(b, &m) != 0;
        seed_buf('m', b);
        kv_pair_release(&p);
    }
}

static void bucket_seeds(void)
{
    seeds_begin("fuzz_bucket");
    seed_text(0, "<ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>a%2Fb</Key>"
                 "<Size>1</Size></Contents><NextContinuationToken>&amp;</NextContinuationToken>"
                 "</ListBucketResult>");
    seed_text(0, "<Error><Code>C</Code><Message>M</Message><s:Region>r</s:Region></Error>");
    seed_text(0, "<!DOCTYPE a [<!ENTITY e \"x\">]><a>&e;</a>");
    seed_text(1, "[default]\naws_access_key_id=a ; b\naws_secret_access_key = c\n"
                 "aws_session_token=d\n[profile default]\ns3 =\n endpoint_url = e\n");
    seed_text(0, "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>"
                 "<AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey><SessionToken>c"
                 "</SessionToken><Expiration>2026-05-01T09:30:00Z</Expiration></Credentials>"
                 "</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>");
    seed_text(2, "{\"Version\":1,\"AccessKeyId\":\"a\",\"SecretAccessKey\":\"b\","
                 "\"SessionToken\":null,\"Expiration\":\"2026-05-01T09:30:00+02:00\"}");
    seed_text(3, "x-amz-server-side-encryption: \"a \\\" b\"  'c' d\\ e");
}

static void plan_seeds(struct buf *b)
{
    seeds_begin("fuzz_revert_plan");
    row_append(b, &(struct row){.key = slice_str("a"), .value = slice_str("old"), .writes = 1});
    row_append(b, &(struct row){.key = slice_str("b"), .version = 7});
    seed_buf((char)b->len, b);
}

static void item_seeds(void)
{
    seeds_begin("fuzz_item_stream");
    seed_text(2, "{\"key\":\"a\",\"lease\":\"7\",\"expires\":1800000000000} \t \t\n");
    seed_text(0, "{\"key\":\"a\\\"\",\"value\":\"1\",\"items\":[1]}\n[{\"key\":\"b\"}, {}]");
    seed_text(6, "{\"header\":{},\"kvs\":[{\"key\":\"YQ==\"}],\"count\":1}{\"items\": []}");
}

static void sync_seeds(void)
{
    seeds_begin("fuzz_sync_settings");
    seed_text(0, "{\"db\": {\"host\": \"a\\u00e9\", \"port\": 1.0e3},\n\"on\": true, \"x\": {}}");
    seed_text(1, "---\na: &x\n  b: !!str 01\n  c: |\n    text\nd: *x\ne: {f: 'g', h: \"\"}\n...\n");
    seed_text(2, "# note\nexport A=1 # one\nB = \"x\\n\\$y\nz\"\nC='$D'\nE=\n");
}

static void log_page_seeds(void)
{
    const struct log_page page = {.after = {7, 2, .crc = 1},
                                  .complete_ms = 9,
                                  .version = 5,
                                  .terms.len = LOG_PAGE_TERM_BYTES,
                                  .entries.len = 3};
    uint8_t bytes[LOG_PAGE_HEAD_BYTES + LOG_PAGE_TERM_BYTES + 3] = {};
    seeds_begin("fuzz_log_page");
    log_page_encode_head(&page, bytes);
    log_page_encode_term((struct log_position){6, 2, .nonce = 4}, bytes + LOG_PAGE_HEAD_BYTES);
    seed(0, bytes, sizeof(bytes));
    seed_text(1, "a1:2:1:10:5:4:6:0:,b2:2:7:11:0:4:6:1:,");
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        fprintf(stderr, "usage: seeds DIRECTORY\n");
        return 2;
    }
    seeds_directory = argv[1];
    struct buf b;
    buf_init(&b, 1 << 20);
    peer_seeds(&b);
    api_seeds(&b);
    txn_seeds(&b);
    credential_seeds();
    target_seeds();
    reply_seeds();
    http_seeds();
    command_seeds(&b);
    index_seeds();
    mirror_seeds(&b);
    shards_seeds(&b);
    shard_call_seeds(&b);
    bundle_seeds(&b);
    bucket_seeds();
    block_seeds();
    wal_seeds();
    file_seeds();
    grpc_seeds();
    plan_seeds(&b);
    item_seeds();
    sync_seeds();
    archive_seeds(&b);
    log_page_seeds();
    etcd_seeds(&b);
    buf_release(&b);
    return seeds_failed;
}
