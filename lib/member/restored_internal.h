/*
 * The first start of a directory that `restore` or `recover --write` has created.
 *
 * Such a directory is the only member of a new cluster. If it were started with the options of
 * the former cluster, it would serve alone beside the former members or other restored copies,
 * which is a split brain.
 */
#ifndef RAFTKV_MEMBER_RESTORED_INTERNAL_H
#define RAFTKV_MEMBER_RESTORED_INTERNAL_H

#include "lib/member/member.h"
#include "lib/store/log/log_store.h"
#include "lib/store/state/kv_store.h"

/* Returns ERR_USAGE, and logs the steps to take, if the directory was restored, has never
 * served, and the options name other members. `restored` is what kv.db records about its origin,
 * or NULL before that file is open. */
int restored_check_options(const struct member_options *o, const struct log_store_state *s,
                           const struct kv_restored *restored, struct err *err);

#endif
