/* Reads the latest state of a stopped member without writing to its directory. */
#ifndef RAFTKV_ETCD_STATE_COPY_H
#define RAFTKV_ETCD_STATE_COPY_H

#include "lib/store/backup/view.h"
#include "lib/verify/recover.h"

/* Applies the log of `path` to a copy below `temp_dir`, whose files lose their names as soon as the state is open. A signal
 * takes effect only after that. `latest->file` is NULL afterwards. The errors are those of verify_latest_state. */
int state_copy_open(const char *path, const char *temp_dir, struct latest_state *latest,
                    struct kv_view **view, struct err *err);
/* The same with verify_salvage, for a directory or a backup. */
int state_copy_salvage(const char *path, const char *temp_dir,
                       const struct salvage_options *options, const struct finding_sink *sink,
                       bool *incomplete, struct kv_view **view, struct err *err);

#endif
