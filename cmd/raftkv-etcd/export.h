/* raftkv-etcd export: writes the data of a stopped member as a snapshot of etcd. */
#ifndef RAFTKV_CMD_ETCD_EXPORT_H
#define RAFTKV_CMD_ETCD_EXPORT_H

/* argv[0] is the name of the command. Returns the exit status. */
int export_main(int argc, char **argv);

#endif
