/* Answers of name servers, and revocation lists: any bytes are refused or understood. */
#include <resolv.h>

#include "lib/net/tls/tls_inputs.h"
#include "tests/fuzz/fuzz.h"

static bool check_name(const void *, const char *name)
{
    FUZZ_CHECK(strlen(name) < NS_MAXDNAME);
    return false;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (fuzz_choose(&data, &size) % 2 == 0)
        FUZZ_CHECK(!tls_origin_any_pointer(slice_of(data, size), check_name, nullptr));
    else
        tls_revoked_free(tls_revoked_parse(slice_of(data, size)));
    return 0;
}
