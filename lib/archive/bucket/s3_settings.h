/* Looks AWS's settings up in the variables, and in one profile of the two files. No message quotes a file's text. */
#ifndef RAFTKV_ARCHIVE_S3_SETTINGS_H
#define RAFTKV_ARCHIVE_S3_SETTINGS_H

#include <limits.h>

#include "lib/archive/bucket/s3_profile.h"

struct s3_settings_file {
    char path[PATH_MAX]; /* empty if there is none */
    struct buf text;
    struct s3_profile profile;
};

struct s3_settings {
    struct s3_settings_file config, credentials;
    struct err unread; /* why the credentials file is missing, if it was named */
};

/* Reads both files, and writes the name of the chosen profile, which `s` borrows. Errors are ERR_USAGE. The caller releases `s`
 * in any case. */
int s3_settings_init(struct s3_settings *s, char profile[NAME_MAX], struct err *err);
void s3_settings_release(struct s3_settings *s);
/* Reads the file at f->path. The caller releases f->text with s3_secret_release in any case. */
int s3_settings_load(struct s3_settings_file *f, const char *profile, bool is_config_file,
                     struct err *err);
/* Finds a file below ~/.aws. Returns false, and writes "", if it does not exist. */
bool s3_settings_find_default(const char *name, char out[PATH_MAX]);

/* Returns the value of a variable. An empty one counts as unset. */
struct slice s3_settings_variable(const char *name);
/* As s3_profile_value. A key or a whole group in the credentials file replaces that in the configuration file. */
struct slice s3_settings_value(const struct s3_settings *s, const char *group, const char *key);

/* Copies a value unless `out` has one already, so the sources of a setting are offered in the order of their priority.
 * Returns false if it does not fit. */
bool s3_settings_offer(char *out, size_t size, struct slice value);
#define S3_OFFER(array, value) s3_settings_offer(array, sizeof(array), value)

#endif
