/* Commands that the user can paste into a shell. They are printed on standard error. */
#ifndef RAFTKV_CMD_CTL_SHELL_COMMAND_H
#define RAFTKV_CMD_CTL_SHELL_COMMAND_H

/* Prints the name of this program, and the cluster unless the command line names that. */
void shell_command_begin(void);
/* Prints the options of the command line that say how to reach the cluster. */
void shell_command_add_connection(void);
/* Prints a space and the word, in quotes if it needs them. */
void shell_command_add(const char *word);

#endif
