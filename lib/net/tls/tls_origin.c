/*
 * Decides whether a certificate may be used from an address, as etcd does; see tls_peer_locate.
 *
 * The answers come from names.h, so a match lasts until the resolver gives a definite other answer, and also holds for a
 * renewed certificate. A refusal rests only on lookups that end after the connection has arrived, because the name of a
 * new pod often appears after its first connection. They all run at once, so one that hangs delays no match.
 */
#include <arpa/inet.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <resolv.h>
#include <string.h>
#include <strings.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/net/names.h"
#include "lib/net/tls/tls_internal.h"

struct tls_origin {
    char **hosts; /* the certificate's host names */
    size_t host_count;
    char address[INET6_ADDRSTRLEN];
    enum resolver_question forward; /* asks for a name's addresses of that family */
    atomic_bool matched;
    struct names_watcher watcher;
    uint64_t since; /* names_version when the wait began */
    int ended_fd;   /* an eventfd while the resolver is awaited, and otherwise -1 */
};

/* ---- names ---- */

static bool is_ipv4(const uint8_t address[16])
{
    static const uint8_t mapped[12] = {[10] = 0xff, 0xff};
    return memcmp(address, mapped, sizeof(mapped)) == 0;
}

static struct slice bytes_of(const uint8_t address[16])
{
    return is_ipv4(address) ? slice_of(address + 12, 4) : slice_of(address, 16);
}

static void copy_hosts(struct tls_origin *o, X509 *certificate)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr);
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        int type;
        const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
        const size_t len = type == GEN_DNS ? (size_t)ASN1_STRING_length(value) : 0;
        if (len == 0 || len >= NS_MAXDNAME || memchr(ASN1_STRING_get0_data(value), '\0', len))
            continue;
        o->hosts = mem_realloc(o->hosts, (o->host_count + 1) * sizeof(o->hosts[0]));
        o->hosts[o->host_count++] = memcpy(mem_zalloc(len + 1), ASN1_STRING_get0_data(value), len);
    }
    GENERAL_NAMES_free(names);
}

/* Returns whether the pattern matches the name `item`. As in etcd, a wildcard stands for any number
 * of labels here. */
static bool covers(const char *pattern, struct slice item)
{
    const bool wildcard = strncmp(pattern, "*.", 2) == 0;
    const size_t len = strlen(pattern + wildcard);
    return (wildcard ? item.len > len : item.len == len) &&
           strncasecmp((const char *)item.data + item.len - len, pattern + wildcard, len) == 0;
}

static bool item_matches(const struct tls_origin *o, struct name asked, struct slice item)
{
    if (asked.question == o->forward)
        return covers(o->address, item);
    for (size_t i = 0; i < o->host_count; i++)
        if (covers(o->hosts[i], item))
            return true;
    return false;
}

/* ---- the verdict ---- */

/* Sets o->matched if this answer shows a match, and returns whether there is an answer. If `pending` is given, it also asks
 * for a fresh one, and sets *pending while that is awaited. */
static bool consult(struct tls_origin *o, struct name name, bool *pending)
{
    if (o->matched)
        return false;
    const struct names_answer answer = names_get(name);
    const bool exists = answer.items && !answer.withdrawn;
    for (const char *rest = answer.items; exists && *rest && !o->matched;)
        o->matched = item_matches(o, name, resolver_next_item(&rest));
    mem_free(answer.items);
    if (o->matched)
        names_rely_on(name);
    else if (pending && answer.version <= o->since)
        *pending |= names_look_up(name, 0);
    return exists;
}

/* Consults the addresses of the certificate's hosts, and the names of the peer's address. PTR
 * records count only if the system's resolver has a name for the address, because it may be set up
 * without DNS. */
static void consult_all(struct tls_origin *o, bool *pending)
{
    for (size_t i = 0; i < o->host_count; i++)
        if (o->hosts[i][0] != '*')
            consult(o, (struct name){o->forward, o->hosts[i]}, pending);
    if (consult(o, (struct name){RESOLVER_NAMES, o->address}, pending))
        consult(o, (struct name){RESOLVER_POINTERS, o->address}, pending);
}

static bool names_changed(void *origin)
{
    struct tls_origin *o = origin;
    bool pending = false;
    consult_all(o, &pending);
    if (pending && !o->matched)
        return true;
    ASSERT(eventfd_write(o->ended_fd, 1) == 0);
    close(o->ended_fd);
    o->ended_fd = -1;
    return false;
}

struct tls_origin *tls_origin_new(X509 *certificate, const uint8_t address[16], int *ended_fd)
{
    struct tls_origin *o = mem_zalloc(sizeof(*o));
    copy_hosts(o, certificate);
    inet_ntop(is_ipv4(address) ? AF_INET : AF_INET6, bytes_of(address).data, o->address,
              sizeof(o->address));
    o->forward = is_ipv4(address) ? RESOLVER_IPV4 : RESOLVER_IPV6;
    o->watcher = (struct names_watcher){.changed = names_changed, .argument = o};
    o->since = names_version();
    consult_all(o, nullptr);
    o->ended_fd = o->matched ? -1 : eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    *ended_fd = o->ended_fd < 0 ? -1 : fcntl(o->ended_fd, F_DUPFD_CLOEXEC, 0);
    if (*ended_fd >= 0)
        names_watch(&o->watcher);
    return o;
}

bool tls_origin_matched(const struct tls_origin *o)
{
    return o && o->matched;
}

void tls_origin_free(struct tls_origin *o)
{
    if (!o)
        return;
    names_unwatch(&o->watcher);
    if (o->ended_fd >= 0)
        close(o->ended_fd);
    for (size_t i = 0; i < o->host_count; i++)
        mem_free(o->hosts[i]);
    mem_free(o->hosts);
    mem_free(o);
}

enum tls_place tls_origin_place(X509 *certificate, const uint8_t address[16])
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr);
    const struct slice bytes = bytes_of(address);
    bool has_host = false, has_address = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        has_host |= sk_GENERAL_NAME_value(names, i)->type == GEN_DNS;
        has_address |= sk_GENERAL_NAME_value(names, i)->type == GEN_IPADD;
    }
    GENERAL_NAMES_free(names);
    bool listed = X509_check_ip(certificate, bytes.data, bytes.len, 0) == 1;
    ERR_clear_error();
    if (listed || (!has_host && !has_address))
        return TLS_PLACE_ALLOWED;
    bool over_ip = memcmp(address, &in6addr_any, 16) != 0;
    return has_host && over_ip ? TLS_PLACE_BY_NAME : TLS_PLACE_REFUSED;
}
