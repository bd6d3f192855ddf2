/* Decides whether the subject of a certificate identifies a member; see tls.h. */
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/limits.h"
#include "lib/net/tls/tls_internal.h"

struct attribute {
    int nid; /* NID_undef if the item is invalid */
    struct slice value;
};

/* Parses the first item of a list such as "CN=a,CN=b". After the last, `*list` becomes NULL. */
static struct attribute next_attribute(const char **list)
{
    static const struct {
        const char *prefix;
        int nid;
    } types[] = {
        {"CN=", NID_commonName},
        {"OU=", NID_organizationalUnitName},
        {"O=", NID_organizationName},
    };
    const char *item = *list;
    size_t len = strcspn(item, ",");
    *list = item[len] ? item + len + 1 : nullptr;
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        size_t skip = strlen(types[i].prefix);
        if (len > skip && strncmp(item, types[i].prefix, skip) == 0)
            return (struct attribute){types[i].nid, slice_of(item + skip, len - skip)};
    }
    return (struct attribute){.nid = NID_undef};
}

/* "CN=a,O=b" is refused, because it looks like one subject but would admit all of O=b. */
int tls_subject_check_list(const char *list, struct err *err)
{
    for (int former = NID_undef; list;) {
        const char *item = list;
        int nid = next_attribute(&list).nid;
        if (nid == NID_undef) {
            return err_set(err, ERR_USAGE,
                           "--tls-member-subjects: '%.*s' must be CN=, OU= or O= and a value",
                           (int)strcspn(item, ","), item);
        }
        if (former != NID_undef && nid != former) {
            return err_set(err, ERR_USAGE,
                           "--tls-member-subjects: each item alone identifies a member, so all "
                           "must name the same attribute, as in CN=n1,CN=n2");
        }
        former = nid;
    }
    return 0;
}

/* Returns whether the certificate's subject has the attribute. A subject with several common names
 * has none, as for a user. */
static bool has_attribute(const X509 *certificate, struct attribute wanted)
{
    const X509_NAME *subject = X509_get_subject_name(certificate);
    bool found = false;
    int count = 0;
    for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, wanted.nid, at)) >= 0; count++) {
        unsigned char *text = nullptr;
        int len =
            ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
        found |= len > 0 && slice_compare(slice_of(text, (size_t)len), wanted.value) == 0;
        OPENSSL_free(text);
    }
    ERR_clear_error();
    return found && (count == 1 || wanted.nid != NID_commonName);
}

static bool matches(const X509 *certificate, const char *list)
{
    while (list)
        if (has_attribute(certificate, next_attribute(&list)))
            return true;
    return false;
}

const char *tls_member_subjects(const struct tls *t)
{
    return t->member_subjects ? t->member_subjects : "OU=" TLS_MEMBER_UNIT;
}

bool tls_subject_accepted(const struct tls *t, const X509 *certificate)
{
    return matches(certificate, tls_member_subjects(t));
}

bool tls_subject_allowed(const struct tls *t, X509 *certificate)
{
    const char *list = t->rules.allowed_names ? t->rules.allowed_names : t->rules.allowed_hosts;
    char host[LIMIT_URL_BYTES + 1];
    bool found = !list;
    for (size_t len; !found && *list; list += len + (list[len] == ',')) {
        len = strcspn(list, ",");
        snprintf(host, sizeof(host), "%.*s", (int)len, list);
        found = t->rules.allowed_names
                    ? has_attribute(certificate,
                                    (struct attribute){NID_commonName, slice_of(list, len)})
                    : tls_etcd_has_host(certificate, host);
    }
    return found;
}
