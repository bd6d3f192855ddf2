/*
 * GET /: the live page, put together from the files of page/. Its scripts are one program, which
 * begins in main.js.
 */
#include <stdio.h>

#include "lib/base/embed.h"
#include "lib/base/prng.h"
#include "lib/node/node_internal.h"

EMBED(common_css, "lib/base/page.css");
EMBED(live_css, "lib/node/page/live.css");
EMBED(live_html, "lib/node/page/live.html");
EMBED(dom_js, "lib/node/page/dom.js");
EMBED(api_js, "lib/node/page/api.js");
EMBED(story_js, "lib/node/page/story.js");
EMBED(recording_js, "lib/node/page/recording.js");
EMBED(members_js, "lib/node/page/members.js");
EMBED(logs_js, "lib/node/page/logs.js");
EMBED(curves_js, "lib/node/page/curves.js");
EMBED(keys_js, "lib/node/page/keys.js");
EMBED(faults_js, "lib/node/page/faults.js");
EMBED(main_js, "lib/node/page/main.js");

static const char *const scripts[] = {dom_js,  api_js,    story_js, recording_js, members_js,
                                      logs_js, curves_js, keys_js,  faults_js,    main_js};

/* Whatever a key contains, the browser runs only our script, makes no markup of any string, and
 * speaks to this node alone. No other page may frame this one and have its buttons pressed. */
#define POLICY                                                                                     \
    "default-src 'none'; script-src 'nonce-%s'; style-src 'nonce-%s'; connect-src 'self'; "        \
    "img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "                 \
    "require-trusted-types-for 'script'"

void http_page(struct node *n, struct http_request *r)
{
    char nonce[HEX128_BYTES], policy[sizeof(POLICY) + 2 * sizeof(nonce)];
    struct buf body;
    struct reply reply = {.status = 200,
                          .content_type = "text/html; charset=utf-8",
                          .body = &body,
                          .extra = {{"Content-Security-Policy", policy}},
                          .extra_count = 1};
    hex128((struct digest){random_id(), random_id()}, nonce);
    snprintf(policy, sizeof(policy), POLICY, nonce, nonce);
    buf_init(&body, NODE_ADMIN_BODY);
    buf_printf(&body,
               "<!DOCTYPE html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n"
               "<style nonce=\"%s\">\n%s%s</style>\n%s<script nonce=\"%s\">\n'use strict';\n",
               nonce, common_css, live_css, live_html, nonce);
    for (size_t i = 0; i < sizeof(scripts) / sizeof(scripts[0]); i++)
        buf_append_str(&body, scripts[i]);
    buf_append_str(&body, "</script>\n</html>\n");
    reply_send(n, r, &reply);
}
