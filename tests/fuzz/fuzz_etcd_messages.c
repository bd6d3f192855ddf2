/*
 * etcd's messages and their JSON form. The first byte chooses the message and, with its high bit, JSON
 * or protobuf as the form of the input. Whatever is accepted keeps its meaning when it is written and
 * read again, and the decoder and the transcoder agree on that meaning.
 */
#include "lib/api_etcd/transcode.h"
#include "lib/net/grpc/etcd_proto.h"
#include "tests/fuzz/fuzz.h"

enum { OUTPUT_BYTES = 1 << 24, STRUCT_WORDS = 64 };

/* With the messages nested in them, these have every kind of field. */
static const struct protobuf_message *const messages[] = {
    &etcd_txn_request_message,
    &etcd_watch_request_message,
    &etcd_compare_message,
    &etcd_range_request_message,
    &etcd_watch_create_request_message,
    &etcd_txn_response_message,
    &etcd_watch_response_message,
    &etcd_lease_time_to_live_response_message,
    &etcd_member_list_response_message,
    &etcd_status_response_message,
    &etcd_alarm_request_message,
    &etcd_proclaim_request_message,
    &etcd_user_add_request_message,
    &etcd_role_grant_request_message,
    &etcd_permissions_response_message,
};

static struct slice all_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

/* Decodes the outermost level and encodes it again. Returns false if it is malformed. */
static bool recode(struct slice in, const struct protobuf_message *m, struct buf *out)
{
    uint64_t decoded[STRUCT_WORDS] = {};
    struct err err = {};
    int code = protobuf_decode(in, m, decoded, &err);
    buf_clear(out);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
        return false;
    }
    FUZZ_CHECK(protobuf_encode(m, decoded, out) == 0 && out->len == protobuf_size(m, decoded));
    return true;
}

/* Returns whether nothing is lost in JSON that recode keeps. */
static bool is_exact(const struct protobuf_message *m)
{
    for (size_t i = 0; i < m->field_count; i++)
        if (m->fields[i].kind == PROTOBUF_NESTED || m->fields[i].kind == PROTOBUF_STRING)
            return false;
    return true;
}

/* Translates in steps if the message has a field for that. The order of the members then differs. */
static void translate_in_steps(struct slice in, const struct protobuf_message *m, struct buf *json)
{
    struct transcode_steps s = {.message = m, .rest = in};
    for (size_t i = 0; i < m->field_count; i++)
        if (m->fields[i].kind == PROTOBUF_REPEATED)
            s.bulk = &m->fields[i];
    if (!s.bulk) {
        FUZZ_CHECK(transcode_to_json(in, m, json, nullptr) == 0);
        return;
    }
    buf_init(&s.others, in.len);
    do
        FUZZ_CHECK(transcode_step(&s, 1 + in.len % 8, json, nullptr) == 0);
    while (s.rest.len > 0);
    buf_release(&s.others);
}

static void check_message(struct slice in, const struct protobuf_message *m, bool must_be_good)
{
    struct buf json, stepped, again, message, once, twice;
    struct buf *all[] = {&json, &stepped, &again, &message, &once, &twice};
    struct err err = {};
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        buf_init(all[i], OUTPUT_BYTES);
    bool decodes = recode(in, m, &once);
    if (decodes) {
        FUZZ_CHECK(recode(all_of(&once), m, &twice));
        fuzz_check_same(&once, &twice);
    }
    int code = transcode_to_json(in, m, &json, &err);
    if (code != 0) {
        FUZZ_CHECK(!must_be_good);
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    } else {
        translate_in_steps(in, m, &stepped);
        struct slice text = all_of(&stepped);
        FUZZ_CHECK(decodes && !memchr(json.data, '\n', json.len));
        FUZZ_CHECK(transcode_from_json(&text, m, &message, &err) == 0 && text.len == 0);
        FUZZ_CHECK(transcode_to_json(all_of(&message), m, &again, &err) == 0);
        fuzz_check_same(&json, &again);
        FUZZ_CHECK(recode(all_of(&message), m, &twice));
        if (is_exact(m))
            fuzz_check_same(&once, &twice);
    }
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        buf_release(all[i]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t choice = fuzz_choose(&data, &size);
    const struct protobuf_message *m =
        messages[(choice & 0x7fU) % (sizeof(messages) / sizeof(messages[0]))];
    struct slice in = slice_of(data, size);
    if (!(choice & 0x80)) {
        check_message(in, m, false);
        return 0;
    }
    struct err err = {};
    struct buf message;
    buf_init(&message, 6 * size + 8); /* the message is linear in the text */
    int code = transcode_from_json(&in, m, &message, &err);
    if (code == 0)
        check_message(all_of(&message), m, true);
    else
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    buf_release(&message);
    return 0;
}
