/* Defers the signals that end a command, so that it can delete its temporary files first. */
#ifndef RAFTKV_CMD_CTL_INTERRUPTION_H
#define RAFTKV_CMD_CTL_INTERRUPTION_H

/* Also ignores SIGPIPE. A second signal ends the program at once, and one that was ignored (nohup) stays so. */
void interruption_defer(void);
/* Any thread may call this. It has the form of the `stop` callbacks. */
bool interruption_pending(void *unused);
/* Restores the signals' former actions, and raises the one that has come, if any. */
void interruption_resume(void);

#endif
