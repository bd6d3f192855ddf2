/* What /health and the metrics say about archives. */
#ifndef RAFTKV_SERVER_ARCHIVE_REPORTS_INTERNAL_H
#define RAFTKV_SERVER_ARCHIVE_REPORTS_INTERNAL_H

#include "lib/server/metrics_internal.h"

/* Appends sentences in the forms of struct api_health. Returns whether one of them is a problem. */
bool archive_reports_health(const struct server *s, struct buf *problems, struct buf *warnings);
void archive_reports_metrics(const struct server *s, struct samples *out);

#endif
