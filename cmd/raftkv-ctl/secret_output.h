/* Protects the file into which a command prints a token or a key. */
#ifndef RAFTKV_CMD_CTL_SECRET_OUTPUT_H
#define RAFTKV_CMD_CTL_SECRET_OUTPUT_H

#include "lib/base/err.h"

/* If standard output is a regular file, leaves only its owner's rights, because the shell usually creates it for everybody to
 * read. Fails with ERR_USAGE if it cannot, so call this before creating the secret or changing anything else. */
[[nodiscard]] int secret_output_protect(struct err *err);

#endif
