/* The methods follow https://www.sqlite.org/c3ref/pcache_methods2.html. */
#include "lib/store/sqlite/page_cache.h"

#include <sqlite3.h>
#include <stdint.h>

#include "lib/base/mem.h"

enum {
    LEAVES_A_SAMPLE = 16, /* a full cache keeps one of this many new leaf pages */
    /* The first byte of a leaf page. Other pages may begin with it by chance, which costs only a read. */
    INDEX_LEAF = 0x0a,
    TABLE_LEAF = 0x0d,
    FULL_MARGIN = 16, /* SQLite's cache recycles pages slightly before it reaches its size */
};

struct cache {
    sqlite3_pcache *real;
    int pages_max;
    bool selective;
    const sqlite3_pcache_page *fresh; /* the page that was added last, until it is unpinned */
    unsigned leaves;
};

static sqlite3_pcache_methods2 real;
static thread_local bool selective;

void page_cache_selective(bool on)
{
    selective = on;
}

static struct cache *of(sqlite3_pcache *handle)
{
    return (struct cache *)(void *)handle;
}

static sqlite3_pcache *cache_create(int page_bytes, int extra_bytes, int purgeable)
{
    sqlite3_pcache *made = real.xCreate(page_bytes, extra_bytes, purgeable);
    return made ? mem_dup(&(struct cache){.real = made}, sizeof(struct cache)) : nullptr;
}

static void cache_size(sqlite3_pcache *handle, int pages)
{
    of(handle)->pages_max = pages;
    of(handle)->selective = selective;
    real.xCachesize(of(handle)->real, pages);
}

static int cache_count(sqlite3_pcache *handle)
{
    return real.xPagecount(of(handle)->real);
}

static sqlite3_pcache_page *cache_fetch(sqlite3_pcache *handle, unsigned number, int create)
{
    struct cache *c = of(handle);
    if (!c->selective)
        return real.xFetch(c->real, number, create);
    sqlite3_pcache_page *page = real.xFetch(c->real, number, 0);
    if (!page && create)
        c->fresh = page = real.xFetch(c->real, number, create);
    return page;
}

static bool turns_away(struct cache *c, const sqlite3_pcache_page *page)
{
    uint8_t kind = *(const uint8_t *)page->pBuf;
    return (kind == INDEX_LEAF || kind == TABLE_LEAF) &&
           real.xPagecount(c->real) + FULL_MARGIN >= c->pages_max &&
           ++c->leaves % LEAVES_A_SAMPLE != 0;
}

/* SQLite allows a cache to evict any page that is unpinned. */
static void cache_unpin(sqlite3_pcache *handle, sqlite3_pcache_page *page, int discard)
{
    struct cache *c = of(handle);
    if (page == c->fresh) {
        c->fresh = nullptr;
        discard = discard || turns_away(c, page);
    }
    real.xUnpin(c->real, page, discard);
}

static void cache_rekey(sqlite3_pcache *handle, sqlite3_pcache_page *page, unsigned from,
                        unsigned to)
{
    real.xRekey(of(handle)->real, page, from, to);
}

static void cache_truncate(sqlite3_pcache *handle, unsigned limit)
{
    of(handle)->fresh = nullptr;
    real.xTruncate(of(handle)->real, limit);
}

static void cache_destroy(sqlite3_pcache *handle)
{
    real.xDestroy(of(handle)->real);
    mem_free(handle);
}

static void cache_shrink(sqlite3_pcache *handle)
{
    real.xShrink(of(handle)->real);
}

void page_cache_install(void)
{
    if (sqlite3_config(SQLITE_CONFIG_GETPCACHE2, &real) != SQLITE_OK)
        return;
    const sqlite3_pcache_methods2 methods = {
        .iVersion = 1,
        .pArg = real.pArg,
        .xInit = real.xInit,
        .xShutdown = real.xShutdown,
        .xCreate = cache_create,
        .xCachesize = cache_size,
        .xPagecount = cache_count,
        .xFetch = cache_fetch,
        .xUnpin = cache_unpin,
        .xRekey = cache_rekey,
        .xTruncate = cache_truncate,
        .xDestroy = cache_destroy,
        .xShrink = cache_shrink,
    };
    sqlite3_config(SQLITE_CONFIG_PCACHE2, &methods); /* copies them */
}
