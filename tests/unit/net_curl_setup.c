/* The handles of libcurl, when they are used again after a failure. */
#include "lib/net/http/curl_setup.h"

#include <stdio.h>
#include <unistd.h>

#include "tests/support/cases.h"
#include "tests/support/http.h"

enum { TIMEOUT_MS = 5 };

/* Stands for a thread that loses the processor while libcurl looks for a connection to reuse. */
static void outlast_timeout(CURL *, curl_lock_data data, curl_lock_access, void *)
{
    if (data == CURL_LOCK_DATA_CONNECT)
        usleep(2 * TIMEOUT_MS * 1000);
}

static void reset_after_early_timeout(void)
{
    char detail[CURL_ERROR_SIZE], url[40];
    const struct curl_setup_receiver receiver = {.detail = detail};
    uint16_t port;
    int listening = http_listen(&port);
    REQUIRE(listening >= 0);
    snprintf(url, sizeof(url), "http://127.0.0.1:%u/", port);
    CURL *easy = curl_setup_easy(&receiver);
    CURLSH *share = curl_share_init();
    curl_share_setopt(share, CURLSHOPT_SHARE, CURL_LOCK_DATA_CONNECT);
    curl_share_setopt(share, CURLSHOPT_LOCKFUNC, outlast_timeout);
    for (int i = 0; i < 2; i++) {
        curl_easy_setopt(easy, CURLOPT_URL, url);
        curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS);
        curl_easy_setopt(easy, CURLOPT_SHARE, share);
        CHECK_EQ(curl_easy_perform(easy), CURLE_OPERATION_TIMEDOUT);
        curl_setup_reset(easy, &receiver);
    }
    curl_easy_cleanup(easy);
    curl_share_cleanup(share);
    close(listening);
}

static const struct test_case cases[] = {
    {"a handle can be reset after its time was up before it connected", reset_after_early_timeout},
};
CASES_MAIN(cases)
