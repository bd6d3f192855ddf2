/* Gets credentials from the program that `credential_process` names. No message quotes its arguments or its output. */
#ifndef RAFTKV_ARCHIVE_S3_PROCESS_H
#define RAFTKV_ARCHIVE_S3_PROCESS_H

#include "lib/archive/bucket/s3_config.h"
#include "lib/archive/bucket/s3_http.h"

struct s3_process_command {
    char text[S3_COMMAND_BYTES];
    char *words[S3_COMMAND_BYTES / 2 + 1]; /* they point into `text`, and end with NULL */
};

/* Splits a line that is shorter than S3_COMMAND_BYTES at blanks. Quotes and backslashes work as in a shell, but nothing is
 * expanded. Returns false if there is no word, or if a quote or an escape is incomplete. */
bool s3_process_split(const char *line, struct s3_process_command *out);
/* Reads the program's JSON. Errors are ERR_USAGE. */
int s3_process_parse(struct slice output, struct s3_grant *out, struct err *err);

/* Returns ERR_UNREACHABLE if the program hangs or `h` is asked to stop, and ERR_USAGE after other failures. */
int s3_process_fetch(const char *line, const struct s3_http *h, struct s3_grant *out,
                     struct err *err);

#endif
