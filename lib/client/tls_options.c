/* The TLS options of the client programs; see tls_options.h. */
#include "lib/client/tls_options.h"

#include <string.h>

#include "lib/net/http/curl_setup.h"
#include "lib/net/url.h"

struct tls_files tls_options_files;

static const struct opt options[] = {TLS_OPTIONS};
enum { OPTIONS = sizeof(options) / sizeof(options[0]) };

static const char **path_of(size_t option)
{
    return options[option].value;
}

/* Fills in the options that were not given from their variables; an empty value means no file.
 * Returns the name of an option that names another file than its variable, or NULL. That is how
 * the command line is recognised, because a program may have applied the variables already. */
static const char *merge_variables(void)
{
    const struct opt_set set = {
        .env_prefix = "RAFTKV_", .options = options, .option_count = OPTIONS};
    const char *given[OPTIONS], *explicit = nullptr;
    bool seen[OPTIONS] = {false};
    for (size_t i = 0; i < OPTIONS; i++)
        given[i] = *path_of(i);
    opt_environment(&set, seen, nullptr); /* any text is a valid value */
    for (size_t i = 0; i < OPTIONS; i++) {
        if (!given[i])
            continue;
        if (!explicit && *given[i] && (!seen[i] || strcmp(given[i], *path_of(i)) != 0))
            explicit = options[i].name;
        *path_of(i) = *given[i] ? given[i] : nullptr;
    }
    return explicit;
}

bool tls_options_all_plain(const char *endpoints)
{
    for (const char *at = endpoints; at; at = strchr(at, ',')) {
        at += strspn(at, ", ");
        if (url_scheme_bytes(at) == 0 || url_is_tls(at))
            return false;
    }
    return true;
}

int tls_options_start(const char *endpoints, struct err *err)
{
    static struct tls *tls; /* lasts as long as the process */
    const struct tls_files *files = &tls_options_files;
    const char *explicit = merge_variables();
    if (explicit && tls_options_all_plain(endpoints))
        return err_set(err, ERR_USAGE,
                       "--%s has no effect, because all endpoints begin with " URL_PREFIX
                       "; use " URL_PREFIX_TLS,
                       explicit);
    if (!files->cert != !files->key)
        return err_set(err, ERR_USAGE, "--tls-cert and --tls-key must be given together");
    if (!files->ca && !files->cert)
        return 0;
    int code = tls_new(files, &tls, err);
    if (code != 0)
        return code;
    curl_setup_tls(tls);
    url_default_tls(true);
    return 0;
}

int tls_options_refuse(const char *because, struct err *err)
{
    const char *explicit = merge_variables();
    return explicit ? err_set(err, ERR_USAGE, "--%s has no effect, because %s", explicit, because)
                    : 0;
}
