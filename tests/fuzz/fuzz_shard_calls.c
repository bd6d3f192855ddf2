/* A request that another shard forwards, or its response to one. The first byte chooses; see shard_call_check. */
#include "tests/fuzz/shard_calls.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t choice = fuzz_choose(&data, &size);
    shard_call_check(choice, slice_of(data, size));
    return 0;
}
