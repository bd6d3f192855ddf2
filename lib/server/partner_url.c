#include "lib/server/partner_url.h"

#include <stdio.h>
#include <string.h>

#include "lib/member/member.h"
#include "lib/net/url.h"

/* The port stays the same, even if it was implied by the scheme. */
static void use_tls(char url[LIMIT_URL_BYTES + 1])
{
    char secure[LIMIT_URL_BYTES + 1];
    if (!url_is_tls(url) &&
        url_complete_tls(url + url_scheme_bytes(url), url_scheme_port(url), secure, NULL) == 0)
        memcpy(url, secure, strlen(secure) + 1);
}

void partner_url_require_tls(const struct member *me, char url[LIMIT_URL_BYTES + 1])
{
    if (!member_tls_flaw(me))
        use_tls(url);
}

int partner_url_list_with_tls(const char *urls, struct buf *out)
{
    int code = 0;
    while (code == 0 && *urls) {
        char url[LIMIT_URL_BYTES + 1];
        size_t len = strcspn(urls, ",");
        snprintf(url, sizeof(url), "%.*s", (int)len, urls);
        use_tls(url);
        code = buf_printf(out, "%s%s", out->len > 0 ? "," : "", url);
        urls += len + (urls[len] == ',');
    }
    return code;
}
