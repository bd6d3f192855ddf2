/* The directory backend, and the configuration and parsers of the S3 backend. No test here sends a request. */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/archive/bucket/s3_process.h"
#include "lib/archive/bucket/s3_signature.h"
#include "lib/archive/bucket/s3_xml.h"
#include "lib/base/clock.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

#define COUNT_OF(array) (sizeof(array) / sizeof(*(array)))
#define PAGE(contents)  "<ListBucketResult>" contents "</ListBucketResult>"
#define LAST            "<IsTruncated>false</IsTruncated>"

enum { NOBODY = 65534 };

static struct err err;
static char listed[256];

static void write_text(const char *path, const char *text)
{
    FILE *f = fopen(path, "w");
    must(f && fputs(text, f) >= 0 && fclose(f) == 0);
}

static int mode_of(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 ? (int)(st.st_mode & 0777) : -1;
}

/* Fails if `self` is not NULL. */
static int collect(void *self, const char *name, uint64_t bytes, struct err *e)
{
    size_t len = strlen(listed);
    snprintf(listed + len, sizeof(listed) - len, "%s=%" PRIu64 ";", name, bytes);
    return self ? err_set(e, ERR_CONFLICT, "enough") : 0;
}

static const char *list(struct bucket *b, const char *folder)
{
    listed[0] = '\0';
    int code = bucket_list(b, folder, collect, nullptr, &err);
    return code ? err_name(code) : listed;
}

static struct bucket *open_directory(const char *path)
{
    struct bucket *b;
    must(bucket_open(&(struct bucket_options){.location = path, .creates = true}, &b, &err) == 0);
    return b;
}

/* ---- directories ---- */

static void test_locations(void)
{
    static const char *const refused[] = {"",       "no/parent", "file",
                                          "gs://b", "s3:/b",     "ftp://u:hidden@127.0.0.1/"};
    struct bucket *b;
    write_text("file", "");
    for (size_t i = 0; i < COUNT_OF(refused); i++) {
        int code = bucket_open(&(struct bucket_options){.location = refused[i], .creates = true},
                               &b, &err);
        ok(code == ERR_USAGE && !strstr(err.text, "hidden"), "\"%s\" is refused", refused[i]);
    }
    is_i64(bucket_open(&(struct bucket_options){.location = "absent"}, &b, &err), ERR_USAGE,
           "a reader creates no directory");
}

static void test_objects(void)
{
    struct bucket *b = open_directory("objects/");
    struct buf data;
    buf_init(&data, 4);
    must(bucket_put(b, "c/1/x", slice_str("large"), &err) == 0);
    is_i64(bucket_get(b, "c/1/x", &data, &err), ERR_TOO_LARGE, "a get is bounded");
    must(bucket_put(b, "c/1/x", slice_str("fits"), &err) == 0);
    must(bucket_get(b, "c/1/x", &data, &err) == 0);
    is_mem(data.data, data.len, "fits", 4, "a put replaces an object");
    ok(mode_of("objects") == 0700 && mode_of("objects/c/1") == 0700 &&
           mode_of("objects/c/1/x") == 0600,
       "only the owner has access");
    is_str(list(b, "c/"), "c/1/x=4;", "a listing has whole names");
    is_str(list(b, "d/"), "", "a missing folder is empty");
    is_i64(bucket_list(b, "", collect, b, &err), ERR_CONFLICT, "a visitor's error is returned");

    struct rlimit limit;
    must(signal(SIGXFSZ, SIG_IGN) != SIG_ERR && getrlimit(RLIMIT_FSIZE, &limit) == 0);
    must(setrlimit(RLIMIT_FSIZE, &(struct rlimit){2, limit.rlim_max}) == 0);
    int code = bucket_put(b, "c/1/x", slice_str("cut"), &err);
    must(setrlimit(RLIMIT_FSIZE, &limit) == 0);
    is_i64(code, ERR_IO, "a short write fails");
    is_str(list(b, ""), "c/1/x=4;", "and leaves the object as it was");

    must(bucket_delete(b, "c/1/x", &err) == 0);
    is_i64(bucket_get(b, "c/1/x", &data, &err), ERR_NOT_FOUND, "a deleted object is not found");
    is_i64(bucket_delete(b, "c/1/x", &err), 0, "it can be deleted again");
    is_i64(rmdir("objects"), 0, "no folder and no temporary file is left");
    is_str(list(b, ""), "usage", "a root that has vanished is not empty");
    is_i64(bucket_get(b, "x", &data, &err), ERR_USAGE, "its objects do not count as missing");
    is_i64(bucket_put(b, "c/x", slice_str(""), &err), ERR_USAGE, "it is not created again");
    buf_release(&data);
    bucket_close(b);
}

static void test_foreign_files(void)
{
    struct bucket *b = open_directory("mixed");
    struct buf data = {};
    const char *old = "mixed/raftkv_partial_1000_0";
    char recent[64];
    snprintf(recent, sizeof(recent), "mixed/raftkv_partial_%" PRIu64 "_0", clock_wall_ms());
    write_text(old, "");
    write_text(recent, "");
    must(mkfifo("mixed/fifo", 0600) == 0 && mkdir("mixed/lost+found", 0) == 0);
    is_str(list(b, ""), "", "temporary files, a FIFO and lost+found are not listed");
    is_i64(bucket_get(b, "fifo", &data, &err), ERR_IO, "a get does not wait for a FIFO");
    ok(mode_of(old) >= 0, "a reader deletes nothing");
    must(bucket_put(b, "c/x", (struct slice){}, &err) == 0);
    is_str(list(b, ""), "c/x=0;", "an object may be empty");
    ok(mode_of(old) < 0 && mode_of(recent) >= 0, "a writer deletes only old temporary files");
    must(chmod("mixed/c", 0) == 0);
    if (geteuid() == 0)
        skip("an unreadable folder is an error", "there is no user but root");
    else
        is_str(list(b, ""), "forbidden", "an unreadable folder is an error");
    must(chmod("mixed/c", 0700) == 0 && rmdir("mixed/lost+found") == 0);
    bucket_close(b);
}

/* ---- the configuration of S3 ---- */

/* Replaces the environment with assignments that are separated by blanks. */
static int configure(struct s3_config *c, const char *location, const char *assignments)
{
    static char text[256];
    must(clearenv() == 0);
    snprintf(text, sizeof(text), "%s", assignments);
    for (char *rest, *word = strtok_r(text, " ", &rest); word; word = strtok_r(nullptr, " ", &rest))
        must(putenv(word) == 0);
    must(setenv("HOME", ".", 0) == 0);
    return s3_config_init(c, location, &err);
}

static void write_profiles(void)
{
    must(mkdir(".aws", 0700) == 0);
    write_text(".aws/credentials", "\xef\xbb\xbf[default]\r\naws_access_key_id = id ; a comment\r\n"
                                   "AWS_SECRET_ACCESS_KEY=hidden=#\r\n#aws_session_token=no\r\n"
                                   "[half]\r\naws_secret_access_key=hidden\r\n"
                                   "[ two ]\r\n  aws_access_key_id=id2\r\n  "
                                   "aws_secret_access_key=s2\r\n  aws_session_token=t2");
    write_text("config", "[default]\ns3 =\n  addressing_style = path\nregion = eu-west-1\n"
                         "sqs =\n  region = other\n  endpoint_url = http://other\n"
                         "[profile two]\nservices = own\nendpoint_url = http://general\n"
                         "s3 =\n  addressing_style = virtual\n"
                         "[services own]\ns3 =\n  endpoint_url = https://own:9\n");
}

static void test_addresses(void)
{
    static const char *const cases[][3] = {
        {"s3://b", "AWS_REGION=", "https://b.s3.us-east-1.amazonaws.com/"},
        {"S3://b//p_1//q/", "AWS_REGION=r AWS_DEFAULT_REGION=d",
         "https://b.s3.r.amazonaws.com/p_1/q/"},
        {"s3://a.b/p", "AWS_DEFAULT_REGION=d", "https://s3.d.amazonaws.com/a.b/p/"},
        {"s3://Old_Name", "", "https://s3.us-east-1.amazonaws.com/Old_Name/"},
        {"s3://b", "AWS_REGION=cn-north-1", "https://b.s3.cn-north-1.amazonaws.com.cn/"},
        {"s3://b", "AWS_ENDPOINT_URL=http://[::1]:9/s3/", "http://[::1]:9/s3/b/"},
        {"s3://b", "AWS_ENDPOINT_URL=http://x AWS_ENDPOINT_URL_S3=http://y", "http://y/b/"},
        {"s3://b", "AWS_CONFIG_FILE=~/config", "https://s3.eu-west-1.amazonaws.com/b/"},
        {"s3://b", "AWS_CONFIG_FILE=config AWS_PROFILE=two", "https://b.own:9/"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct s3_config c;
        char url[2048];
        int code = configure(&c, cases[i][0], cases[i][1]);
        snprintf(url, sizeof(url), "%s/%s", c.url, c.prefix);
        is_str(code ? err.text : url, cases[i][2], "%s %s", cases[i][0], cases[i][1]);
    }
}

static void test_refused_settings(void)
{
    static const char *const cases[][3] = {
        {"s3://", "", "bucket's name"},
        {"s3://id:hidden@b", "", "bucket's name"},
        {"s3://b/../c", "", "the prefix"},
        {"s3://b/p?hidden", "", "the prefix"},
        {"s3://b", "AWS_REGION=a.b/", "AWS_REGION"},
        {"s3://b", "AWS_ENDPOINT_URL=host:9000", "must have the form"},
        {"s3://b", "AWS_ENDPOINT_URL=http://", "must have the form"},
        {"s3://b", "AWS_ENDPOINT_URL=http://u:hidden@host", "must have the form"},
        {"s3://b", "AWS_CONFIG_FILE=absent", "absent"},
        {"s3://b", "AWS_CA_BUNDLE=absent", "absent"},
        {"s3://b", "HOME=absent", "no credentials"},
        {"s3://b", "AWS_PROFILE=half", "access key id is missing"},
        {"s3://b", "AWS_ACCESS_KEY_ID=id", "secret access key is missing"},
        {"s3://b", "AWS_ACCESS_KEY_ID=a\nb AWS_SECRET_ACCESS_KEY=hidden", "not printable"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct s3_config c;
        bool refused = configure(&c, cases[i][0], cases[i][1]) == ERR_USAGE;
        has_str(refused && !strstr(err.text, "hidden") ? err.text : "", cases[i][2],
                "setting %zu is refused without showing a secret", i);
    }
}

static void test_credentials(void)
{
    struct s3_config c;
    must(configure(&c, "s3://b", "AWS_ACCESS_KEY_ID=e AWS_SECRET_ACCESS_KEY=0123456789\n") == 0);
    is_str(c.credentials.secret, "0123456789", "variables come first, without a final newline");
    ok(s3_secret_appears_in(c.credentials.secret, "x23456789") &&
           !s3_secret_appears_in(c.credentials.secret, "x3456789"),
       "a part of a secret is recognized");
    must(configure(&c, "s3://b", "AWS_PROFILE=two") == 0);
    is_str(c.credentials.token, "t2", "a profile may be indented");
    must(configure(&c, "s3://b", "") == 0);
    ok(strcmp(c.credentials.key_id, "id") == 0 && !c.credentials.token[0], "comments are skipped");
    ok(!s3_config_refresh(&c), "the same file changes nothing");
    write_text(".aws/credentials", "[default]\naws_access_key_id=new\n");
    ok(!s3_config_refresh(&c) && strcmp(c.credentials.secret, "hidden=#") == 0,
       "nor does half a file");
    write_text(".aws/credentials", "[default]\naws_access_key_id=new\naws_secret_access_key=s\n");
    ok(s3_config_refresh(&c) && strcmp(c.credentials.secret, "s") == 0, "a whole file does");
}

#define KEYS(id) "aws_access_key_id=" id "\naws_secret_access_key=s\n"
#define PROGRAM  "credential_process = run a ; b\n"
#define IDENTITY "web_identity_token_file=t\nrole_arn=r\n"

/* Each case has variables, the profile in the credentials file and in the configuration file, and the result. */
static void test_sources(void)
{
    static const char *const cases[][4] = {
        {"AWS_ACCESS_KEY_ID=e AWS_SECRET_ACCESS_KEY=s", KEYS("f"), IDENTITY, "key=e "},
        {"AWS_WEB_IDENTITY_TOKEN_FILE=v", KEYS("f"), IDENTITY "sso_session=s\n", "key=f "},
        {"", "", IDENTITY, "sts=t,r,raftkv-archive,https://sts.us-east-1.amazonaws.com"},
        {"AWS_ROLE_ARN=v AWS_ROLE_SESSION_NAME=n AWS_ENDPOINT_URL=http://x", "", IDENTITY,
         "sts=t,v,n,http://x"},
        {"AWS_WEB_IDENTITY_TOKEN_FILE=v AWS_ENDPOINT_URL_STS=http://y AWS_ENDPOINT_URL=http://x",
         "", "role_arn=r\nrole_session_name=n\n", "sts=v,r,n,http://y"},
        {"AWS_WEB_IDENTITY_TOKEN_FILE=v", "", "", "needs a role"},
        {"", KEYS("f"), PROGRAM KEYS("c"), "key=f "},
        {"", "", PROGRAM KEYS("c"), "key= program=run a ; b "},
        {"", PROGRAM, "credential_process=other\n", "program=run"},
        {"", "", PROGRAM "sso_session=s\n", "program=run"},
        {"", "", KEYS("c"), "key=c "},
        {"AWS_SHARED_CREDENTIALS_FILE=absent", "", KEYS("c"), "key=c "},
        {"AWS_SHARED_CREDENTIALS_FILE=absent", "", "", "cannot open absent"},
        {"", "aws_access_key_id=f\n", KEYS("c"), "secret access key is missing"},
        {"", "", KEYS("c") "role_arn=r\nsource_profile=default\n", "has source_profile"},
        {"", KEYS("f"), "role_arn=r\nsource_profile=default\n", "has source_profile"},
        {"", "", PROGRAM "role_arn=r\ncredential_source=Environment\n", "has credential_source"},
        {"", "", PROGRAM "role_arn=r\n", "has role_arn"},
        {"", "", KEYS("c") "sso_session=s\n", "has sso_session"},
        {"", "", KEYS("c") "login_session=s\n", "has login_session"},
    };
    static char text[1 << 15];
    struct s3_config c;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        snprintf(text, sizeof(text), "[default]\n%s", cases[i][1]);
        write_text(".aws/credentials", text);
        snprintf(text, sizeof(text), "[default]\n%s", cases[i][2]);
        write_text(".aws/config", text);
        int code = configure(&c, "s3://b", cases[i][0]);
        snprintf(text, sizeof(text), "key=%s program=%s sts=%s,%s,%s,%s", c.credentials.key_id,
                 c.source.command, c.source.token_path, c.source.role, c.source.session,
                 c.source.sts_url);
        has_str(code ? err.text : text, cases[i][3], "source %zu is chosen or refused", i);
    }
    write_text(".aws/config", "[profile p]\n" KEYS("old"));
    must(configure(&c, "s3://b", "AWS_PROFILE=p") == 0);
    write_text(".aws/config", "[profile p]\n" KEYS("new"));
    ok(s3_config_refresh(&c) && strcmp(c.credentials.key_id, "new") == 0,
       "keys in the configuration file can be replaced");
}

static void test_commands(void)
{
    static const char *const cases[][2] = {
        {" a\tb  $HOME ~ ", "<a><b><$HOME><~>"},
        {"\"/a b\"c '' 'd \"\\' e\\ f", "</a bc><><d \"\\><e f>"},
        {"\"a\\\"\\\\\\b'\"", "<a\"\\\\b'>"},
        {"a \"b", ""},
        {"a \"b\\", ""},
        {"a\\", ""},
        {" ", ""},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct s3_process_command command;
        char text[64] = "", *end = text;
        bool is_valid = s3_process_split(cases[i][0], &command);
        for (char **word = command.words; is_valid && *word; word++)
            end = stpcpy(stpcpy(stpcpy(end, "<"), *word), ">");
        is_str(text, cases[i][1], "command %zu is split or refused", i);
    }
}

#define OUTPUT(rest) "{\"Version\":1,\"AccessKeyId\":\"i\",\"SecretAccessKey\":\"hidden\"" rest "}"

static void test_program_output(void)
{
    static const char *const refused[][2] = {
        {"hidden", "not a JSON object"},
        {"{\"Version\":2}", "Version"},
        {"{\"Version\":1,\"Credentials\":{\"AccessKeyId\":\"i\"}}", "key id is missing"},
        {OUTPUT(",\"Expiration\":\"10m\""), "Expiration"},
        {OUTPUT(",\"SessionToken\":\"a\\nb\""), "not printable"},
    };
    struct s3_grant g;
    for (size_t i = 0; i < COUNT_OF(refused); i++) {
        int code = s3_process_parse(slice_str(refused[i][0]), &g, &err);
        has_str(code == ERR_USAGE && !strstr(err.text, "hidden") ? err.text : "", refused[i][1],
                "output %zu is refused without showing a secret", i);
    }
    must(!s3_process_parse(slice_str(OUTPUT(",\"SessionToken\":null,\"Expiration\":null")), &g,
                           &err));
    ok(!g.credentials.token[0] && g.expiry_wall_ms > 2 * clock_wall_ms(), "null means absent");
    must(!s3_process_parse(slice_str(OUTPUT(",\"Expiration\":\"1970-01-01T01:00:02.5+01:00\"")), &g,
                           &err));
    ok(g.expiry_wall_ms == 2500, "an expiry may have a fraction and an offset");
    must(!s3_process_parse(slice_str(OUTPUT(",\"Expiration\":\"1970-01-01T01:00:03+0100\"")), &g,
                           &err));
    ok(g.expiry_wall_ms == 3000, "the offset needs no colon");
}

#define SSE "X-Amz-Server-Side-Encryption"

static void test_upload_headers(void)
{
    static const char *const refused[][3] = {
        {"hidden", nullptr, "must have the form"},
        {"Authorization: hidden", nullptr, "must begin with"},
        {SSE "-Customer-Key: hidden", nullptr, "not supported"},
        {SSE ": hidden\r\nHost: h", nullptr, "printable"},
        {SSE ":  ", nullptr, "no value"},
        {SSE ": a", "x-amz-server-side-encryption: b", "twice"},
    };
    struct s3_headers h;
    struct bucket *b;
    for (size_t i = 0; i < COUNT_OF(refused); i++) {
        int code =
            s3_headers_parse((const char *[]){refused[i][0], refused[i][1], nullptr}, &h, &err);
        has_str(code == ERR_USAGE && !strstr(err.text, "hidden") ? err.text : "", refused[i][2],
                "header %zu is refused without showing its value", i);
    }
    const char *const lines[] = {SSE "-Context:  a   b ", SSE ":AES256", nullptr};
    must(s3_headers_parse(lines, &h, &err) == 0);
    is_str(h.list[0].name, "x-amz-server-side-encryption", "names are sorted in lower case");
    is_str(h.list[1].value, "a b", "needless spaces are removed");
    is_i64(
        bucket_open(&(struct bucket_options){.location = ".", .upload_headers = lines}, &b, &err),
        ERR_USAGE, "a directory takes no headers");
}

/* The example of a listing in AWS's description of the signature, with its placeholder for a secret. */
static void test_signature(void)
{
    static const struct s3_config c = {
        .region = "us-east-1", .credentials.secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"};
    const char *url = "https://examplebucket.s3.amazonaws.com:443?max-keys=2&prefix=J";
    struct curl_slist *headers = s3_signature_headers(&c, "GET", url, slice_str(""), 1369353600);
    const struct curl_slist *last = headers;
    while (last->next)
        last = last->next;
    has_str(last->data, "=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
            "the signature is the documented one");
    curl_slist_free_all(headers);
}

/* ---- the replies of S3 ---- */

static void test_replies(void)
{
    static const char *const refused[] = {
        "",
        "<html>" LAST "</html>",
        "<ListBucketResult>" LAST,
        PAGE(""),
        PAGE("<IsTruncated>true</IsTruncated>"),
        PAGE(LAST "<Contents><Size>1</Size></Contents>"),
        PAGE(LAST "<Contents><Key>k</Key><Size>-1</Size></Contents>"),
        "<!DOCTYPE x [<!ENTITY e \"false\">]>" PAGE("<IsTruncated>&e;</IsTruncated>"),
    };
    struct s3_xml_page page;
    for (size_t i = 0; i < COUNT_OF(refused); i++)
        is_i64(s3_xml_page(slice_str(refused[i]), collect, nullptr, &page, &err), ERR_UNREACHABLE,
               "\"%s\" is no listing", refused[i]);
    struct slice text = slice_str(PAGE(
        "<Contents> <Size>7</Size> <Key>a%2Fb%00%</Key> <Owner><Key>x</Key></Owner> </Contents>"
        "<NextContinuationToken>%2F&amp;</NextContinuationToken><IsTruncated>true</IsTruncated>"));
    listed[0] = '\0';
    must(s3_xml_page(text, collect, nullptr, &page, &err) == 0);
    is_str(listed, "a/b%00%=7;", "keys are decoded");
    is_str(page.next, "%2F&", "a token is opaque");
    is_i64(s3_xml_page(text, collect, &page, &page, &err), ERR_CONFLICT,
           "a visitor's error ends the page");

    struct s3_xml_error e;
    s3_xml_error(slice_str("<Error><Code>C</Code><Message>a\n&#x9b;b</Message></Error>"), &e);
    is_str(e.message, "a???b", "a server's message is made printable");
    s3_xml_error(slice_str("<Error><Code>NoSuchKey</Code>"), &e);
    is_str(e.code, "", "an incomplete error has no code");
}

int main(void)
{
    must(chdir(store_scratch()) == 0);
    umask(0);
    test_locations();
    test_objects();
    bool is_nobody = geteuid() == 0 && chown(".", NOBODY, NOBODY) == 0 && seteuid(NOBODY) == 0;
    test_foreign_files();
    must(!is_nobody || seteuid(0) == 0);
    write_profiles();
    test_addresses();
    test_refused_settings();
    test_credentials();
    test_sources();
    test_commands();
    test_program_output();
    test_upload_headers();
    test_signature();
    test_replies();
    return done();
}
