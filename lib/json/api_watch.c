#include "lib/json/api_watch.h"

#include "lib/json/api.h"
#include "lib/json/json_internal.h"

static int put_written(const struct row *row, bool with_value, struct buf *out)
{
    int code = with_value ? buf_append_byte(out, ',') : 0;
    if (code == 0 && with_value)
        code = json_bytes_member("value", row->value, out);
    code = code ? code : json_put_u64_after(out, ",\"created\":", row->created);
    code = code ? code : json_put_u64_after(out, ",\"writes\":", row->writes);
    if (code == 0 && row->lease != 0)
        code = json_put_lease_after(out, ",\"lease\":", row->lease);
    return code;
}

static int put_event(const struct event *event, unsigned parts, bool former_value, struct buf *out)
{
    const char *op = event->deleted ? ",\"op\":\"delete\"," : ",\"op\":\"put\",";
    bool values = parts & EVENT_VALUE;
    int code = json_put_u64_after(out, "{\"version\":", event->row.version);
    code = code ? code : buf_append_str(out, op);
    code = code ? code : json_bytes_member("key", event->row.key, out);
    if (code == 0 && !event->deleted)
        code = put_written(&event->row, values, out);
    if (code == 0 && event->expired)
        code = buf_append_str(out, ",\"expired\":true");
    if (code == 0 && (parts & EVENT_FORMER) && event->former.version != 0) {
        code = buf_append_str(out, ",\"before\":");
        code = code ? code : api_item_encode(&event->former, former_value, out);
    }
    return code ? code : buf_append_byte(out, '}');
}

int api_watch_event_encode(const struct event *event, unsigned parts, struct buf *out)
{
    return put_event(event, parts, parts & EVENT_VALUE, out);
}

int api_watch_lost_event_encode(const struct event *event, struct buf *out)
{
    return put_event(event, EVENT_VALUE | EVENT_FORMER, false, out);
}
