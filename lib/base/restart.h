/* Replaces the process with a new run of its program, for a thread that cannot unwind after a fatal error. */
#ifndef RAFTKV_BASE_RESTART_H
#define RAFTKV_BASE_RESTART_H

/* `argv` is that of main. */
void restart_allow(char **argv);
void restart_forbid(void); /* the process has been asked to stop */
/* Returns false if a restart is not allowed, and true if it has been tried in vain. The new program starts with SIGTERM, SIGINT and SIGHUP
 * blocked, so that none of them is lost or kills it before it has its handlers. */
bool restart_process(void);

#endif
