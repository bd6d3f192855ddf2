/* Addresses of members, as people write them. */
#include <string.h>

#include "lib/net/url.h"
#include "tests/support/cases.h"

static const struct {
    const char *text, *url; /* NULL: refused */
} table[] = {
    {"http://127.0.0.1:5001", "http://127.0.0.1:5001"},
    {"127.0.0.1:5001", "http://127.0.0.1:5001"},
    {"node1:5001/", "http://node1:5001"},
    {"http://node1", "http://node1"},
    {"node1", "http://node1:5001"},
    {"[:::]:1", nullptr},
    {"[::1]/", "http://[::1]:5001"},
    {" node1:1\r", "http://node1:1"},
    {" ", nullptr},
    {"::1", nullptr},
    {"[::1]:5001", "http://[::1]:5001"},
    {"https://node1:5001", "https://node1:5001"},
    {"https://node1/", "https://node1"},
    {"https://", nullptr},
    {"ftp://node1:5001", nullptr},
    {"http://node1:5001/x", nullptr},
    {"http://", nullptr},
    {"/", nullptr},
    {"", nullptr},
    {"node1:0", nullptr},
    {"a b:1", nullptr},
    {"user@node1:1", nullptr},
};

static void as_written(void)
{
    char out[LIMIT_URL_BYTES + 1];

    for (size_t i = 0; i < sizeof table / sizeof table[0]; i++) {
        int code = url_complete(table[i].text, URL_PORT, out, nullptr);

        CHECK_EQ(code == 0, table[i].url != nullptr);
        CHECK(code != 0 || (table[i].url && strcmp(out, table[i].url) == 0));
    }
}

static void too_long(void)
{
    char text[2 * LIMIT_URL_BYTES], out[LIMIT_URL_BYTES + 1];

    for (size_t len = 1; len < sizeof text; len++) {
        memset(text, 'x', len);
        text[len] = '\0';
        CHECK_EQ(url_complete(text, URL_PORT, out, nullptr) == 0,
                 len + strlen("http://:5001") <= LIMIT_URL_BYTES);
    }
}

static void formatted(void)
{
    char url[LIMIT_URL_BYTES + 1];
    CHECK_EQ(strcmp(url_format("node1", 7, url, sizeof(url)), "http://node1:7"), 0);
    CHECK_EQ(strcmp(url_format("::1", 65535, url, sizeof(url)), "http://[::1]:65535"), 0);
    CHECK_EQ(strcmp(url_format("127.0.0.1", URL_PORT, url, sizeof(url)), URL_PREFIX URL_LOCAL), 0);
    CHECK_EQ(strcmp(url_format_tls("::1", 7, url, sizeof(url)), "https://[::1]:7"), 0);
}

static void default_scheme(void)
{
    char url[LIMIT_URL_BYTES + 1];
    url_default_tls(true);
    CHECK(url_complete("a", URL_PORT, url, nullptr) == 0 && strcmp(url, "https://a:5001") == 0);
    CHECK(url_complete("http://a", URL_PORT, url, nullptr) == 0 && strcmp(url, "http://a") == 0);
    url_default_tls(false);
    CHECK(url_complete("a", URL_PORT, url, nullptr) == 0 && strcmp(url, "http://a:5001") == 0);
}

static void host(void)
{
    char name[LIMIT_URL_BYTES + 1];
    CHECK(url_host("https://a.b:1/kv/c:d", name) && strcmp(name, "a.b") == 0);
    CHECK(url_host("http://a?b", name) && strcmp(name, "a") == 0);
    CHECK(url_host("https://[::1]:1/", name) && strcmp(name, "::1") == 0);
    CHECK(!url_host("https://:1", name));
    CHECK(!url_host("a:1", name));
}

static void scheme(void)
{
    CHECK_EQ(url_scheme_bytes("http://node1"), strlen("http://"));
    CHECK_EQ(url_scheme_bytes("https://node1"), strlen("https://"));
    CHECK_EQ(url_scheme_port("http://node1"), 80);
    CHECK_EQ(url_scheme_port("https://node1"), 443);
    CHECK_EQ(url_scheme_bytes("http:/"), 0);
    CHECK_EQ(url_scheme_bytes("ftp://node1"), 0);
    CHECK_EQ(url_scheme_bytes(""), 0);
}

static void loopback(void)
{
    static const char *const near[] = {"http://127.0.0.1:1",  "https://127.255.0.9",
                                       "http://[::1]:1",      "http://[::ffff:127.0.0.1]",
                                       "http://LocalHost.:1", "http://n1.localhost"};
    static const char *const far[] = {"http://128.0.0.1",
                                      "http://0.0.0.0",
                                      "http://[::]",
                                      "http://[::2]",
                                      "http://127.0.0.1.example",
                                      "http://localhost.example",
                                      "http://mylocalhost",
                                      "http://",
                                      "localhost"};
    for (size_t i = 0; i < sizeof near / sizeof near[0]; i++)
        CHECK(url_is_loopback(near[i]));
    for (size_t i = 0; i < sizeof far / sizeof far[0]; i++)
        CHECK(!url_is_loopback(far[i]));
}

static const struct test_case cases[] = {
    {"loopback", loopback},   {"as_written", as_written}, {"too_long", too_long},
    {"formatted", formatted}, {"scheme", scheme},         {"default_scheme", default_scheme},
    {"host", host},
};
CASES_MAIN(cases)
