/* The command `raftkv-etcd check`. */
#ifndef RAFTKV_ETCD_CHECK_H
#define RAFTKV_ETCD_CHECK_H

/* argv[0] is the name of the command. Returns the exit status. */
int check_main(int argc, char **argv);

#endif
