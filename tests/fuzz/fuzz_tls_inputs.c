/* Answers of name servers, and revocation lists: any bytes are refused or understood. */
#include "lib/net/resolver.h"
#include "lib/net/tls/tls_inputs.h"
#include "tests/fuzz/fuzz.h"

static void read_pointers(struct slice message)
{
    struct buf names;
    buf_init(&names, 1024);
    resolver_read_pointers(message, &names);
    for (const char *rest = names.len > 0 ? (const char *)names.data : ""; *rest;)
        FUZZ_CHECK(resolver_next_item(&rest).len > 0);
    buf_release(&names);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (fuzz_choose(&data, &size) % 2 == 0)
        read_pointers(slice_of(data, size));
    else
        tls_revoked_free(tls_revoked_parse(slice_of(data, size)));
    return 0;
}
