#include "lib/archive/inventory.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

#include "lib/archive/envelope.h"
#include "lib/base/mem.h"
#include "lib/base/printable.h"
#include "lib/kv/watch/history.h"

enum { EXPIRED_OBJECTS_MAX = 50000 };

/* ---- recovery windows ---- */

/* Adds the log objects from `*next` on that continue the recovery window. */
static void add_logs(const struct line *l, struct recovery_window *w, size_t *next)
{
    w->versioned = w->last;
    w->logs.at = l->logs.at + *next;
    for (; *next < l->logs.count && l->logs.at[*next].index <= w->last; ++*next, w->logs.count++) {
        const struct object *o = &l->logs.at[*next];
        if (o->unusable || o->last < w->bases.at->index)
            continue;
        if (o->version > 0 && o->last >= w->versioned) {
            w->versioned = o->last;
            w->last_version = o->version;
        }
        /* The latest time of any other object may be that of an entry within the base. */
        const bool follows_base = o->index >= w->bases.at->index;
        /* Only a later time shows that a millisecond is complete. A clock that was ahead may have come back. */
        if ((o->latest_ms > w->until_ms && follows_base) ||
            (o->last > w->last && o->latest_ms > w->bases.at->latest_ms &&
             o->latest_ms + TIMELINE_SLACK_MS < w->until_ms))
            w->until_ms = o->latest_ms - 1;
        w->last = MAX(w->last, o->last);
    }
}

/* A base that is dated before an earlier recovery window was taken while a clock was behind. It stands only for the next time that is right. */
static void date_window(struct line *l, struct recovery_window *w)
{
    const struct recovery_window *end = l->windows + l->window_count;
    uint64_t passed_ms = 0;
    for (const struct recovery_window *before = l->windows; before < w; before++)
        passed_ms =
            before->until_ms <= end[-1].until_ms ? MAX(passed_ms, before->until_ms) : passed_ms;
    w->from_ms = w->bases.at->latest_ms;
    if (w->from_ms + TIMELINE_SLACK_MS >= passed_ms)
        return;
    w->from_ms = w + 1 < end ? w[1].from_ms : w->until_ms;
    for (size_t i = w->logs.count; i-- > 0;)
        if (w->logs.at[i].latest_ms >= passed_ms && w->logs.at[i].index >= w->bases.at->index)
            w->from_ms = MIN(w->from_ms, w->logs.at[i].latest_ms);
}

static void find_windows(struct line *l)
{
    struct recovery_window *w = nullptr;
    size_t next_log = 0;
    l->window_count = 0;
    for (struct object *base = l->bases.at; base < l->bases.at + l->bases.count; base++) {
        if (w && base->index <= w->last) {
            w->bases.count++;
        } else if (!base->unusable) {
            w = &l->windows[l->window_count++];
            *w = (struct recovery_window){.bases = {base, 1},
                                          .last = base->index,
                                          .last_version = base->version,
                                          .until_ms = base->latest_ms};
            add_logs(l, w, &next_log);
        }
    }
    for (size_t i = l->window_count; i-- > 0;)
        date_window(l, &l->windows[i]);
}

struct object *window_base(const struct recovery_window *w, raft_index index, kv_version version)
{
    for (size_t i = w->bases.count; i-- > 0;) {
        struct object *base = &w->bases.at[i];
        if (!base->unusable && base->index <= index && base->version <= version)
            return base;
    }
    return nullptr;
}

/* ---- lines ---- */

bool lines_share_branch(const struct line *a, const struct line *b)
{
    return digest_equal(a->cluster, b->cluster) &&
           a->number / LINES_PER_BRANCH == b->number / LINES_PER_BRANCH;
}

bool object_is_in_branch(const struct object *o, struct digest cluster, uint64_t number)
{
    return o->line > 0 && digest_equal(o->cluster, cluster) &&
           o->line / LINES_PER_BRANCH == number / LINES_PER_BRANCH;
}

struct line *inventory_line(const struct inventory *v, struct digest cluster, uint64_t number)
{
    for (size_t i = 0; i < v->line_count; i++)
        if (v->lines[i].number == number && digest_equal(v->lines[i].cluster, cluster))
            return &v->lines[i];
    return nullptr;
}

struct line *inventory_branch_end(const struct inventory *v, struct digest cluster, uint64_t number)
{
    for (size_t i = v->line_count; i-- > 0;)
        if (lines_share_branch(&v->lines[i], &(struct line){.cluster = cluster, .number = number}))
            return &v->lines[i];
    return nullptr;
}

struct object *line_find_faulty(const struct line *l, const struct object *fault)
{
    const uint64_t kind = fault->faulty_kind % FAULT_KIND_STEP;
    const struct object_list *list = kind == OBJECT_BASE   ? &l->bases
                                     : kind == OBJECT_PART ? &l->parts
                                                           : &l->logs;
    for (struct object *o = list->at; o < list->at + list->count; o++)
        if (o->index == fault->index && object_hash(o) == fault->id)
            return o;
    return nullptr;
}

void line_disprove(struct line *l, const struct object *base)
{
    const struct object *before = base > l->bases.at ? base - 1 : nullptr;
    for (struct object *o = l->logs.at; before && o < l->logs.at + l->logs.count; o++) {
        const bool follows = o->last > before->index ||
                             (o->last == before->index && o->latest_ms > before->latest_ms + 1);
        if (follows && (o->index < base->index || o->latest_ms <= base->latest_ms))
            o->unusable = FLAW_DISPROVED;
    }
}

struct object *line_last_base(const struct line *l)
{
    return l->bases.count > 0 ? &l->bases.at[l->bases.count - 1] : nullptr;
}

struct object *line_find_part(const struct line *l, const struct object *base, uint64_t number)
{
    const struct object part = object_part(base, number);
    return bsearch(&part, l->parts.at, l->parts.count, sizeof(part), object_compare);
}

static size_t count_unusable(struct object_list list)
{
    size_t count = 0;
    for (size_t i = 0; i < list.count; i++)
        if (list.at[i].unusable != FLAW_NONE)
            count++;
    return count;
}

bool line_drop_unusable(struct line *l, const struct err *why)
{
    const size_t before = l->unusable;
    l->unusable = count_unusable(l->bases) + count_unusable(l->logs);
    if (l->unusable == before)
        return false;
    if (l->damage.code == 0)
        l->damage = *why;
    find_windows(l);
    return true;
}

static void check_parts(struct line *l, struct object *base)
{
    char name[BUCKET_NAME_BYTES];
    for (uint64_t number = 1; number <= base->parts && !base->unusable; number++) {
        const struct object part = object_part(base, number),
                            *found = line_find_part(l, base, number);
        base->unusable = !found || found->unusable ? FLAW_PART : FLAW_NONE;
        if (!found)
            err_set(&l->damage, ERR_CORRUPT, "object %s is missing", object_name(&part, name));
        else if (found->unusable)
            object_describe_flaw(found, &l->damage);
    }
}

static void check_objects(struct line *l, bool accepts_disproved)
{
    for (struct object *base = l->bases.at; base < l->bases.at + l->bases.count; base++) {
        if (base->unusable)
            object_describe_flaw(base, &l->damage);
        check_parts(l, base);
        if (base->verdict == BASE_DISPROVED && !accepts_disproved)
            line_disprove(l, base);
    }
    for (size_t i = l->logs.count; i-- > 0;)
        if (l->logs.at[i].unusable)
            object_describe_flaw(&l->logs.at[i], &l->damage);
    l->unusable = count_unusable(l->bases) + count_unusable(l->logs);
}

/* Retention deletes the log from its beginning, and never beyond the last base. Any other break after the first base
 * is damage. */
static void check_log(struct line *l)
{
    if (l->bases.count == 0 || l->logs.count == 0)
        return;
    raft_index reach = MAX(l->bases.at->index, MIN(l->logs.at->index, line_last_base(l)->index));
    for (const struct object *o = l->logs.at; o < l->logs.at + l->logs.count; o++) {
        if (o->index > reach) {
            err_set(&l->damage, ERR_CORRUPT,
                    "object %s/log-%016" PRIu64 "-* is missing, so the log lacks entries %" PRIu64
                    " to %" PRIu64,
                    l->name, reach, reach + 1, o->index);
            return;
        }
        reach = MAX(reach, o->last);
    }
}

static bool in_one_line(const struct object *a, const struct object *b)
{
    return a->line == b->line && digest_equal(a->cluster, b->cluster);
}

/* A base after a fork is the state of either cluster. It stays among the objects, so that the line is still listed. */
static void omit_forked_bases(struct line *l)
{
    while (l->bases.count > 0 && line_last_base(l)->index >= l->forks.at->index)
        l->bases.count--;
}

/* Adds the line of an object unless it has only records, and returns the first object of the next line. */
static struct object *add_line(struct inventory *v, struct object *first)
{
    const struct object *end = v->objects.at + v->objects.count;
    struct line *l = &v->lines[v->line_count];
    struct object_list settings;
    struct object_list *lists[OBJECT_KINDS] = {&l->bases, &l->parts,   &l->logs,
                                               &l->terms, &l->borders, &l->faults,
                                               &l->ends,  &l->forks,   &settings};
    struct object *o = first;
    char cluster[HEX128_BYTES];
    *l = (struct line){.cluster = o->cluster, .number = o->line};
    snprintf(l->name, sizeof(l->name), "%s/%" PRIu64, hex128(l->cluster, cluster), l->number);
    for (enum object_kind kind = OBJECT_BASE; kind < OBJECT_KINDS; kind++) {
        *lists[kind] = (struct object_list){o, 0};
        for (; o < end && in_one_line(o, first) && o->kind == kind; o++)
            lists[kind]->count++;
    }
    if (first->kind >= OBJECT_TERM)
        return o;
    if (l->forks.count > 0 && !v->accepts_disproved)
        omit_forked_bases(l);
    l->last = l->bases.count > 0 ? line_last_base(l)->index : 0;
    for (size_t i = 0; i < l->logs.count; i++)
        l->last = MAX(l->last, l->logs.at[i].last);
    for (const struct object *data = first; data < l->terms.at; data++)
        l->latest_ms = MAX(l->latest_ms, data->latest_ms);
    check_objects(l, v->accepts_disproved);
    check_log(l);
    l->windows = mem_calloc(l->bases.count + 1, sizeof(*l->windows));
    find_windows(l);
    v->line_count++;
    return o;
}

/* ---- the listing ---- */

/* A bucket that forbids deletes grows for ever. S3 lists a line's retention borders before its log. */
static bool is_skipped(struct inventory *v, const struct object *o)
{
    if (o->kind == OBJECT_BORDER && (!in_one_line(o, &v->border) || o->index > v->border.index))
        v->border = *o;
    const bool has_expired = o->kind == OBJECT_LOG && in_one_line(o, &v->border) &&
                             o->last <= v->border.index && o->latest_ms < v->border.latest_ms;
    return v->skips_expired && has_expired && ++v->expired > EXPIRED_OBJECTS_MAX;
}

int inventory_add(void *inventory, const char *name, uint64_t bytes, struct err *err)
{
    struct inventory *v = inventory;
    struct object o;
    if (!object_parse(name, &o) || is_skipped(v, &o))
        return 0;
    if (v->objects.count == INVENTORY_OBJECTS_MAX)
        return err_set(err, ERR_TOO_LARGE, "the archive has more than %d objects",
                       INVENTORY_OBJECTS_MAX);
    if (v->objects.count == v->capacity) {
        v->capacity += v->capacity / 2 + 64;
        v->objects.at = mem_realloc(v->objects.at, v->capacity * sizeof(o));
    }
    o.bytes = bytes;
    o.unusable = bytes < ENVELOPE_BYTES_MIN ? FLAW_CUT : FLAW_NONE;
    v->objects.at[v->objects.count++] = o;
    return 0;
}

/* The log after a fork is that of either cluster. The objects are in order, so a line's first fork is the last one seen here. */
static void omit_forked_logs(struct object_list *objects)
{
    struct object fork = {};
    struct object *kept = objects->at + objects->count;
    for (const struct object *o = kept; o-- > objects->at;) {
        if (o->kind == OBJECT_FORK)
            fork = *o;
        if (o->kind != OBJECT_LOG || !in_one_line(o, &fork) || o->last < fork.index)
            *--kept = *o;
    }
    objects->count -= (size_t)(kept - objects->at);
    memmove(objects->at, kept, objects->count * sizeof(*kept));
}

void inventory_finish(struct inventory *v)
{
    struct object *all = v->objects.at;
    size_t count = 1, lines = 1;
    if (v->objects.count ==
        0) { /* loops add the counts to these pointers, which is undefined for NULL */
        v->objects.at = mem_realloc(all, sizeof(*all));
        v->lines = mem_zalloc(sizeof(*v->lines));
        return;
    }
    qsort(all, v->objects.count, sizeof(*all), object_compare);
    if (!v->accepts_disproved)
        omit_forked_logs(&v->objects);
    for (size_t i = 1; i < v->objects.count; i++) {
        if (!in_one_line(&all[count - 1], &all[i]))
            lines++;
        if (object_compare(&all[count - 1], &all[i]) != 0)
            all[count++] = all[i];
    }
    v->objects.count = count;
    v->lines = mem_calloc(lines, sizeof(*v->lines));
    for (struct object *o = all; o < all + count;)
        o = add_line(v, o);
    for (size_t i = v->line_count; i-- > 1;) {
        struct line *l = &v->lines[i];
        l[-1].forked =
            lines_share_branch(l - 1, l) ? l->forked : digest_equal(l[-1].cluster, l->cluster);
    }
}

static uint64_t hash_damage(const struct inventory *v)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < v->line_count; i++)
        if (v->lines[i].damage.code != 0)
            hash = hash64(v->lines[i].damage.text, strlen(v->lines[i].damage.text), hash);
    return hash;
}

/* A listing is not atomic, and may miss what an archiver writes or deletes meanwhile. Damage therefore counts only if
 * the next listing shows the same. */
int inventory_read(struct inventory *v, struct archive *a, const struct digest *cluster,
                   struct err *err)
{
    enum { LISTINGS_MAX = 4 };
    char id[HEX128_BYTES], folder[HEX128_BYTES + 1] = "";
    uint64_t damage = 0;
    if (cluster)
        snprintf(folder, sizeof(folder), "%s/", hex128(*cluster, id));
    for (unsigned listings = 1;; listings++) {
        const uint64_t before = damage;
        inventory_release(v);
        v->accepts_disproved = a->options.accepts_disproved;
        v->skips_expired = a->options.skips_expired;
        int code = archive_list(a, folder, inventory_add, v, err);
        if (code != 0)
            return code;
        inventory_finish(v);
        damage = hash_damage(v);
        if (damage == 0 || damage == before || listings == LISTINGS_MAX)
            return 0;
    }
}

void inventory_release(struct inventory *v)
{
    for (size_t i = 0; i < v->line_count; i++)
        mem_free(v->lines[i].windows);
    mem_free(v->lines);
    mem_free(v->objects.at);
    *v = (struct inventory){};
}

/* ---- selecting lines ---- */

const struct line *inventory_unrestorable_end(const struct inventory *v)
{
    const struct line *last = v->lines;
    for (size_t i = 1; i < v->line_count; i++)
        last = v->lines[i].latest_ms > last->latest_ms ? &v->lines[i] : last;
    return last && last->bases.count == 0 ? last : nullptr;
}

static bool item_names(const char *item, const struct line *l)
{
    const size_t id_len = strcspn(item, "/,"), len = strcspn(item, ",");
    const struct slice number = slice_of(item + id_len, len - id_len);
    return id_len > 0 && strncasecmp(item, l->name, id_len) == 0 &&
           (number.len == 0 || slice_compare(number, slice_str(l->name + HEX128_BYTES - 1)) == 0);
}

static const char *next_item(const char *item)
{
    const char *comma = strchr(item, ',');
    return comma ? comma + 1 : nullptr;
}

int inventory_select(struct inventory *v, const struct archive *a, const char *names,
                     struct err *err)
{
    char shown[4 * LINE_NAME_BYTES];
    size_t kept = 0;
    if (v->line_count == 0)
        return err_set(
            err, ERR_NOT_FOUND, "there is no archive at %s",
            printable_quote(slice_str(a->options.bucket.location), shown, sizeof(shown)));
    for (const char *item = names; item; item = next_item(item)) {
        bool found = false;
        for (size_t i = 0; i < v->line_count; i++)
            found |= item_names(item, &v->lines[i]);
        if (!found)
            return err_set(
                err, ERR_NOT_FOUND, "the archive has no line %s; see 'raftkv-ctl archive status'",
                printable_quote(slice_of(item, strcspn(item, ",")), shown, sizeof(shown)));
    }
    for (size_t i = 0; i < v->line_count; i++) {
        bool named = !names;
        for (const char *item = names; item; item = next_item(item))
            named |= item_names(item, &v->lines[i]);
        if (named)
            v->lines[kept++] = v->lines[i];
        else
            mem_free(v->lines[i].windows);
    }
    v->line_count = kept;
    return 0;
}
