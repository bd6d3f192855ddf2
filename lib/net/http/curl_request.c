/* Configures a libcurl handle for each request; see curl_request.h. */
#include "lib/net/http/curl_request.h"

#include <string.h>
#include <strings.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/url.h"

void curl_request_init(struct curl_request *r, const struct curl_setup_receiver *receiver)
{
    *r = (struct curl_request){.easy = curl_setup_easy(receiver), .node = curl_url()};
    ASSERT(r->node);
}

void curl_request_release(struct curl_request *r)
{
    curl_easy_cleanup(r->easy);
    curl_url_cleanup(r->node);
    curl_slist_free_all(r->headers);
    curl_slist_free_all(r->addresses);
    mem_free(r->node_text);
}

/* ---- the URL ---- */

bool curl_request_is_to(const struct curl_request *r, const char *url)
{
    return r->node_len > 0 && strncmp(url, r->node_text, r->node_len) == 0 &&
           url[r->node_len] == '/';
}

static void set_node(struct curl_request *r, const char *url)
{
    size_t len = url_scheme_bytes(url);
    r->node_len = 0;
    mem_free(r->node_text);
    r->node_text = nullptr;
    if (len == 0)
        return;
    len += strcspn(url + len, "/?#");
    r->node_text = mem_dup(url, len + 1);
    r->node_text[len] = '\0';
    if (curl_url_set(r->node, CURLUPART_URL, r->node_text, 0) != CURLUE_OK)
        return;
    r->node_len = len;
    curl_easy_setopt(r->easy, CURLOPT_CURLU, r->node);
    /* libcurl uses this URL when it resends a request. */
    curl_easy_setopt(r->easy, CURLOPT_URL, r->node_text);
}

void curl_request_addresses(struct curl_request *r, const char *line)
{
    struct curl_slist *old = r->addresses;
    r->addresses = curl_setup_append(nullptr, line);
    curl_easy_setopt(r->easy, CURLOPT_RESOLVE, r->addresses);
    curl_slist_free_all(old);
}

/* Returns whether the path has nothing that libcurl would reject, encode or remove. */
static bool is_plain(const char *path)
{
    const char *at = path;
    while (*at > ' ' && *at <= '~' && *at != '#')
        at++;
    return *path == '/' && *at == '\0';
}

void curl_request_set_url(struct curl_request *r, const char *url)
{
    if (!curl_request_is_to(r, url))
        set_node(r, url);
    if (r->node_len > 0 && is_plain(url + r->node_len)) {
        curl_easy_setopt(r->easy, CURLOPT_REQUEST_TARGET, url + r->node_len);
        return;
    }
    r->node_len = 0;
    curl_easy_setopt(r->easy, CURLOPT_CURLU, (CURLU *)nullptr);
    curl_easy_setopt(r->easy, CURLOPT_URL, url);
    curl_easy_setopt(r->easy, CURLOPT_REQUEST_TARGET, (char *)nullptr);
}

/* ---- headers ---- */

static void add_line(struct curl_request *r, const char *line)
{
    r->headers = curl_setup_append(r->headers, line);
}

static void add_header(struct curl_request *r, const char *name, const char *value)
{
    char small[256];
    size_t bytes = strlen(name) + strlen(value) + 3;
    char *line = bytes <= sizeof(small) ? small : mem_alloc(bytes);
    /* "Name;" is libcurl's notation for a header without a value. */
    stpcpy(stpcpy(stpcpy(line, name), *value ? ": " : ";"), value);
    add_line(r, line);
    if (line != small)
        mem_free(line);
}

static void set_headers(struct curl_request *r, const struct http_call *wanted,
                        const char *user_agent)
{
    bool type = false, accept = false;
    struct curl_slist *old = r->headers;
    r->headers = nullptr;
    r->header_count = wanted->header_count;
    if (user_agent)
        add_header(r, "User-Agent", user_agent);
    for (size_t i = 0; i < wanted->header_count; i++) {
        const struct http_header *h = &wanted->headers[i];
        add_header(r, h->name, h->value);
        type = type || strcasecmp(h->name, "Content-Type") == 0;
        accept = accept || strcasecmp(h->name, "Accept") == 0;
    }
    /* "Name:" suppresses a header that libcurl would add. */
    if (!accept)
        add_line(r, "Accept:");
    if (r->sends_body)
        add_line(r, "Expect:");
    if (r->sends_body && !type)
        add_line(r, "Content-Type:");
    curl_easy_setopt(r->easy, CURLOPT_HTTPHEADER, r->headers);
    curl_slist_free_all(old);
}

static bool is_header(const struct curl_slist *line, const char *name, const char *value)
{
    size_t len = strlen(name);
    if (strncmp(line->data, name, len) != 0)
        return false;
    const char *behind = line->data + len;
    return *value ? strncmp(behind, ": ", 2) == 0 && strcmp(behind + 2, value) == 0
                  : strcmp(behind, ";") == 0;
}

/* Returns whether the header list already begins as set_headers would build it. The rest of the
 * list depends only on these headers and the method. */
static bool has_headers(const struct curl_request *r, const struct http_call *wanted,
                        const char *user_agent)
{
    const struct curl_slist *line = r->headers;
    if (!line || r->header_count != wanted->header_count)
        return false;
    if (user_agent) {
        if (!is_header(line, "User-Agent", user_agent))
            return false;
        line = line->next;
    }
    for (size_t i = 0; i < wanted->header_count; i++, line = line->next)
        if (!line || !is_header(line, wanted->headers[i].name, wanted->headers[i].value))
            return false;
    return true;
}

/* ---- the request ---- */

static void set_method(struct curl_request *r, enum http_method method, bool sends_body)
{
    static const char *const names[] = {
        [HTTP_PUT] = "PUT", [HTTP_DELETE] = "DELETE", [HTTP_OTHER] = nullptr};
    r->method = method;
    r->sends_body = sends_body;
    curl_easy_setopt(r->easy, CURLOPT_NOBODY, 0L);
    curl_easy_setopt(r->easy, CURLOPT_HTTPGET, 1L);
    if (method == HTTP_HEAD)
        curl_easy_setopt(r->easy, CURLOPT_NOBODY, 1L);
    /* Any request with a body is set up as a POST and then renamed, so that libcurl takes the
     * body from memory instead of a read callback. */
    if (sends_body)
        curl_easy_setopt(r->easy, CURLOPT_POST, 1L);
    curl_easy_setopt(r->easy, CURLOPT_CUSTOMREQUEST, names[method]);
}

void curl_request_set(struct curl_request *r, const struct http_call *wanted, const void *body,
                      const char *user_agent)
{
    bool sends_body = wanted->method == HTTP_PUT || wanted->method == HTTP_POST ||
                      (wanted->method == HTTP_DELETE && wanted->body_len > 0);
    bool same = r->method == wanted->method && r->sends_body == sends_body;
    curl_request_set_url(r, wanted->url);
    if (!same)
        set_method(r, wanted->method, sends_body);
    if (!same || !has_headers(r, wanted, user_agent))
        set_headers(r, wanted, user_agent);
    if (sends_body) {
        curl_easy_setopt(r->easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)wanted->body_len);
        curl_easy_setopt(r->easy, CURLOPT_POSTFIELDS, wanted->body_len ? body : "");
    }
}
