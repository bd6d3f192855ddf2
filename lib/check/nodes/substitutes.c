/* Changes what no setting of a node can: it lowers the limit on memory, makes passwords cheap, and hides the real machine. */
#include <argon2.h>
#include <stdio.h>

#include "lib/base/budget.h"
#include "lib/base/log.h"
#include "lib/base/usage.h"
#include "lib/check/nodes/world_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/node/memory.h"
#include "lib/node/node.h"
#include "lib/store/fault/fault_vfs.h"
#include "lib/store/log/log_store.h"
#include "lib/store/repair/damaged_files.h"

/* ---- memory ---- */

enum { USUAL_MEMORY_BYTES = 1280 << 20 };

/* raftkv-etcd has no flag for the limit, and would take it from the real machine. */
WRAP(int, memory_choose, struct memory_options *o, uint64_t value_bytes_max, struct err *err)
{
    if (o->limit == MEMORY_UNSET)
        o->limit = USUAL_MEMORY_BYTES;
    return real_memory_choose(o, value_bytes_max, err);
}

WRAP(int, node_run, const struct node_options *options, struct err *err)
{
    struct node_options o = *options;
    os_memory_baseline();              /* the settings are never freed */
    if (world.plan.memory_limit > 0) { /* these two were chosen for the limit of the command line */
        budget_set(world.plan.memory_limit);
        o.member.write_buffer_bytes = budget_scaled(o.member.write_buffer_bytes);
        o.server.read_cache_bytes = budget_scaled(o.server.read_cache_bytes);
    }
    limits_set_member(&o.member);
    return real_node_run(&o, err);
}

int mallctl(const char *name, void *old, size_t *old_len, void *value, size_t len);
size_t __sanitizer_get_current_allocated_bytes(void); // NOLINT: the name is the sanitizers'

WRAP(int, mallctl, const char *, void *, size_t *, void *, size_t)
{
    return 0;
}

WRAP(size_t, __sanitizer_get_current_allocated_bytes, void) // NOLINT: the same
{
    return node_current() ? os_usage(node_current()->process)->bytes : 0;
}

/* ---- passwords ---- */

enum { PASSWORD_US = 30000, LEAST_KIB = 8 };

WRAP(int, argon2id_hash_encoded, const uint32_t, const uint32_t, const uint32_t,
     const void *password, const size_t password_len, const void *salt, const size_t salt_len,
     const size_t hash_len, char *out, const size_t size)
{
    os_sleep(PASSWORD_US);
    return real_argon2id_hash_encoded(1, LEAST_KIB, 1, password, password_len, salt, salt_len,
                                      hash_len, out, size);
}

WRAP(int, argon2id_verify, const char *hash, const void *password, const size_t len)
{
    os_sleep(PASSWORD_US);
    return real_argon2id_verify(hash, password, len);
}

/* ---- the real process ---- */

/* Without its thread and its queue of 2 MiB, the log writes each line at once. */
WRAP(void, log_start, const struct log_options *)
{
}

/* These would lock the queue, which all processes share. */
WRAP(void, log_stop, void)
{
}

WRAP(void, log_stop_within, unsigned)
{
}

WRAP(struct usage, usage_now, void)
{
    return (struct usage){};
}

/* The real device depends on TMPDIR. */
WRAP(const char *, damaged_device, const struct data_dir *, char out[DAMAGED_DEVICE_BYTES])
{
    snprintf(out, DAMAGED_DEVICE_BYTES, "device 8:0");
    return out;
}

WRAP(void, data_dir_ask_quota, struct data_dir *)
{
}

/* The simulated disk has the faults. The rules of the fault VFS would apply to all nodes at once. */
WRAP(void, fault_vfs_enable, void)
{
}
