/*
 * A flag that says whether the process has made progress with its files. It tells a long start from
 * one that hangs, which processor time would not: an endless loop uses some, and a slow disk hardly
 * any. Any thread may call these functions.
 */
#ifndef RAFTKV_BASE_PROGRESS_H
#define RAFTKV_BASE_PROGRESS_H

/* Sets the flag. The functions that read, write and truncate large files call this for each piece. */
void progress_note(void);
/* Returns the flag, and clears it. */
bool progress_take(void);

#endif
