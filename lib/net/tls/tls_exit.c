/* The end of OpenSSL; see tls_exit.h. */
#include "lib/net/tls/tls_exit.h"

#include <openssl/crypto.h>

void tls_outlast_exit(void)
{
    OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
}

bool tls_has_ended(void)
{
    return OPENSSL_init_crypto(0, nullptr) != 1;
}

void tls_leave_thread(void)
{
    OPENSSL_thread_stop();
}
