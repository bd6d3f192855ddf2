#include "cmd/raftkv-ctl/undo/changes.h"

#include <string.h>

#include "lib/client/watch.h"

int changes_read(struct ctl *c, struct changes *changes, struct err *err)
{
    const struct selection *keys = &changes->keys;
    struct client_watch_options options = {.from = changes->first,
                                           .no_values = !changes->with_values,
                                           .before = changes->with_values,
                                           .catches_up = true};
    if (keys->is_key)
        options.key = keys->name;
    else
        options.range = (struct client_range){keys->name, keys->start, keys->end};
    struct client_watch *watch = client_watch_new(c->client, &options);
    struct reply_events line;
    bool goes_on = changes->first <= changes->last;
    int code = 0;
    while (goes_on && (code = client_watch_next(watch, &c->reply, &line, err)) == 0) {
        if (line.count > 0 && line.events->item.version <= changes->last)
            goes_on = changes->visit(changes->argument, &line);
        goes_on &= line.next <= changes->last;
        reply_events_release(&line);
    }
    const struct slice border = client_watch_border(watch);
    changes->border_len = code == ERR_CROSS_SHARD ? border.len : 0;
    if (changes->border_len > 0)
        memcpy(changes->border, border.data, border.len);
    client_watch_free(watch);
    return code;
}
