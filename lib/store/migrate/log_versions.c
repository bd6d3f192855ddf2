/* The versions 1 and 2 of raft.db, which log_store.h describes. */
#include <stdio.h>

#include "lib/store/log/log_store_internal.h"
#include "lib/store/migrate/migrate_internal.h"

static const struct sq_format log_format_2 = {LOG_APPLICATION_ID, 2, log_schema, nullptr,
                                              &log_format_latest};
const struct sq_format log_format = {LOG_APPLICATION_ID, 1, log_schema, nullptr, &log_format_2};

int migrate_log(struct log_store *s, struct err *err)
{
    char sql[32];
    snprintf(sql, sizeof(sql), "PRAGMA user_version=%d", LOG_VERSION);
    const int code = sq_exec(s->db, sql, err);
    return code ? code
                : log_segments_store(&s->segments, *log_segments_newest(&s->segments), &s->meta,
                                     err);
}
