/* Decides whether a conversion may begin. `raftkv-etcd check` and the member ask the same function, so they agree. */
#ifndef RAFTKV_MEMBER_PREFLIGHT_H
#define RAFTKV_MEMBER_PREFLIGHT_H

#include "lib/etcd_files/etcd_dir.h"
#include "lib/member/member.h"

struct preflight {
    const struct member_etcd *options;
    const struct etcd_dir_facts *dir;
    const struct etcd_image_facts *image;
    uint64_t free_bytes; /* on the disk of the data directory, before RaftKV has written to it */
    /* Receives each objection, with its remedy. It may be NULL. */
    void (*objects)(const char *text);
    /* Receives what would be an objection if the cluster had other members. It may be NULL. */
    void (*warns)(const char *text);
};

/* Returns 0 or the first objection: ERR_REMOVED, ERR_USAGE for a setting or a certificate, ERR_TOO_LARGE for the quota, or ERR_DISK_FULL. */
int preflight_judge(const struct preflight *p, struct err *err);

#endif
