/* The limits of the HTTP parser on what surrounds the data of chunks, and on the request line. */
#include <stdio.h>
#include <string.h>

#include "lib/base/limits.h"
#include "lib/net/http/http_parse.h"
#include "tests/support/cases.h"

enum { LINE = LIMIT_HTTP_HEAD_BYTES };

static struct http_refusal feed(struct http_chunks *k, const char *text, size_t times, size_t *len)
{
    struct http_refusal refusal = {};
    for (size_t i = 0; i < times && refusal.status == 0; i++)
        for (struct slice input = slice_str(text), data; input.len > 0 && refusal.status == 0;) {
            refusal = http_parse_chunks(k, &input, &data);
            *len += data.len;
        }
    return refusal;
}

static void chunks(void)
{
    static char padded[LINE];
    static const struct {
        const char *before, *repeated;
        size_t times;
        const char *after;
        size_t data;
        const char *refusal;
    } rows[] = {
        {"", "0", 100, "1\r\nx\r\n000000000000000000000\r\n\r\n", 1, nullptr},
        {"", "0", LINE, "1\r\nx\r\n0\r\n\r\n", 0, "too long"},
        {"1", "0", 15, "1\r\nx\r\n0\r\n\r\n", 0, "malformed"},
        {"", "1;signature=0123456789abcdef\r\nx\r\n", 5000, "0\r\n\r\n", 5000, nullptr},
        {"1", " \t", 2, ";a=b\r\nx\r\n0\r\n\r\n", 1, nullptr},
        {"1", " ", 1, "1\r\nx\r\n0\r\n\r\n", 0, "malformed"},
        {"1", " ", LINE, ";a\r\nx\r\n0\r\n\r\n", 0, "too long"},
        {"0\r\n", "A: 1\r\n", 1, "Transfer-Encoding: x\r\n\r\n", 0, "malformed"},
        {"0\r\n", "A: 1\r\n", 1, "content-LENGTH: 1\r\n\r\n", 0, "malformed"},
        {"0\r\n", "Transfer-Encoding", 2, ": x\r\n\r\n", 0, nullptr},
        {"1;", "a", LINE, "\r\nx\r\n0\r\n\r\n", 0, "too long"},
        {"", padded, LIMIT_HTTP_DRAIN_BYTES / (LINE - 100), "0\r\n\r\n", 0, "too long"},
        {"0\r\n", "Name: value\r\n", LINE / 8, "\r\n", 0, "too long"},
    };
    memset(stpcpy(padded, "1;"), 'a', LINE - 8);
    memcpy(padded + LINE - 6, "\r\nx\r\n", 6);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct http_chunks k = {};
        size_t len = 0;
        case_row("row %zu", i);
        feed(&k, rows[i].before, 1, &len);
        feed(&k, rows[i].repeated, rows[i].times, &len);
        struct http_refusal refusal = feed(&k, rows[i].after, 1, &len);
        if (rows[i].refusal)
            CHECK(refusal.status == 400 && strstr(refusal.why, rows[i].refusal));
        else
            CHECK(k.complete && len == rows[i].data);
    }
}

static void spaces_after_the_method(void)
{
    char text[] = "GET   /a HTTP/1.0\r\n\r\n", no_target[] = "GET  HTTP/1.0\r\n\r\n";
    struct http_head head = {};
    CHECK_EQ(http_parse_head(text, strlen(text), &head).status, 0);
    CHECK(head.method == HTTP_GET && slice_compare(head.path, slice_str("/a")) == 0);
    CHECK_EQ(http_parse_head(no_target, strlen(no_target), &head).status, 400);
}

static void no_version_is_refused_at_once(void)
{
    CHECK_EQ(http_parse_search(&(struct http_search){}, slice_str("GET /a\r\n")).status, 400);
}

static void targets_and_hosts(void)
{
    static const struct {
        const char *target, *host_given;
        const char *path, *host; /* NULL: it is refused */
    } rows[] = {
        {"/a", "a.example:80", "/a", "a.example:80"},
        {"/a", "[fe80::1%25lo]:1", "/a", "[fe80::1%25lo]:1"},
        {"HTTP://b:1/a?c", "a", "/a", "b:1"},
        {"https://b?c", "a", "/", "b"},
        {"http://b", "a", "/", "b"},
        {"http:///a", "a", nullptr, nullptr},
        {"http://a@b/", "a", nullptr, nullptr},
        {"/a#b", "a", nullptr, nullptr},
        {"/a?b#c", "a", nullptr, nullptr},
        {"/a", "a:b", nullptr, nullptr},
        {"/a", "a b", nullptr, nullptr},
        {"/a", "[::1", nullptr, nullptr},
        {"/a", "a\r\nA[b]: 1", nullptr, nullptr},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char text[100];
        struct http_header headers[2];
        struct http_head head = {.headers = headers};
        case_row("row %zu", i);
        snprintf(text, sizeof(text), "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", rows[i].target,
                 rows[i].host_given);
        CHECK_EQ(http_parse_head(text, strlen(text), &head).status, rows[i].path ? 0 : 400);
        if (rows[i].path)
            CHECK(slice_compare(head.path, slice_str(rows[i].path)) == 0 &&
                  strcmp(head.headers[0].value, rows[i].host) == 0);
    }
}

static const struct test_case cases[] = {
    {"targets_and_hosts", targets_and_hosts},
    {"chunks", chunks},
    {"spaces_after_the_method", spaces_after_the_method},
    {"no_version_is_refused_at_once", no_version_is_refused_at_once},
};
CASES_MAIN(cases)
