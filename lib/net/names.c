/* The cache of the resolver's answers; see names.h. */
#include "lib/net/names.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"

enum {
    ENTRIES_MAX = 4 * NAMES_LOOKUPS_MAX,
    ANSWER_BYTES = 16 << 10,
    /* How long an answer counts as relied on. This is longer than a connection between members
     * lasts. */
    RELIED_US = 900000000,
    IDLE_REFRESH_US = 60000000, /* for the answers that nothing depends on */
};

struct entry {
    TAILQ_ENTRY(entry) link;
    enum resolver_question question;
    struct names_answer answer; /* while it is pending, only the lookup's thread changes it */
    bool failed, was_slow;      /* of the last lookup that has ended */
    uint64_t began_us;          /* of the last lookup, or 0 */
    uint64_t relied_until_us;
    /* While the answer is in doubt: how many items names_get moves to its end, and the version that did so last. */
    uint64_t skipped, skipped_version;
    char subject[];
};

static struct {
    pthread_mutex_t mutex;
    /* The list is initialised with its first entry, so that the whole cache starts as zeros. */
    TAILQ_HEAD(, entry)
    entries;
    unsigned count, running;
    uint64_t version;
} cache = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* The registered watchers. They read the cache, so this mutex is taken before the cache's. */
static struct {
    pthread_mutex_t mutex;
    LIST_HEAD(, names_watcher) list;
} watchers = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* ---- fork ---- */

static void lock_all(void)
{
    pthread_mutex_lock(&watchers.mutex);
    pthread_mutex_lock(&cache.mutex);
}

static void unlock_all(void)
{
    pthread_mutex_unlock(&cache.mutex);
    pthread_mutex_unlock(&watchers.mutex);
}

/* Forgets the running lookups and the watchers in the child of a fork, which has none of the
 * threads that look up names or wait for them. */
static void forget_threads(void)
{
    for (struct entry *e = TAILQ_FIRST(&cache.entries); e; e = TAILQ_NEXT(e, link)) {
        e->answer.pending = false;
        e->began_us = 0;
    }
    cache.running = 0;
    LIST_INIT(&watchers.list);
    unlock_all();
}

[[gnu::constructor]] static void prepare_for_forks(void)
{
    pthread_atfork(lock_all, unlock_all, forget_threads);
}

/* ---- watchers ---- */

static void unlist(struct names_watcher *w)
{
    if (w->is_listed)
        LIST_REMOVE(w, link);
    w->is_listed = false;
}

void names_watch(struct names_watcher *w)
{
    pthread_mutex_lock(&watchers.mutex);
    w->is_listed = w->changed(w->argument);
    if (w->is_listed)
        LIST_INSERT_HEAD(&watchers.list, w, link);
    pthread_mutex_unlock(&watchers.mutex);
}

void names_unwatch(struct names_watcher *w)
{
    pthread_mutex_lock(&watchers.mutex);
    unlist(w);
    pthread_mutex_unlock(&watchers.mutex);
}

static void tell_watchers(void)
{
    pthread_mutex_lock(&watchers.mutex);
    for (struct names_watcher *w = LIST_FIRST(&watchers.list), *next; w; w = next) {
        next = LIST_NEXT(w, link);
        if (!w->changed(w->argument))
            unlist(w);
    }
    pthread_mutex_unlock(&watchers.mutex);
}

/* ---- entries, for which the cache's mutex must be held ---- */

static struct entry *find(struct name name)
{
    struct entry *e = TAILQ_FIRST(&cache.entries);
    while (e && (e->question != name.question || strcasecmp(e->subject, name.subject) != 0))
        e = TAILQ_NEXT(e, link);
    return e;
}

static void forget(struct entry *e)
{
    TAILQ_REMOVE(&cache.entries, e, link);
    cache.count--;
    mem_free(e->answer.items);
    mem_free(e);
}

/* Forgets the oldest of the entries that were relied on least recently. Most entries have no lookup running. */
static void make_room(void)
{
    struct entry *least = nullptr;
    for (struct entry *e = TAILQ_FIRST(&cache.entries); e; e = TAILQ_NEXT(e, link))
        if (!e->answer.pending && (!least || e->relied_until_us < least->relied_until_us))
            least = e;
    if (least)
        forget(least);
}

/* Returns the entry for `name`, and adds one if there is none. The mutex is released during the
 * allocation. */
static struct entry *find_or_add(struct name name)
{
    struct entry *known = find(name);
    if (known)
        return known;
    const size_t bytes = strlen(name.subject) + 1;
    pthread_mutex_unlock(&cache.mutex);
    struct entry *e = mem_zalloc(sizeof(*e) + bytes);
    pthread_mutex_lock(&cache.mutex);
    known = find(name);
    if (known) {
        mem_free(e);
        return known;
    }
    if (cache.count == 0)
        TAILQ_INIT(&cache.entries);
    if (cache.count == ENTRIES_MAX)
        make_room();
    e->question = name.question;
    memcpy(e->subject, name.subject, bytes);
    TAILQ_INSERT_TAIL(&cache.entries, e, link);
    cache.count++;
    return e;
}

static bool has_answer(const struct entry *e)
{
    return e->answer.items && !e->answer.withdrawn;
}

/* ---- lookups ---- */

static void *look_up(void *entry)
{
    struct entry *e = entry;
    struct buf items, kept;
    buf_init(&items, ANSWER_BYTES);
    buf_init(&kept, ANSWER_BYTES);
    const bool definite =
        buf_try_reserve(&items, ANSWER_BYTES) == 0 &&
        resolver_ask(e->question, e->subject, has_answer(e) ? e->answer.items : "", &items);
    pthread_mutex_lock(&cache.mutex);
    if (items.len > 0 && buf_try_reserve(&kept, items.len) == 0) {
        buf_append(&kept, items.data, items.len);
        mem_free(e->answer.items);
        e->answer.items = (char *)kept.data;
    }
    if (items.len > 0 || definite)
        e->answer.withdrawn = items.len == 0;
    e->failed = !definite;
    e->skipped = definite ? 0 : e->skipped;
    e->was_slow = clock_now_us() - e->began_us > NAMES_SLOW_US;
    e->answer.pending = false;
    e->answer.version = ++cache.version;
    cache.running--;
    pthread_mutex_unlock(&cache.mutex);
    buf_release(&items);
    tell_watchers();
    return nullptr;
}

static void start_if_due(struct entry *e, uint64_t gap_us)
{
    const uint64_t now_us = clock_now_us();
    pthread_t thread;
    sigset_t all, before;
    if (e->answer.pending || cache.running == NAMES_LOOKUPS_MAX ||
        (e->began_us > 0 && now_us - e->began_us < gap_us))
        return;
    e->began_us = now_us;
    sigfillset(&all); /* only the home loop handles signals */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    e->answer.pending = pthread_create(&thread, nullptr, look_up, e) == 0;
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    if (!e->answer.pending)
        return;
    pthread_detach(thread);
    cache.running++;
}

bool names_look_up(struct name name, uint64_t gap_us)
{
    pthread_mutex_lock(&cache.mutex);
    struct entry *e = find_or_add(name);
    start_if_due(e, gap_us);
    const bool pending = e->answer.pending;
    pthread_mutex_unlock(&cache.mutex);
    return pending;
}

/* Refreshing takes only half of the lookups, so that names which hang cannot keep a new one from being resolved. */
void names_refresh(void)
{
    pthread_mutex_lock(&cache.mutex);
    const uint64_t now_us = clock_now_us();
    for (struct entry *e = TAILQ_FIRST(&cache.entries), *next; e; e = next) {
        const bool relied = now_us < e->relied_until_us;
        next = TAILQ_NEXT(e, link);
        if (!relied && !has_answer(e) && !e->answer.pending &&
            now_us - e->began_us > IDLE_REFRESH_US)
            forget(e);
        else if (cache.running < NAMES_LOOKUPS_MAX / 2)
            start_if_due(e, relied ? NAMES_REFRESH_US : IDLE_REFRESH_US);
    }
    pthread_mutex_unlock(&cache.mutex);
}

/* ---- answers ---- */

/* Returns a copy of the items in which the first `skipped` ones have moved to the end. */
static char *rotated(const char *items, uint64_t skipped)
{
    const char *first = items;
    uint64_t count = 1;
    for (const char *at = items; *at; at++)
        count += *at == ',';
    for (skipped %= count; skipped > 0; skipped--)
        resolver_next_item(&first);
    char *copy = mem_strdup(items);
    if (first != items)
        snprintf(copy, strlen(items) + 1, "%s,%.*s", first, (int)(first - items - 1), items);
    return copy;
}

void names_try_next(struct name name, uint64_t version)
{
    pthread_mutex_lock(&cache.mutex);
    struct entry *e = find(name);
    if (e && e->failed && version >= e->skipped_version) {
        e->skipped++;
        e->skipped_version = e->answer.version = ++cache.version;
    }
    pthread_mutex_unlock(&cache.mutex);
}

struct names_answer names_get(struct name name)
{
    pthread_mutex_lock(&cache.mutex);
    const struct entry *e = find(name);
    struct names_answer answer = e ? e->answer : (struct names_answer){};
    if (answer.items)
        answer.items = rotated(answer.items, e->skipped);
    pthread_mutex_unlock(&cache.mutex);
    return answer;
}

uint64_t names_copy(struct name name, char *items, size_t size)
{
    pthread_mutex_lock(&cache.mutex);
    const struct entry *e = find(name);
    const char *all = e && e->answer.items ? e->answer.items : "";
    const uint64_t began_us = e && e->answer.pending ? e->began_us : 0;
    size_t len = strnlen(all, size - 1);
    while (len > 0 && all[len] != '\0' && all[len] != ',')
        len--;
    memcpy(items, all, len);
    items[len] = '\0';
    pthread_mutex_unlock(&cache.mutex);
    return began_us;
}

uint64_t names_version(void)
{
    pthread_mutex_lock(&cache.mutex);
    const uint64_t version = cache.version;
    pthread_mutex_unlock(&cache.mutex);
    return version;
}

void names_rely_on(struct name name)
{
    pthread_mutex_lock(&cache.mutex);
    find_or_add(name)->relied_until_us = clock_now_us() + RELIED_US;
    pthread_mutex_unlock(&cache.mutex);
}

bool names_trouble(struct err *what)
{
    const struct entry *worst = nullptr;
    pthread_mutex_lock(&cache.mutex);
    const uint64_t now_us = clock_now_us();
    for (const struct entry *e = TAILQ_FIRST(&cache.entries); e; e = TAILQ_NEXT(e, link)) {
        const bool slow =
            e->was_slow || (e->answer.pending && now_us - e->began_us > NAMES_SLOW_US);
        if (now_us < e->relied_until_us &&
            (worst ? e->failed && !worst->failed : e->failed || slow))
            worst = e;
    }
    if (worst)
        err_set(what, 0, "DNS %s for %s; %s", worst->failed ? "fails" : "is slow or silent",
                worst->subject,
                worst->answer.items ? "the node goes on with the last answer"
                                    : "the node has no earlier answer");
    pthread_mutex_unlock(&cache.mutex);
    return worst != nullptr;
}
