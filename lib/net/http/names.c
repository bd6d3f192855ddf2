#include "lib/net/http/names.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>

#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/url.h"

enum {
    NAMES_MAX = 64,         /* beyond this, the least recently used name is evicted */
    AGAIN_US = 500000,      /* the shortest interval between two lookups of one name */
    ADDRESSES_BYTES = 1024, /* the addresses of one name, as text */
};

/* Shared by the loop and the lookup's thread. Whichever finishes with it last frees it. */
struct look_up {
    pthread_mutex_t mutex;
    struct loop_wake *wake; /* NULL: the loop no longer waits for the result */
    bool ended;
    char host[LIMIT_URL_BYTES + 1], port[8];
    char line[LIMIT_URL_BYTES + 8 + ADDRESSES_BYTES]; /* the result; "": no address was found */
};

struct name {
    struct names *owner;
    struct look_up *look_up;
    uint64_t looked_up_us, asked_us, version;
    char host[LIMIT_URL_BYTES + 1], port[8];
    char *line;
};

struct names {
    struct loop *loop;
    struct loop_wake *wake;
    void (*ended)(void *);
    void *argument;
    uint64_t version;
    unsigned count;
    struct name *names[NAMES_MAX];
};

/* ---- faults ---- */

static struct {
    pthread_mutex_t mutex;
    pthread_cond_t speaks;
    bool enabled; /* set before any lookup thread exists */
    bool silent;
} faults = {.mutex = PTHREAD_MUTEX_INITIALIZER, .speaks = PTHREAD_COND_INITIALIZER};

void names_faults_enable(void)
{
    faults.enabled = true;
}

void names_silence(bool silent)
{
    pthread_mutex_lock(&faults.mutex);
    faults.silent = silent;
    pthread_mutex_unlock(&faults.mutex);
    pthread_cond_broadcast(&faults.speaks);
}

static void await_resolver(void)
{
    pthread_mutex_lock(&faults.mutex);
    while (faults.silent)
        pthread_cond_wait(&faults.speaks, &faults.mutex);
    pthread_mutex_unlock(&faults.mutex);
}

/* ---- the thread ---- */

static void look_up_free(struct look_up *l)
{
    pthread_mutex_destroy(&l->mutex);
    mem_free(l);
}

static void write_line(struct look_up *l, const struct addrinfo *found)
{
    size_t len = (size_t)snprintf(l->line, sizeof(l->line), "%s:%s:", l->host, l->port);
    bool any = false;
    for (const struct addrinfo *a = found; a; a = a->ai_next) {
        char text[INET6_ADDRSTRLEN];
        bool six = a->ai_family == AF_INET6;
        const void *address = six ? (const void *)&((struct sockaddr_in6 *)a->ai_addr)->sin6_addr
                                  : (const void *)&((struct sockaddr_in *)a->ai_addr)->sin_addr;
        if ((!six && a->ai_family != AF_INET) ||
            !inet_ntop(a->ai_family, address, text, sizeof(text)) ||
            len + sizeof(text) + 4 > sizeof(l->line))
            continue;
        len += (size_t)snprintf(l->line + len, sizeof(l->line) - len, six ? "%s[%s]" : "%s%s",
                                any ? "," : "", text);
        any = true;
    }
    if (!any)
        l->line[0] = '\0';
}

static void *look_up_main(void *argument)
{
    struct look_up *l = argument;
    struct addrinfo *found = nullptr, hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    await_resolver();
    if (getaddrinfo(l->host, l->port, &hints, &found) == 0) {
        write_line(l, found);
        freeaddrinfo(found);
    }
    pthread_mutex_lock(&l->mutex);
    l->ended = true;
    bool left = l->wake == nullptr;
    if (!left)
        loop_wake_send(l->wake);
    pthread_mutex_unlock(&l->mutex);
    if (left)
        look_up_free(l);
    return nullptr;
}

static bool run(struct look_up *l)
{
    pthread_t thread;
    pthread_attr_t detached;
    sigset_t all, before;
    pthread_attr_init(&detached);
    pthread_attr_setdetachstate(&detached, PTHREAD_CREATE_DETACHED);
    sigfillset(&all); /* only the loop's thread handles signals */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int failed = pthread_create(&thread, &detached, look_up_main, l);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    pthread_attr_destroy(&detached);
    return failed == 0;
}

/* ---- on the loop ---- */

void name_look_up(struct name *name)
{
    struct names *n = name->owner;
    uint64_t now_us = loop_now_us(n->loop);
    if (name->look_up || (name->looked_up_us > 0 && now_us - name->looked_up_us < AGAIN_US))
        return;
    name->looked_up_us = now_us;
    struct look_up *l = mem_zalloc(sizeof(*l));
    pthread_mutex_init(&l->mutex, nullptr);
    l->wake = n->wake;
    memcpy(l->host, name->host, sizeof(l->host));
    memcpy(l->port, name->port, sizeof(l->port));
    name->look_up = l;
    if (!run(l)) {
        l->ended = true;
        loop_wake_send(n->wake);
    }
}

/* Abandons a lookup. Returns true if it has finished; otherwise its thread will free it. */
static bool leave(struct look_up *l)
{
    pthread_mutex_lock(&l->mutex);
    bool ended = l->ended;
    l->wake = nullptr;
    pthread_mutex_unlock(&l->mutex);
    return ended;
}

static bool has_ended(struct look_up *l)
{
    pthread_mutex_lock(&l->mutex);
    bool ended = l->ended;
    pthread_mutex_unlock(&l->mutex);
    return ended;
}

/* Collects finished lookups. Even an unchanged result gets a new version: the lookup was caused
 * by a failed call, so libcurl should be given the addresses again. */
static void take_ended(void *names)
{
    struct names *n = names;
    for (unsigned i = 0; i < n->count; i++) {
        struct name *name = n->names[i];
        struct look_up *l = name->look_up;
        if (!l || !has_ended(l))
            continue;
        name->look_up = nullptr;
        if (l->line[0]) {
            mem_free(name->line);
            name->line = mem_strdup(l->line);
            name->version = ++n->version;
        }
        look_up_free(l);
    }
    n->ended(n->argument);
}

bool name_looked_up(const struct name *name)
{
    return name->look_up != nullptr;
}

const char *name_addresses(const struct name *name)
{
    return name->line;
}

uint64_t name_version(const struct name *name)
{
    return name->version;
}

/* ---- finding ---- */

static bool is_local(const char *host)
{
    static const char local[] = ".localhost";
    size_t len = strlen(host);
    return strcasecmp(host, local + 1) == 0 ||
           (len >= sizeof(local) && strcasecmp(host + len - (sizeof(local) - 1), local) == 0);
}

/* Extracts the host name and port. Returns false if the host needs no lookup, for example
 * because it is an IP address, or if the URL has an unsupported form. */
static bool split(const char *url, char host[LIMIT_URL_BYTES + 1], char port[8])
{
    size_t scheme_bytes = url_scheme_bytes(url);
    struct in_addr address;
    if (scheme_bytes == 0)
        return false;
    url += scheme_bytes;
    size_t len = strcspn(url, ":/?#@[");
    const char *behind = url + len;
    if (len == 0 || len > LIMIT_URL_BYTES || *behind == '@' || *behind == '[')
        return false;
    memcpy(host, url, len);
    host[len] = '\0';
    size_t digits = *behind == ':' ? strspn(behind + 1, "0123456789") : 0;
    if (digits > 5)
        return false;
    if (digits > 0)
        snprintf(port, 8, "%.*s", (int)digits, behind + 1);
    else
        snprintf(port, 8, "%u", url_scheme_port(url - scheme_bytes));
    /* libcurl resolves localhost by itself. */
    return inet_pton(AF_INET, host, &address) != 1 && (faults.enabled || !is_local(host));
}

static void name_free(struct name *name)
{
    if (name->look_up && leave(name->look_up))
        look_up_free(name->look_up);
    mem_free(name->line);
    mem_free(name);
}

static struct name **new_place(struct names *n)
{
    if (n->count < NAMES_MAX)
        return &n->names[n->count++];
    struct name **oldest = &n->names[0];
    for (unsigned i = 1; i < n->count; i++)
        if (n->names[i]->asked_us < (*oldest)->asked_us)
            oldest = &n->names[i];
    name_free(*oldest);
    return oldest;
}

struct name *names_find(struct names *n, const char *url)
{
    char host[LIMIT_URL_BYTES + 1], port[8];
    struct name *name = nullptr;
    if (!split(url, host, port))
        return nullptr;
    for (unsigned i = 0; i < n->count && !name; i++)
        if (strcmp(n->names[i]->port, port) == 0 && strcasecmp(n->names[i]->host, host) == 0)
            name = n->names[i];
    if (!name) {
        name = *new_place(n) = mem_zalloc(sizeof(*name));
        name->owner = n;
        memcpy(name->host, host, strlen(host) + 1);
        memcpy(name->port, port, strlen(port) + 1);
    }
    name->asked_us = loop_now_us(n->loop);
    return name;
}

/* ---- life cycle ---- */

struct names *names_new(struct loop *l, void (*ended)(void *), void *argument)
{
    struct names *n = mem_zalloc(sizeof(*n));
    n->loop = l;
    n->ended = ended;
    n->argument = argument;
    n->wake = loop_wake_new(l, take_ended, n);
    return n;
}

void names_free(struct names *n)
{
    if (!n)
        return;
    for (unsigned i = 0; i < n->count; i++)
        name_free(n->names[i]);
    loop_wake_free(n->wake);
    mem_free(n);
}
