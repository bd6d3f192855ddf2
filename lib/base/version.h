/* The version that /node, --help and the man pages show. */
#ifndef RAFTKV_BASE_VERSION_H
#define RAFTKV_BASE_VERSION_H

#define RAFTKV_VERSION "0.6.0"

/* The release of etcd whose behaviour clients may expect. */
#define ETCD_SERVER_VERSION  "3.7.1"
#define ETCD_CLUSTER_VERSION "3.7.0"

#endif
