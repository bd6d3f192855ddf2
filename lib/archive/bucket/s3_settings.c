/* AWS's variables and files; see s3_settings.h. */
#include "lib/archive/bucket/s3_settings.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/text_file.h"

enum { FILE_BYTES_MAX = 1 << 20 };

struct slice s3_settings_variable(const char *name)
{
    const char *value = getenv(name);
    return slice_str(value ? value : "");
}

struct slice s3_settings_value(const struct s3_settings *s, const char *group, const char *key)
{
    const bool is_replaced = s3_profile_has(&s->credentials.profile, group[0] ? group : key);
    return s3_profile_value(is_replaced ? &s->credentials.profile : &s->config.profile, group, key);
}

bool s3_settings_offer(char *out, size_t size, struct slice value)
{
    return out[0] ||
           (size_t)snprintf(out, size, "%.*s", (int)value.len, (const char *)value.data) < size;
}

/* ---- files ---- */

static bool below_home(const char *folder, const char *name, char out[PATH_MAX])
{
    const char *home = getenv("HOME");
    return home && snprintf(out, PATH_MAX, "%s/%s%s", home, folder, name) < PATH_MAX;
}

bool s3_settings_find_default(const char *name, char out[PATH_MAX])
{
    if (!below_home(".aws/", name, out) || access(out, F_OK) != 0)
        out[0] = '\0';
    return out[0] != '\0';
}

static void find_file(const char *variable, const char *default_name, char out[PATH_MAX])
{
    const char *given = (const char *)s3_settings_variable(variable).data;
    if (!given[0])
        s3_settings_find_default(default_name, out);
    else if (strncmp(given, "~/", 2) != 0 || !below_home("", given + 2, out))
        snprintf(out, PATH_MAX, "%s", given);
}

/* Reads the configuration file or the credentials file. If the file is a pipe, its text is kept for
 * later calls, because a pipe can be read only once and a process opens many buckets. */
static int read_file(const char *path, bool is_config_file, struct buf *text, struct err *err)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static struct buf pipes[2];
    struct buf *kept = &pipes[is_config_file];
    if (!text_file_is_pipe(path) && strcmp(path, "-") != 0)
        return text_file_whole(path, FILE_BYTES_MAX, text, err);
    pthread_mutex_lock(&mutex);
    int code = kept->data ? 0 : text_file_whole(path, FILE_BYTES_MAX, kept, err);
    if (code)
        s3_secret_release(kept);
    buf_init(text, FILE_BYTES_MAX);
    if (kept->len > 0)
        ASSERT(buf_append(text, kept->data, kept->len) == 0);
    pthread_mutex_unlock(&mutex);
    return code;
}

int s3_settings_load(struct s3_settings_file *f, const char *profile, bool is_config_file,
                     struct err *err)
{
    int code = f->path[0] ? read_file(f->path, is_config_file, &f->text, err) : 0;
    f->profile = (struct s3_profile){.text = slice_of(f->text.data, f->text.len),
                                     .kind = is_config_file ? "profile" : "",
                                     .name = slice_str(profile)};
    if (code == 0 && s3_profile_check(&f->profile, err))
        return err_prefix(err, "%s", f->path);
    return code;
}

/* ---- the profile ---- */

/* Writes the name of the profile that the variables choose, or "" if neither is set. Two different
 * names are refused, because AWS's tools disagree about the precedence of the two variables. */
static int choose_profile(char out[NAME_MAX], struct err *err)
{
    const struct slice usual = s3_settings_variable("AWS_PROFILE");
    const struct slice older = s3_settings_variable("AWS_DEFAULT_PROFILE");
    out[0] = '\0';
    if (usual.len > 0 && older.len > 0 && slice_compare(usual, older) != 0)
        return err_set(err, ERR_USAGE, "AWS_PROFILE and AWS_DEFAULT_PROFILE differ; unset one");
    if (!s3_settings_offer(out, NAME_MAX, usual.len > 0 ? usual : older))
        return err_set(err, ERR_USAGE, "AWS_PROFILE or AWS_DEFAULT_PROFILE is too long");
    return 0;
}

/* A missing credentials file is no error by itself, unless botocore might find it by expanding its path. */
int s3_settings_init(struct s3_settings *s, char profile[NAME_MAX], struct err *err)
{
    const char *path = s->credentials.path;
    *s = (struct s3_settings){};
    if (choose_profile(profile, err))
        return ERR_USAGE;
    const bool is_named = profile[0] != '\0';
    s3_settings_offer(profile, NAME_MAX, slice_str("default"));
    find_file("AWS_CONFIG_FILE", "config", s->config.path);
    find_file("AWS_SHARED_CREDENTIALS_FILE", "credentials", s->credentials.path);
    if (s3_settings_load(&s->config, profile, true, err))
        return ERR_USAGE;
    if (s3_settings_load(&s->credentials, profile, false, &s->unread) &&
        (s->unread.errnum != ENOENT || path[0] == '~' || strchr(path, '$')))
        return err_copy(err, ERR_USAGE, &s->unread);
    if (!is_named || s3_profile_exists(&s->config.profile) ||
        s3_profile_exists(&s->credentials.profile))
        return 0;
    if (s->unread.code)
        return err_copy(err, ERR_USAGE, &s->unread);
    return err_set(err, ERR_USAGE,
                   "the profile [%s], which AWS_PROFILE or AWS_DEFAULT_PROFILE names, is in "
                   "neither the configuration file nor the credentials file",
                   profile);
}

void s3_settings_release(struct s3_settings *s)
{
    s3_secret_release(&s->config.text);
    s3_secret_release(&s->credentials.text);
}
