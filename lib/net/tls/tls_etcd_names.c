/*
 * Alternative names and the constraints on them, as etcd judges them; see tls_etcd.c.
 *
 * NAME_CONSTRAINTS_check differs in most details: it ignores malformed constraints, compares mailboxes without
 * unquoting them, takes a URI's user for a part of its host, and also constrains the subject.
 */
#include "lib/net/tls/tls_etcd_names.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/buf.h"

enum { COMPARISONS_MAX = 250000 }; /* for one authority, as in Go */

bool tls_etcd_knows_name(const GENERAL_NAME *name)
{
    return name->type == GEN_DNS || name->type == GEN_IPADD || name->type == GEN_EMAIL ||
           name->type == GEN_URI;
}

/* ---- syntax ---- */

/* Returns the bytes of a name, which must be of a known kind. OpenSSL adds a zero byte after
 * them. */
static struct slice text_of(const GENERAL_NAME *name)
{
    const ASN1_STRING *text = GENERAL_NAME_get0_value(name, nullptr);
    return slice_of(ASN1_STRING_get0_data(text), (size_t)ASN1_STRING_length(text));
}

static struct slice after(struct slice text, size_t skipped)
{
    return slice_of(text.data + skipped, text.len - skipped);
}

static bool has_only(struct slice text, uint8_t low, uint8_t high)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < low || text.data[i] > high)
            return false;
    return true;
}

static bool has_empty_label(struct slice text)
{
    return text.len > 0 && (text.data[0] == '.' || text.data[text.len - 1] == '.' ||
                            memmem(text.data, text.len, "..", 2));
}

static bool is_domain(struct slice text)
{
    return has_only(text, '!', '~') && !has_empty_label(text);
}

static bool is_address(struct slice text)
{
    char copy[INET6_ADDRSTRLEN];
    struct in6_addr address;
    return (size_t)snprintf(copy, sizeof(copy), "%.*s", (int)text.len, (const char *)text.data) <
               sizeof(copy) &&
           (inet_pton(AF_INET, copy, &address) == 1 || inet_pton(AF_INET6, copy, &address) == 1);
}

struct mailbox {
    struct slice user; /* without quotes, but with the backslashes that escape */
    struct slice domain;
};

/* Parses a mailbox as in RFC 2821 §4.1.2, except that a backslash also escapes outside quotes. */
static bool parse_mailbox(struct slice text, struct mailbox *out)
{
    const bool quoted = text.len > 0 && text.data[0] == '"';
    uint8_t last = '.';
    size_t at = quoted;
    for (; at < text.len && text.data[at] != (quoted ? '"' : '@'); at++) {
        const bool escaped = text.data[at] == '\\';
        at += escaped;
        const uint8_t c = text.data[at];
        if (quoted ? strchr(escaped ? "\r\n" : "\r\n\t", c) != nullptr
                   : (c == '.' && last == '.') ||
                         (!escaped && (!isgraph(c) || strchr("\"(),:;<>[]", c))))
            return false;
        last = c;
    }
    if (at + quoted >= text.len || text.data[at + quoted] != '@' || (!quoted && last == '.'))
        return false;
    *out =
        (struct mailbox){slice_of(text.data + quoted, at - quoted), after(text, at + quoted + 1)};
    return is_domain(out->domain);
}

/* Returns the host with its port, which is empty if there is none (RFC 3986 §3.2). */
static struct slice authority_of(struct slice uri)
{
    const char *at = (const char *)uri.data;
    at += strcspn(at, ":/?#");
    at += *at == ':';
    if (strncmp(at, "//", 2) != 0)
        return slice_str("");
    const char *user = memrchr(at + 2, '@', strcspn(at + 2, "/?#")),
               *host = user ? user + 1 : at + 2;
    return slice_of(host, strcspn(host, "/?#"));
}

static bool parses_name(int type, struct slice text)
{
    if (type == GEN_IPADD)
        return text.len == sizeof(struct in_addr) || text.len == sizeof(struct in6_addr);
    return type == GEN_URI ? has_only(text, ' ', '~') && is_domain(authority_of(text))
                           : has_only(text, 0, INT8_MAX);
}

bool tls_etcd_parses_names(const GENERAL_NAMES *names)
{
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (tls_etcd_knows_name(name) && !parses_name(name->type, text_of(name)))
            return false;
    }
    return true;
}

static bool is_mask(struct slice mask)
{
    for (size_t i = 0; i < mask.len; i++) {
        const unsigned zeros = UINT8_MAX - mask.data[i];
        if (zeros != 0)
            return (zeros & (zeros + 1)) == 0 && has_only(after(mask, i + 1), 0, 0);
    }
    return true;
}

static bool names_mailbox(int type, struct slice base)
{
    return type == GEN_EMAIL && memchr(base.data, '@', base.len);
}

static bool parses_base(int type, struct slice base)
{
    if (type == GEN_IPADD)
        return (base.len == 2 * sizeof(struct in_addr) ||
                base.len == 2 * sizeof(struct in6_addr)) &&
               is_mask(after(base, base.len / 2));
    if (names_mailbox(type, base))
        return has_only(base, 0, INT8_MAX) && parse_mailbox(base, &(struct mailbox){});
    return is_domain(after(base, base.data[0] == '.')) && !(type == GEN_URI && is_address(base));
}

static bool parses_subtrees(const STACK_OF(GENERAL_SUBTREE) * subtrees)
{
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); i++) {
        const GENERAL_NAME *base = sk_GENERAL_SUBTREE_value(subtrees, i)->base;
        if (tls_etcd_knows_name(base) && !parses_base(base->type, text_of(base)))
            return false;
    }
    return true;
}

bool tls_etcd_parses_constraints(const NAME_CONSTRAINTS *c)
{
    return (sk_GENERAL_SUBTREE_num(c->permittedSubtrees) > 0 ||
            sk_GENERAL_SUBTREE_num(c->excludedSubtrees) > 0) &&
           parses_subtrees(c->permittedSubtrees) && parses_subtrees(c->excludedSubtrees);
}

/* ---- comparisons ---- */

static bool same_domain(struct slice a, struct slice b)
{
    return a.len == b.len && strncasecmp((const char *)a.data, (const char *)b.data, a.len) == 0;
}

/* Returns whether `domain` lies within `base`. A base includes its subdomains, and with a leading
 * dot it has only those. */
static bool in_domain(struct slice domain, struct slice base)
{
    const bool only_below = base.data[0] == '.';
    base = after(base, only_below);
    if (domain.len <= base.len)
        return !only_below && same_domain(domain, base);
    const size_t extra = domain.len - base.len;
    return base.len == 0 ||
           (domain.data[extra - 1] == '.' && same_domain(after(domain, extra), base));
}

static bool same_user(struct slice a, struct slice b)
{
    for (; a.len > 0 && b.len > 0; a = after(a, 1), b = after(b, 1)) {
        a = after(a, a.data[0] == '\\');
        b = after(b, b.data[0] == '\\');
        if (a.data[0] != b.data[0])
            return false;
    }
    return a.len == b.len;
}

static bool in_network(struct slice address, struct slice base)
{
    bool inside = base.len == 2 * address.len;
    for (size_t i = 0; inside && i < address.len; i++)
        inside = ((address.data[i] ^ base.data[i]) & base.data[address.len + i]) == 0;
    return inside;
}

/* A name, reduced to the parts that are compared. Only a mailbox has a user, and `domain` may be an IP address. */
struct reduced {
    int type;
    struct mailbox parts;
    bool fails_all; /* it is a URI without a domain, which satisfies no constraint on URIs */
};

static bool reduce(const GENERAL_NAME *name, struct reduced *out)
{
    const struct slice text = text_of(name);
    *out = (struct reduced){.type = name->type, .parts.domain = text};
    if (name->type == GEN_EMAIL)
        return parse_mailbox(text, &out->parts);
    if (name->type != GEN_URI)
        return name->type == GEN_IPADD || is_domain(text);
    const char *host = (const char *)authority_of(text).data;
    const struct slice domain = out->parts.domain = slice_of(host, strcspn(host, ":/?#"));
    out->fails_all = domain.len == 0 || strcspn(host, "[%") < domain.len || !is_domain(domain) ||
                     is_address(domain);
    return true;
}

static bool matches(const struct reduced *name, struct slice base)
{
    struct mailbox only;
    if (names_mailbox(name->type, base))
        return parse_mailbox(base, &only) && same_user(name->parts.user, only.user) &&
               same_domain(name->parts.domain, only.domain);
    return (name->type == GEN_IPADD ? in_network : in_domain)(name->parts.domain, base);
}

enum place { UNCONSTRAINED, OUTSIDE, INSIDE };

/* Returns whether the name is inside a subtree of its type, outside all of them, or unconstrained.
 * Go ignores the minimum and the maximum of a subtree. */
static enum place place_in(const STACK_OF(GENERAL_SUBTREE) * subtrees, const struct reduced *name,
                           int *comparisons)
{
    enum place place = UNCONSTRAINED;
    for (int i = 0; place != INSIDE && i < sk_GENERAL_SUBTREE_num(subtrees); i++, ++*comparisons) {
        const GENERAL_NAME *base = sk_GENERAL_SUBTREE_value(subtrees, i)->base;
        if (base->type == name->type)
            place = matches(name, text_of(base)) ? INSIDE : OUTSIDE;
    }
    return place;
}

static int judge_name(const GENERAL_NAME *given, const NAME_CONSTRAINTS *c, int *comparisons)
{
    struct reduced name;
    if (!tls_etcd_knows_name(given))
        return X509_V_OK;
    if (!reduce(given, &name))
        return X509_V_ERR_UNSUPPORTED_NAME_SYNTAX;
    const enum place excluded = place_in(c->excludedSubtrees, &name, comparisons),
                     permitted = place_in(c->permittedSubtrees, &name, comparisons);
    if (name.fails_all && (excluded != UNCONSTRAINED || permitted != UNCONSTRAINED))
        return X509_V_ERR_UNSUPPORTED_NAME_SYNTAX;
    if (*comparisons > COMPARISONS_MAX)
        return X509_V_ERR_UNSUPPORTED_CONSTRAINT_SYNTAX;
    return excluded == INSIDE     ? X509_V_ERR_EXCLUDED_VIOLATION
           : permitted == OUTSIDE ? X509_V_ERR_PERMITTED_VIOLATION
                                  : X509_V_OK;
}

/* Returns the decoded extension, or NULL. Sets `*result` if the extension exists and cannot be
 * decoded. */
static void *decode(const X509 *c, int nid, int *result)
{
    int critical;
    void *value = X509_get_ext_d2i(c, nid, &critical, nullptr);
    if (!value && critical != -1)
        *result = X509_V_ERR_INVALID_EXTENSION;
    return value;
}

int tls_etcd_judge_constraints(const STACK_OF(X509) * path, int at)
{
    int result = X509_V_OK, comparisons = 0;
    NAME_CONSTRAINTS *c = decode(sk_X509_value(path, at), NID_name_constraints, &result);
    for (int below = 0; c && result == X509_V_OK && below < at; below++) {
        GENERAL_NAMES *names = decode(sk_X509_value(path, below), NID_subject_alt_name, &result);
        for (int i = 0; result == X509_V_OK && i < sk_GENERAL_NAME_num(names); i++)
            result = judge_name(sk_GENERAL_NAME_value(names, i), c, &comparisons);
        GENERAL_NAMES_free(names);
    }
    NAME_CONSTRAINTS_free(c);
    return result;
}
