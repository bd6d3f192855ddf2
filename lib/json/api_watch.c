#include "lib/json/api_watch.h"

#include "lib/json/api.h"
#include "lib/json/api_mirror.h"
#include "lib/json/api_write.h"
#include "lib/json/json_internal.h"

static int put_event(struct json_writer *w, const struct event *event, unsigned parts,
                     bool former_value)
{
    const struct row *row = &event->row;
    json_begin(w, "version", row->version, "op", event->deleted ? "delete" : "put", "key",
               json_bytes(row->key));
    if (!event->deleted)
        json_fields(w, "value", JSON_IF(parts & EVENT_VALUE, json_bytes(row->value)), "created",
                    row->created, "writes", row->writes, "lease",
                    JSON_IF(row->lease, json_decimal(row->lease)));
    if (event->expired)
        json_fields(w, "expired", true);
    if ((parts & EVENT_FORMER) && event->former.version != 0) {
        json_fields(w, "before", JSON_OPEN_OBJECT);
        api_item_fields(w, &event->former, former_value);
    }
    return json_finish(w);
}

int api_watch_event_encode(const struct event *event, unsigned parts, struct buf *out)
{
    return put_event(API_JSON_TO(out), event, parts, parts & EVENT_VALUE);
}

int api_lost_event(struct buf *out, const struct event *event, bool first)
{
    return put_event(JSON_TO(out, .exact = true, .follows = !first), event,
                     EVENT_VALUE | EVENT_FORMER, false);
}
