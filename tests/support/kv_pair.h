/* The two states of a mirror, with a link that has no faults. */
#ifndef RAFTKV_TESTS_SUPPORT_KV_PAIR_H
#define RAFTKV_TESTS_SUPPORT_KV_PAIR_H

#include "lib/kv/mirror/mirror_page.h"
#include "tests/support/kv_maker.h"

struct kv_pair {
    struct kv_rig source, standby;
    struct mirror_page_limits limits;
    struct buf page, step;
};

void kv_pair_init(struct kv_pair *p); /* both are in format 3, and have no partner yet */
void kv_pair_release(struct kv_pair *p);
/* Returns the command for a step at the rig's present revision, with p->page if it is an import. The command is
 * valid until the next call. */
struct command kv_pair_command(struct kv_pair *p, const struct kv_rig *rig,
                               enum mirror_step_kind kind);
int kv_pair_step(struct kv_pair *p, struct kv_rig *rig,
                 enum mirror_step_kind kind); /* its status */
void kv_pair_start(struct kv_pair *p);
int kv_pair_export(struct kv_pair *p); /* puts the standby's next page into p->page */
/* Exports and imports one page. Returns false instead if it has no news. */
bool kv_pair_move(struct kv_pair *p);
struct apply_result kv_pair_write(struct kv_rig *rig, const char *text); /* see command_text.h */

#endif
