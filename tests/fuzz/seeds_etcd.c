/* The seeds of the fuzzers that read etcd's messages and files. */
#include <stdio.h>
#include <string.h>

#include "lib/api_etcd/transcode.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/etcd_proto.h"
#include "tests/fuzz/seeds.h"
#include "tests/support/etcd_maker.h"

/* Responses of etcd's API, each beginning with its header: Range, Txn and Watch. */
static void etcd_reply_seeds(void)
{
    seeds_begin("fuzz_etcd_replies");
    seed_text(0x0a, "\x02\x18\x07\x12\x08\x0a\x01k\x18\x07\x2a\x01v\x18\x01");
    seed_text(0x0a, "\x02\x18\x07\x1a\x09\x0a\x07\x12\x05\x0a\x01k\x18\x07");
    seed_text(0x0a, "\x02\x18\x07\x5a\x0e\x12\x05\x0a\x01k\x18\x07\x1a\x05\x0a\x01k\x18\x06");
}

/* Each message is a seed in both of its forms. */
static void etcd_message_seeds(struct buf *b)
{
    static const struct {
        const struct protobuf_message *message; /* in the order of the fuzzer's table */
        const char *json;
    } seeds[] = {
        {&etcd_txn_request_message,
         "{\"compare\":[{\"target\":\"MOD\",\"modRevision\":0}],\"success\":[{\"request_txn\":"
         "{\"failure\":[{\"request_put\":{\"key\":\"YQ==\",\"lease\":\"-7\"}}]}}]}"},
        {&etcd_watch_request_message,
         "{\"create_request\":{\"key\":\"-_8\",\"filters\":[\"NOPUT\",1],\"prev_kv\":true}}"},
        {&etcd_compare_message, "{\"result\":3,\"value\":\"YW\\nJj\",\"key\":null,\"x\":[{}]}"},
    };
    seeds_begin("fuzz_etcd_messages");
    for (size_t i = 0; i < sizeof(seeds) / sizeof(seeds[0]); i++) {
        struct slice text = slice_str(seeds[i].json);
        seed_text((char)(0x80 | i), seeds[i].json);
        seeds_failed |= transcode_from_json(&text, seeds[i].message, b, nullptr) != 0;
        seed_buf((char)i, b);
    }
}

/* Appends a piece as tests/fuzz/etcd_dir.h reads it. */
static void add_piece(struct buf *b, const struct buf *piece)
{
    const uint8_t len[] = {(uint8_t)piece->len, (uint8_t)(piece->len >> 8)};
    seeds_failed |= buf_append(b, len, sizeof(len)) != 0;
    seeds_failed |= piece->len > 0 && buf_append(b, piece->data, piece->len) != 0;
}

static void add_etcd_users(struct etcd_maker *m)
{
    static const struct {
        enum disk_request_field field;
        const char *name, *second;
    } changes[] = {{DISK_USER_ADD, "root", ""},
                   {DISK_USER_GRANT, "root", "root"},
                   {DISK_ROLE_ADD, "monitor", ""},
                   {DISK_USER_GRANT, "app", "monitor"},
                   {DISK_ROLE_GRANT, "monitor", "\x08\x02\x12\x01k\x1a\x01l"},
                   {DISK_AUTH_ENABLE, "", ""},
                   {DISK_USER_PASSWORD, "app", ""},
                   {DISK_ROLE_REVOKE, "readers", "a"},
                   {DISK_USER_REVOKE, "app", "readers"},
                   {DISK_ROLE_DELETE, "readers", ""},
                   {DISK_USER_DELETE, "other", ""}};
    const struct disk_header root = {1, slice_str("root"), 99}, app = {2, slice_str("app"), 99};
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++)
        wal_write_request(etcd_maker_entry(m), &root, changes[i].field, &disk_auth_request_message,
                          &(struct disk_auth_request){.name = slice_str(changes[i].name),
                                                      .second = slice_str(changes[i].second)});
    wal_write_request(etcd_maker_entry(m), &app, DISK_PUT, &etcd_put_request_message,
                      &(struct etcd_put_request){.key = slice_str("key/01"), .lease = 1});
    wal_write_request(etcd_maker_entry(m), &root, DISK_CLUSTER_VERSION,
                      &disk_cluster_version_message,
                      &(struct disk_cluster_version){slice_str("3.7.0")});
    wal_write_request(etcd_maker_entry(m), &root, DISK_ALARM, &etcd_alarm_request_message,
                      &(struct etcd_alarm_request){ETCD_ALARM_ACTIVATE, 1, ETCD_ALARM_NOSPACE});
}

static void add_etcd_attributes(struct etcd_maker *m)
{
    protobuf_encode(
        &disk_v2_request_message,
        &(struct disk_v2_request){slice_str("PUT"), slice_str("/0/members/ab1/attributes"),
                                  slice_str("{\"name\":\"a\",\"clientURLs\":[\"http://a\"]}")},
        etcd_maker_entry(m));
    wal_write_request(
        etcd_maker_entry(m), nullptr, DISK_MEMBER_ATTRIBUTES, &disk_publication_message,
        &(struct disk_publication){MAKER_MEMBER, slice_str("\n\001b\022\010http://b")});
}

static void add_etcd_comparison(struct etcd_maker *m, enum etcd_compare_target field)
{
    const struct etcd_compare compare = {
        .target = field, .key = slice_str("key/"), .range_end = slice_str("key0")};
    struct buf *out = etcd_maker_entry(m);
    size_t marks[3];
    protobuf_open(DISK_TXN, &marks[0], out);
    protobuf_put(ETCD_TXN_COMPARE, &etcd_compare_message, &compare, out);
    protobuf_open(ETCD_TXN_FAILURE, &marks[1], out);
    protobuf_open(ETCD_OP_TXN, &marks[2], out);
    protobuf_put(ETCD_TXN_COMPARE, &etcd_compare_message, &compare, out);
    for (size_t i = 3; i-- > 0;)
        protobuf_close(marks[i], out);
}

static void etcd_replay_seeds(struct buf *b)
{
    struct prng p;
    seeds_begin("fuzz_etcd_dir_replay");
    prng_seed(&p, 1);
    for (int i = 0; i < 10; i++) {
        struct etcd_maker *m = etcd_maker_new();
        for (int n = 0; n < 6; n++)
            etcd_maker_random(m, &p);
        add_etcd_comparison(m, (enum etcd_compare_target)(i / 2));
        if (i % 2 == 1)
            add_etcd_users(m);
        else
            add_etcd_attributes(m);
        for (size_t n = 0; n < m->count; n++)
            add_piece(b, &m->data[n]);
        seed_buf('e', b);
        etcd_maker_free(m);
    }
}

static void etcd_file_seeds(struct buf *b)
{
    static const char member[] =
        "{\"peerURLs\":[\"http://b\"],\"isLearner\":true,\"isPromote\":false}";
    struct etcd_maker *m = etcd_maker_new();
    struct disk_snap_file snap = {};
    struct buf file, change;
    char path[4096];
    seeds_begin("fuzz_etcd_dir_bolt");
    for (uint8_t page = 0; page < 16; page++)
        seed((char)(page % 2), (const uint8_t[]){page, 10, 0, 1, page, 20, 0, 1}, 8);

    seeds_begin("fuzz_etcd_dir_wal");
    snprintf(path, sizeof(path), "%s/etcd", seeds_directory);
    etcd_maker_entry(m);
    etcd_maker_write(m, path, 0, false);
    etcd_maker_load(path, "member/wal/0000000000000000-0000000000000000.wal", &file);
    seed('w', file.data, file.len);
    buf_release(&file);
    etcd_maker_load(path, "member/snap/0000000000000001-0000000000000003.snap", &file);
    seeds_failed |= !disk_decode(slice_of(file.data, file.len), &disk_snap_file_message, &snap);
    seed('s', snap.data.data, snap.data.len);
    buf_init(&change, 1024);
    for (uint64_t type = DISK_ADD; type <= DISK_ADD_LEARNER; type++) {
        buf_clear(&change);
        buf_clear(&file);
        protobuf_encode(&disk_change_message,
                        &(struct disk_change){type, MAKER_MEMBER + type % 2, slice_str(member)},
                        &change);
        buf_append_byte(&file, DISK_ENTRY);
        protobuf_encode(&disk_entry_message,
                        &(struct disk_entry){DISK_ENTRY_CHANGE, 2, MAKER_SNAPSHOT + 1 + type,
                                             slice_of(change.data, change.len)},
                        &file);
        add_piece(b, &file);
    }
    seed_buf('r', b);
    buf_release(&change);
    buf_release(&file);
    etcd_maker_remove(path);
    etcd_maker_free(m);
}

void etcd_seeds(struct buf *b)
{
    etcd_reply_seeds();
    etcd_message_seeds(b);
    etcd_replay_seeds(b);
    etcd_file_seeds(b);
}
