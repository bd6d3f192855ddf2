/*
 * An admission rule for SQLite's page cache.
 *
 * SQLite evicts the least recently used page. Random reads of a large file then fill the cache with
 * leaf pages, which are hardly ever read again, and push out the interior pages that every search
 * needs. With this rule, a full cache drops most leaf pages again right after their first use. It keeps
 * a sample of them, so that a leaf that is read often still gets in.
 */
#ifndef RAFTKV_STORE_PAGE_CACHE_H
#define RAFTKV_STORE_PAGE_CACHE_H

/* Wraps SQLite's own page cache for all connections. Call it once, before SQLite is initialized;
 * afterwards it does nothing. */
void page_cache_install(void);

/* The rule applies to the caches whose size this thread sets while `on` is true. SQLite does not tell a
 * cache which connection it belongs to. The rule does not suit a writer, whose statements fetch a leaf
 * twice. */
void page_cache_selective(bool on);

#endif
