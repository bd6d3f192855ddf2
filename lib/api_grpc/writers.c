/* The response of GetWriters. */
#include "lib/api/writers.h"
#include "lib/api_grpc/grpc_internal.h"

enum { REPORT_RANKINGS = 7, REPORT_HISTORY = 9 }; /* each measure has its own ranking */

struct report {
    struct slice cluster, leader;
    uint64_t period_ms, bytes, writes;
    bool restricted;
};
static const struct protobuf_field report_fields[] = {
    PROTOBUF_FIELD(1, STRING, report, cluster), PROTOBUF_FIELD(2, STRING, report, leader),
    PROTOBUF_FIELD(3, UINT, report, period_ms), PROTOBUF_FIELD(4, UINT, report, bytes),
    PROTOBUF_FIELD(5, UINT, report, writes),    PROTOBUF_FIELD(6, BOOL, report, restricted)};

struct writer {
    struct slice kind, name;
    uint64_t bytes, writes;
};
static const struct protobuf_field writer_fields[] = {
    PROTOBUF_FIELD(1, STRING, writer, kind), PROTOBUF_FIELD(2, BYTES, writer, name),
    PROTOBUF_FIELD(3, UINT, writer, bytes), PROTOBUF_FIELD(4, UINT, writer, writes)};

static const struct protobuf_field history_fields[] = {
    PROTOBUF_FIELD(1, UINT, api_history, age_ms),
    PROTOBUF_FIELD(2, UINT, api_history, age_limit_ms), PROTOBUF_FIELD(3, UINT, api_history, bytes),
    PROTOBUF_FIELD(4, UINT, api_history, bytes_limit),
    PROTOBUF_FIELD_WITH(5, BOOL, api_history, is_short, .name = "short")};

static const struct protobuf_message report_message = PROTOBUF_MESSAGE(report_fields),
                                     writer_message = PROTOBUF_MESSAGE(writer_fields),
                                     history_message = PROTOBUF_MESSAGE(history_fields);

int grpc_encode_writers(const struct grpc_exchange *, const struct api_response *response,
                        struct buf *out)
{
    const struct api_writers *w = response->writers;
    const struct report report = {slice_str(w->cluster),   slice_str(w->leader),     w->period_ms,
                                  w->totals[WRITER_BYTES], w->totals[WRITER_WRITES], w->restricted};
    int code = protobuf_encode(&report_message, &report, out);
    for (enum writer_measure m = 0; m < WRITER_MEASURES; m++) {
        for (size_t i = 0; code == 0 && i < w->by[m].count; i++) {
            const struct api_writer *row = &w->by[m].rows[i];
            const struct writer writer = {slice_str(writer_kind_names[row->kind]), writer_name(row),
                                          row->amounts[WRITER_BYTES], row->amounts[WRITER_WRITES]};
            code = protobuf_put(REPORT_RANKINGS + (uint32_t)m, &writer_message, &writer, out);
        }
    }
    return code ? code : protobuf_put(REPORT_HISTORY, &history_message, &w->history, out);
}
