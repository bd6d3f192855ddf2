/* Protects the file into which a command prints a token or a key. */
#ifndef RAFTKV_CMD_CTL_SECRET_OUTPUT_H
#define RAFTKV_CMD_CTL_SECRET_OUTPUT_H

/* If standard output is a regular file, leaves only its owner's rights, because the shell usually creates it for everybody to
 * read. Call this before printing the secret. */
void secret_output_protect(void);

#endif
