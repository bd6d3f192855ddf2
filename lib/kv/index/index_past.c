/* The former places of a lookup, and their cache; see index_past_internal.h. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/index/index_past_internal.h"

constexpr uint32_t PAST_AGE_MAX = 8;

static int compare_formers(const struct former *a, const struct former *b)
{
    return slice_compare(a->place, b->place);
}

RB_GENERATE_INTERNAL(formers, former, node, compare_formers, [[maybe_unused]] static)

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

/* ---- the places ---- */

bool index_past_precedes(const struct index_past *past, struct slice a, struct slice b)
{
    return (past->reverse ? slice_compare(b, a) : slice_compare(a, b)) < 0;
}

static bool is_passed(const struct index_past *past, struct slice after, struct slice place)
{
    return after.len > 0 && !index_past_precedes(past, after, place);
}

struct former *index_past_next(struct index_past *past, struct former *f)
{
    if (past->reverse)
        return f ? RB_PREV(formers, &past->formers, f) : RB_MAX(formers, &past->formers);
    return f ? RB_NEXT(formers, &past->formers, f) : RB_MIN(formers, &past->formers);
}

static struct former *last_of(struct index_past *past)
{
    return past->reverse ? RB_MIN(formers, &past->formers) : RB_MAX(formers, &past->formers);
}

static void drop(struct index_past *past, struct former *f)
{
    RB_REMOVE(formers, &past->formers, f);
    past->bytes -= sizeof(*f) + f->place.len;
    mem_free(f);
}

void index_past_add(struct index_past *past, struct slice place, size_t key_len, uint64_t bytes_max)
{
    if (is_passed(past, contents(&past->after), place) ||
        (past->cut && index_past_precedes(past, last_of(past)->place, place)))
        return;
    struct former *f = mem_alloc(sizeof(*f) + place.len);
    f->place = slice_of(memcpy(f->bytes, place.data, place.len), place.len);
    f->key_len = key_len;
    if (RB_INSERT(formers, &past->formers, f)) {
        mem_free(f);
        return;
    }
    past->bytes += sizeof(*f) + place.len;
    while (past->bytes > bytes_max && last_of(past) != index_past_next(past, nullptr)) {
        drop(past, last_of(past));
        past->cut = true;
    }
}

static void init(struct index_past *past, kv_version at)
{
    *past = (struct index_past){.at = at, .next.version = at + 1};
    buf_init(&past->lookup, SIZE_MAX / 8);
    buf_init(&past->after, SIZE_MAX / 8);
}

struct index_past *index_past_new(kv_version at)
{
    struct index_past *past = mem_alloc(sizeof(*past));
    init(past, at);
    return past;
}

void index_past_free(struct index_past *past)
{
    if (!past)
        return;
    while (!RB_EMPTY(&past->formers))
        drop(past, RB_ROOT(&past->formers));
    buf_release(&past->lookup);
    buf_release(&past->after);
    mem_free(past);
}

/* ---- the cache ---- */

/* Returns whether the places that were kept can serve a page of this lookup. A retried page may
 * begin before those places, and a later page beyond all of them. */
static bool serves(struct index_past *kept, kv_version at, struct slice lookup, bool reverse,
                   struct slice after)
{
    return kept && kept->at == at && kept->reverse == reverse &&
           slice_compare(contents(&kept->lookup), lookup) == 0 &&
           (kept->after.len == 0 || is_passed(kept, after, contents(&kept->after))) &&
           !(kept->cut && is_passed(kept, after, last_of(kept)->place));
}

void index_past_begin(struct index_past *past, struct index_catalog *c, struct slice lookup,
                      bool reverse, struct slice after)
{
    ASSERT(past->lookup.len == 0 && lookup.len > 0);
    for (size_t i = 0; i < INDEX_PASTS && past->lookup.len == 0; i++) {
        if (serves(c->pasts[i], past->at, lookup, reverse, after)) {
            *past = *c->pasts[i];
            mem_free(c->pasts[i]);
            c->pasts[i] = nullptr;
        }
    }
    past->reverse = reverse;
    past->calls = past->age = 0;
    buf_clear(&past->lookup);
    buf_append(&past->lookup, lookup.data, lookup.len);
    buf_clear(&past->after);
    buf_append(&past->after, after.data, after.len);
    for (struct former *f;
         (f = index_past_next(past, nullptr)) && is_passed(past, after, f->place);)
        drop(past, f);
}

/* The cache is ordered from the newest lookup to the oldest, which is dropped if no slot is
 * free. */
void index_past_keep(struct index_past *past, struct index_catalog *c)
{
    size_t i = 0;
    while (i < INDEX_PASTS - 1 && c->pasts[i])
        i++;
    index_past_free(c->pasts[i]);
    for (; i > 0; i--)
        c->pasts[i] = c->pasts[i - 1];
    c->pasts[0] = mem_dup(past, sizeof(*past));
    init(past, past->at);
}

void index_pasts_age(struct index_catalog *c, bool drop_all)
{
    for (size_t i = 0; i < INDEX_PASTS; i++) {
        if (c->pasts[i] && (drop_all || ++c->pasts[i]->age > PAST_AGE_MAX)) {
            index_past_free(c->pasts[i]);
            c->pasts[i] = nullptr;
        }
    }
}
