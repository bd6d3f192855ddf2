/* What the S3 backend reads. The first byte chooses a server's reply, a file with profiles, a program's output or a line. */
#include "lib/archive/bucket/s3_process.h"
#include "lib/archive/bucket/s3_xml.h"
#include "tests/fuzz/fuzz.h"

static void check_printable(const char *text)
{
    for (; *text; text++)
        FUZZ_CHECK(*text >= ' ' && *text <= '~');
}

static int count_key(void *self, const char *key, uint64_t, struct err *)
{
    FUZZ_CHECK(key[0] && strlen(key) < S3_XML_TEXT_BYTES);
    ++*(size_t *)self;
    return 0;
}

static void read_grant(int (*parse)(struct slice, struct s3_grant *, struct err *),
                       struct slice text)
{
    struct s3_grant g;
    struct err err = {};
    int code = parse(text, &g, &err);
    if (code) {
        fuzz_check_error(code, ERR_USAGE, &err);
        return;
    }
    FUZZ_CHECK(g.credentials.key_id[0] && g.credentials.secret[0]);
    check_printable(g.credentials.key_id);
    check_printable(g.credentials.token);
}

static void read_output(struct slice text)
{
    read_grant(s3_process_parse, text);
}

/* The line is read as a command, and as a header. */
static void read_line(struct slice text)
{
    char line[S3_COMMAND_BYTES] = "";
    struct s3_process_command command;
    struct s3_headers headers;
    struct err err = {};
    if (text.len > 0)
        memcpy(line, text.data, text.len < sizeof(line) ? text.len : sizeof(line) - 1);
    bool is_command = s3_process_split(line, &command);
    for (char **word = command.words; is_command && *word; word++)
        FUZZ_CHECK((size_t)(*word - command.text) + strlen(*word) <= strlen(line));
    int code = s3_headers_parse((const char *[]){line, nullptr}, &headers, &err);
    if (code)
        fuzz_check_error(code, ERR_USAGE, &err);
    check_printable(headers.list[0].name);
    check_printable(headers.list[0].value);
}

static void read_reply(struct slice body)
{
    struct s3_xml_page page;
    struct s3_xml_error e;
    struct err err = {};
    size_t keys = 0;
    read_grant(s3_xml_grant, body);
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
    struct s3_profile p = {.text = text, .kind = "profile", .name = slice_str("default")};
    struct s3_credentials c = {};
    struct err err = {};
    struct slice value = s3_profile_value(&p, "s3", "endpoint_url");
    FUZZ_CHECK(!memchr(value.data, '\n', value.len));
    FUZZ_CHECK(value.len == 0 || (s3_profile_has(&p, "s3") && s3_profile_exists(&p)));
    int code = s3_profile_check(&p, &err);
    if (code)
        fuzz_check_error(code, ERR_USAGE, &err);
    p.kind = "";
    code = s3_profile_credentials(&p, &c, &err);
    if (code)
        fuzz_check_error(code, ERR_USAGE, &err);
    FUZZ_CHECK(s3_secret_appears_in(c.secret, c.secret) == (code == 0));
    check_printable(c.key_id);
    check_printable(c.token);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    void (*const readers[])(struct slice) = {read_reply, read_profiles, read_output, read_line};
    size_t choice = fuzz_choose(&data, &size) % (sizeof(readers) / sizeof(*readers));
    readers[choice](slice_of(data, size));
    return 0;
}
