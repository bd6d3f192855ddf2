/* What /health, /archives and the metrics say about archives. */
#ifndef RAFTKV_SERVER_ARCHIVE_REPORTS_INTERNAL_H
#define RAFTKV_SERVER_ARCHIVE_REPORTS_INTERNAL_H

#include "lib/server/metrics_internal.h"

/* Adds the problems and warnings of the archives. Returns whether one of them affects the status. */
bool archive_reports_health(const struct server *s, struct problems *problems);
void archive_reports_list(struct server *s, struct api_call *call);
void archive_reports_metrics(const struct server *s, struct samples *out);

#endif
