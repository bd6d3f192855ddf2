/*
 * The end of OpenSSL. By default it frees its global state in a handler of exit(3), and most of its
 * functions then crash. That matters to a library whose threads and objects outlive main.
 */
#ifndef RAFTKV_NET_TLS_EXIT_H
#define RAFTKV_NET_TLS_EXIT_H

/* Keeps OpenSSL from registering its handler, unless the process has used OpenSSL already. A handler
 * that is registered after this call therefore always runs while OpenSSL is usable. */
void tls_outlast_exit(void);
/* Whether OpenSSL has freed its state. Its objects can then not even be freed. */
bool tls_has_ended(void);
/* Frees this thread's state in OpenSSL, which would otherwise happen after the thread's last
 * statement. */
void tls_leave_thread(void);

#endif
