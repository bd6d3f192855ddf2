/* The hosts of S3 and STS; see s3_address.h. tests/e2e/s3_settings.py compares them with botocore's. */
#include "lib/archive/bucket/s3_address.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/net/url.h"

/* AWS's separate clouds, by the beginning of their regions' names. The last one has all other regions. */
static const struct partition {
    char prefix[12];
    char domain[20];
    char dual_stack_domain[32]; /* of STS */
    bool s3_lacks_fips, s3_lacks_ipv6, sts_is_fips;
} partitions[] = {
    {"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn", .s3_lacks_fips = true},
    {"eusc-de-", "amazonaws.eu", .dual_stack_domain = "api.amazonwebservices.eu"},
    {"eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk", .s3_lacks_ipv6 = true},
    {"us-iso-", "c2s.ic.gov", .dual_stack_domain = "api.aws.ic.gov"},
    {"us-isob-", "sc2s.sgov.gov", .dual_stack_domain = "api.aws.scloud"},
    {"us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov", .s3_lacks_ipv6 = true},
    {"us-gov-", "amazonaws.com", "api.aws", .sts_is_fips = true},
    {"", "amazonaws.com", .dual_stack_domain = "api.aws"},
};

/* The regions for which the legacy mode of STS has one global host. */
static const char legacy_regions[] =
    " ap-northeast-1 ap-south-1 ap-southeast-1 ap-southeast-2 ca-central-1 eu-central-1 eu-north-1"
    " eu-west-1 eu-west-2 eu-west-3 sa-east-1 us-east-1 us-east-2 us-west-1 us-west-2 ";

/* The settings that have two values. */
enum option {
    FIPS,
    DUAL_STACK,
    S3_DUAL_STACK,
    ACCELERATE,
    IGNORE_URLS,
    GLOBAL_S3,
    GLOBAL_STS,
    OPTIONS
};

static const struct {
    /* The names of the setting, in the order of their priority. Each may be empty. */
    char variable[40], key[32], s3_key[32];
    bool is_mode; /* its values are legacy and regional, not true and false */
} options[OPTIONS] = {
    [FIPS] = {"AWS_USE_FIPS_ENDPOINT", .key = "use_fips_endpoint"},
    [DUAL_STACK] = {"AWS_USE_DUALSTACK_ENDPOINT", .key = "use_dualstack_endpoint"},
    [S3_DUAL_STACK] = {.s3_key = "use_dualstack_endpoint"},
    [ACCELERATE] = {.s3_key = "use_accelerate_endpoint"},
    [IGNORE_URLS] = {"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
                     .key = "ignore_configured_endpoint_urls"},
    [GLOBAL_S3] = {"AWS_S3_US_EAST_1_REGIONAL_ENDPOINT", "s3_us_east_1_regional_endpoint",
                   "us_east_1_regional_endpoint", true},
    [GLOBAL_STS] = {"AWS_STS_REGIONAL_ENDPOINTS", "sts_regional_endpoints", .is_mode = true},
};

/* What the settings say about one service. */
struct choice {
    bool has[OPTIONS];
    char url[S3_ENDPOINT_BYTES]; /* empty for Amazon's */
    const struct partition *partition;
};

static bool consists_of(const char *text, const char *characters)
{
    return text[strspn(text, characters)] == '\0';
}

static bool matches(const char *text, const char *pattern)
{
    return fnmatch(pattern, text, 0) == 0;
}

bool s3_address_region_is_valid(const char *region)
{
    return region[0] && consists_of(region, LETTERS_AND_DIGITS "-_");
}

/* ---- settings ---- */

/* Reads a setting that has two values, and refuses any other word. botocore takes such a word for
 * false, so that "yes" would silently choose the ordinary host. */
static int read_option(const struct s3_settings *s, enum option o, bool *out, struct err *err)
{
    const char *on = options[o].is_mode ? "legacy" : "true";
    const char *off = options[o].is_mode ? "regional" : "false";
    const char *const names[] = {options[o].variable, options[o].key, options[o].s3_key};
    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++) {
        char word[S3_WORD_BYTES] = "";
        if (names[i][0])
            S3_OFFER(word, i == 0 ? s3_settings_variable(names[i])
                                  : s3_settings_value(s, i == 1 ? "" : "s3", names[i]));
        *out = strcasecmp(word, on) == 0;
        if (*out || strcasecmp(word, off) == 0)
            break;
        if (word[0])
            return err_set(err, ERR_USAGE, "%s must be %s or %s", names[i], on, off);
    }
    return 0;
}

static int find_url(const struct s3_settings *s, const char *service, const char *own_variable,
                    char out[S3_ENDPOINT_BYTES], struct err *err)
{
    const struct s3_profile services = {.text = s->config.profile.text,
                                        .kind = "services",
                                        .name = s3_settings_value(s, "", "services")};
    const struct slice values[] = {
        s3_settings_variable(own_variable), s3_settings_variable("AWS_ENDPOINT_URL"),
        s3_profile_value(&services, service, "endpoint_url"),
        s3_settings_value(s, service, "endpoint_url"), s3_settings_value(s, "", "endpoint_url")};
    const bool needs_services = services.name.len > 0 && values[0].len + values[1].len == 0;
    if (needs_services && !s3_profile_exists(&services))
        return err_set(
            err, ERR_USAGE,
            "the configuration file lacks the section that the profile's \"services\" names");
    if (needs_services && s3_profile_check(&services, err))
        return err_prefix(err, "%s", s->config.path);
    for (size_t i = 0; i < sizeof(values) / sizeof(*values); i++)
        if (!s3_settings_offer(out, S3_ENDPOINT_BYTES, values[i]))
            return err_set(err, ERR_USAGE, "AWS_ENDPOINT_URL or endpoint_url is too long");
    const char *host = out + url_scheme_bytes(out);
    if (out[0] && (host == out || strcspn(host, ":/") == 0 ||
                   !consists_of(host, LETTERS_AND_DIGITS "-._:[]/")))
        return err_set(err, ERR_USAGE,
                       "AWS_ENDPOINT_URL or endpoint_url for %s must have the form "
                       "http[s]://HOST[:PORT][/PATH], without a user or a query",
                       service);
    return 0;
}

/* Returns whether the user has replaced botocore's own tables of hosts. */
static bool has_own_tables(const struct s3_settings *s)
{
    char path[PATH_MAX];
    return s3_settings_variable("AWS_DATA_PATH").len > 0 ||
           s3_settings_value(s, "", "data_path").len > 0 ||
           s3_settings_find_default("models/endpoints.json", path) ||
           s3_settings_find_default("models/partitions.json", path);
}

static int choose(const struct s3_settings *s, const char *region, const char *service,
                  const char *own_variable, struct choice *out, struct err *err)
{
    *out = (struct choice){.partition = partitions};
    while (!slice_has_prefix(slice_str(region), slice_str(out->partition->prefix)))
        out->partition++;
    for (unsigned o = 0; o < OPTIONS; o++)
        if (read_option(s, (enum option)o, &out->has[o], err))
            return ERR_USAGE;
    if (!out->has[IGNORE_URLS] && find_url(s, service, own_variable, out->url, err))
        return ERR_USAGE;
    if (!out->url[0] && has_own_tables(s))
        return err_set(err, ERR_USAGE,
                       "the tables of hosts in AWS_DATA_PATH, data_path or ~/.aws/models are not "
                       "supported; set %s",
                       own_variable);
    return 0;
}

static int find_region(struct s3_config *c, const struct s3_settings *s, struct err *err)
{
    if (!S3_OFFER(c->region, s3_settings_variable("AWS_REGION")) ||
        !S3_OFFER(c->region, s3_settings_variable("AWS_DEFAULT_REGION")) ||
        !S3_OFFER(c->region, s3_settings_value(s, "", "region")) ||
        !S3_OFFER(c->region, slice_str("us-east-1")) || !s3_address_region_is_valid(c->region) ||
        matches(c->region, "aws*-global"))
        return err_set(err, ERR_USAGE, "AWS_REGION or region must be a name such as eu-west-1");
    if (strstr(c->region, "fips-") || strstr(c->region, "-fips"))
        return err_set(
            err, ERR_USAGE,
            "AWS_REGION or region must not contain \"fips\"; set AWS_USE_FIPS_ENDPOINT=true");
    return 0;
}

/* ---- S3 ---- */

/* Returns whether a bucket's name can be part of a host name. With TLS it may have no dot, because
 * no certificate covers such a name. */
static bool fits_into_host(const char *bucket, bool is_tls)
{
    return consists_of(bucket, "abcdefghijklmnopqrstuvwxyz0123456789-.") &&
           !matches(bucket, "*[-.]") && !matches(bucket, "*.[-.]*") && !strstr(bucket, "-.") &&
           !(is_tls && strchr(bucket, '.'));
}

static bool is_ip_address(const char *host)
{
    return host[0] == '[' || strspn(host, "0123456789.") == strcspn(host, ":/");
}

static int use_amazon(const struct s3_config *c, struct choice *h, struct err *err)
{
    const char *stack = h->has[DUAL_STACK] || h->has[S3_DUAL_STACK] ? ".dualstack" : "";
    const char *domain = h->partition->domain;
    if (matches(c->bucket, "*--x-s3") || matches(c->bucket, "*--xa-s3") ||
        matches(c->bucket, "*--op-s3"))
        return err_set(err, ERR_USAGE, "directory buckets and those on Outposts are not supported");
    if (h->has[FIPS] && h->partition->s3_lacks_fips)
        return err_set(err, ERR_USAGE, "S3 has no host for FIPS in %s", c->region);
    if (stack[0] && h->partition->s3_lacks_ipv6)
        return err_set(err, ERR_USAGE, "S3 has no dual-stack host in %s", c->region);
    if (h->has[ACCELERATE])
        snprintf(h->url, sizeof(h->url), URL_PREFIX_TLS "s3-accelerate%s.%s", stack, domain);
    else if (h->has[GLOBAL_S3] && !h->has[FIPS] && !stack[0] && strcmp(c->region, "us-east-1") == 0)
        snprintf(h->url, sizeof(h->url), URL_PREFIX_TLS "s3.%s", domain);
    else
        snprintf(h->url, sizeof(h->url), URL_PREFIX_TLS "s3%s%s.%s.%s", h->has[FIPS] ? "-fips" : "",
                 stack, c->region, domain);
    return 0;
}

/* The bucket goes into the host name for AWS, which prefers that, and into the path for other
 * services, which often have no such host names. */
int s3_address_of_bucket(struct s3_config *c, const struct s3_settings *s, struct err *err)
{
    char style[S3_WORD_BYTES] = "";
    struct choice h;
    if (find_region(c, s, err) || choose(s, c->region, "s3", "AWS_ENDPOINT_URL_S3", &h, err))
        return ERR_USAGE;
    S3_OFFER(style, s3_settings_value(s, "s3", "addressing_style"));
    const bool is_path = strcmp(style, "path") == 0, is_virtual = strcmp(style, "virtual") == 0;
    if (style[0] && !is_path && !is_virtual && strcmp(style, "auto") != 0)
        return err_set(err, ERR_USAGE, "addressing_style must be auto, path or virtual");
    if (h.has[ACCELERATE] &&
        (h.url[0] || h.has[FIPS] || h.partition->prefix[0] || !fits_into_host(c->bucket, true)))
        return err_set(
            err, ERR_USAGE,
            "use_accelerate_endpoint cannot be combined with an endpoint URL, FIPS, a "
            "region of a separate cloud, or a bucket whose name is no part of a host name");
    const bool prefers_host = !h.url[0] || matches(h.url, "*://s3-accelerate.*amazonaws.com*");
    if (!h.url[0] && use_amazon(c, &h, err))
        return ERR_USAGE;
    const size_t scheme_len = url_scheme_bytes(h.url);
    char *host = h.url + scheme_len;
    for (size_t len = strlen(host); host[len - 1] == '/'; len--)
        host[len - 1] = '\0';
    const bool in_host = (h.has[ACCELERATE] || is_virtual || (prefers_host && !is_path)) &&
                         !is_ip_address(host) && fits_into_host(c->bucket, url_is_tls(h.url));
    snprintf(c->url, sizeof(c->url), "%.*s%s%c%s", (int)scheme_len, h.url,
             in_host ? c->bucket : host, in_host ? '.' : '/', in_host ? host : c->bucket);
    return 0;
}

/* ---- STS ---- */

int s3_address_of_sts(struct s3_config *c, const struct s3_settings *s, struct err *err)
{
    char *url = c->source.sts_url, word[S3_WORD_BYTES + 2];
    struct choice h;
    if (choose(s, c->region, "sts", "AWS_ENDPOINT_URL_STS", &h, err))
        return ERR_USAGE;
    const bool has_suffix = h.has[FIPS] && (h.has[DUAL_STACK] || !h.partition->sts_is_fips);
    snprintf(word, sizeof(word), " %s ", c->region);
    if (h.url[0])
        snprintf(url, S3_ENDPOINT_BYTES, "%s", h.url);
    else if (h.has[GLOBAL_STS] && !h.has[FIPS] && !h.has[DUAL_STACK] &&
             strstr(legacy_regions, word))
        snprintf(url, S3_ENDPOINT_BYTES, URL_PREFIX_TLS "sts.%s", h.partition->domain);
    else
        snprintf(url, S3_ENDPOINT_BYTES, URL_PREFIX_TLS "sts%s.%s.%s", has_suffix ? "-fips" : "",
                 c->region,
                 h.has[DUAL_STACK] ? h.partition->dual_stack_domain : h.partition->domain);
    return 0;
}
