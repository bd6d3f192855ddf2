/* What the fuzzers of etcd's files share: a directory that each input changes, and its conversion. */
#ifndef RAFTKV_TESTS_FUZZ_ETCD_DIR_H
#define RAFTKV_TESTS_FUZZ_ETCD_DIR_H

#include <bsd/sys/endian.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/kv/auth/auth.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/etcd_maker.h"

static char fuzz_dir[PATH_MAX];

static inline void fuzz_dir_remove(void)
{
    etcd_maker_remove(fuzz_dir);
}

/* Returns true at the first call. The files are in memory if possible, because each input writes some. */
static inline bool fuzz_dir_make(void)
{
    const char *tmp = getenv("TMPDIR");
    if (fuzz_dir[0])
        return false;
    snprintf(fuzz_dir, sizeof(fuzz_dir), "/dev/shm/raftkv-fuzz-XXXXXX");
    if (!mkdtemp(fuzz_dir)) {
        snprintf(fuzz_dir, sizeof(fuzz_dir), "%s/raftkv-fuzz-XXXXXX", tmp ? tmp : "/tmp");
        FUZZ_CHECK(mkdtemp(fuzz_dir));
    }
    atexit(fuzz_dir_remove);
    return true;
}

/* Takes a little-endian u16, and up to that many bytes. */
static inline bool fuzz_piece(const uint8_t **data, size_t *size, struct slice *piece)
{
    if (*size < 2)
        return false;
    size_t len = le16dec(*data) < *size - 2 ? le16dec(*data) : *size - 2;
    *piece = slice_of(*data + 2, len);
    *data += 2 + len;
    *size -= 2 + len;
    return true;
}

/* The directory must be refused by name, or give pages that a standby accepts. */
static inline void fuzz_dir_convert(void)
{
    struct etcd_image_facts facts;
    struct err err = {};
    struct kv_rig rig;
    struct buf users;
    uint64_t print;
    FUZZ_CHECK(etcd_dir_fingerprint(fuzz_dir, nullptr, &print, &err) == 0 && print != 0);
    etcd_maker_standby(&rig);
    buf_init(&users, 64 << 20);
    int code = etcd_maker_convert(fuzz_dir, &rig, &facts, &err);
    if (code == 0) {
        FUZZ_CHECK(state_version(rig.state) == facts.revision);
        FUZZ_CHECK(state_header(rig.state)->leases == facts.leases);
        FUZZ_CHECK(state_auth_changes(rig.state, &users, &err) == 0);
        kv_rig_flush(&rig);
    } else {
        fuzz_check_error(code, code == ERR_TOO_LARGE ? code : ERR_CORRUPT, &err);
        FUZZ_CHECK(strstr(err.text, fuzz_dir));
    }
    buf_release(&users);
    kv_rig_release(&rig);
}

#endif
