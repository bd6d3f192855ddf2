/* The reply to a write does not name the former lease, so this asks the history. The write has been applied, so a
 * failure of that read is ignored. */
#include "cmd/raftkv-ctl/lease/lost.h"

#include <stdio.h>

#include "lib/json/client_replies.h"

void warn_of_lost_lease(struct ctl *c, const char *key, const char *advice)
{
    char shown[SHOWN_KEY_BYTES];
    struct reply_item former;
    struct err err;
    fflush(stdout);
    if (client_get_at(c->client, slice_str(key), c->reply.version - 1, false, &c->reply, &err) !=
            0 ||
        reply_item_decode(ctl_body(c), &former, &err) != 0)
        return;
    if (former.lease != 0)
        ctl_note("%s %s: the key has lost its lease, and will not expire; %s", c->command->name,
                 shown_key(key, shown), advice);
    reply_item_release(&former);
}
