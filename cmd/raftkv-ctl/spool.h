/* Lets a command run ahead of a slow reader of its output. A read of one moment then ends before the history is trimmed. */
#ifndef RAFTKV_CMD_CTL_SPOOL_H
#define RAFTKV_CMD_CTL_SPOOL_H

/* From here on, what is written to `stdout` waits in memory until the reader takes it. A write blocks only when 256 MiB are
 * waiting. An output without a reader, such as a file, only gets a larger buffer. Further calls do nothing. */
void spool_begin(void);
/* Waits until all output has been written, and restores `stdout`, which then has the error of any write. The spool need not
 * have begun. Call this before printing a message, which would otherwise overtake the output. */
void spool_end(void);

#endif
