/* The differences from etcd that a member's settings or data will meet. */
#ifndef RAFTKV_ETCD_DIFFERENCES_H
#define RAFTKV_ETCD_DIFFERENCES_H

#include "lib/etcd_files/etcd_dir.h"
#include "lib/node/etcd/settings.h"

/* Prints a line for each. */
void differences_print(const struct flags *flags, const struct etcd_settings *settings,
                       const struct etcd_image_facts *data);

#endif
