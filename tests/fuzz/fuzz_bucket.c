/* What the S3 backend reads. An even first byte chooses a server's reply, and an odd one a file with profiles. */
#include "lib/archive/bucket/s3_profile.h"
#include "lib/archive/bucket/s3_xml.h"
#include "tests/fuzz/fuzz.h"

static void check_printable(const char *text)
{
    for (; *text; text++)
        FUZZ_CHECK(*text >= ' ' && *text <= '~');
}

static int count_key(void *self, const char *key, uint64_t bytes, struct err *err)
{
    (void)bytes, (void)err;
    FUZZ_CHECK(key[0] && strlen(key) < S3_XML_TEXT_BYTES);
    ++*(size_t *)self;
    return 0;
}

static void read_reply(struct slice body)
{
    struct s3_xml_page page;
    struct s3_xml_error e;
    struct err err = {0};
    size_t keys = 0;
    s3_xml_error(body, &e);
    check_printable(e.code);
    check_printable(e.message);
    check_printable(e.region);
    int code = s3_xml_page(body, count_key, &keys, &page, &err);
    if (code)
        fuzz_check_error(code, ERR_UNREACHABLE, &err);
    else
        FUZZ_CHECK(page.keys == keys && strlen(page.next) < sizeof(page.next) && !e.code[0]);
}

static void read_profiles(struct slice text)
{
    struct s3_profile p = {text, "profile", slice_str("default")};
    struct s3_credentials c = {0};
    struct err err = {0};
    struct slice value = s3_profile_value(&p, "s3", "endpoint_url");
    FUZZ_CHECK(!memchr(value.data, '\n', value.len));
    p.kind = "";
    int code = s3_profile_credentials(&p, &c, &err);
    if (code)
        fuzz_check_error(code, ERR_USAGE, &err);
    FUZZ_CHECK(s3_credentials_appear_in(&c, c.secret) == (code == 0));
    check_printable(c.key_id);
    check_printable(c.token);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (fuzz_choose(&data, &size) % 2 == 0)
        read_reply(slice_of(data, size));
    else
        read_profiles(slice_of(data, size));
    return 0;
}
