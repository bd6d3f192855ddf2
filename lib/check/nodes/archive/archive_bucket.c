/* Makes the archive's directory behave like a remote store: it answers late, damages objects, and deletes old ones by itself. */
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/archive/archive_internal.h"
#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/check/os/interpose.h"

enum { PAGE_NAMES = 16, SWEEP_US = 500000 };

enum way { DELETED, FLIPPED, CUT, EMPTIED, REPLACED, UNREADABLE, OUTLIVED, WAYS };
static const char *const ways[WAYS] = {
    [DELETED] = "is deleted",
    [FLIPPED] = "gets a flipped bit",
    [CUT] = "is cut",
    [EMPTIED] = "is emptied",
    [REPLACED] = "gets another's contents",
    [UNREADABLE] = "becomes unreadable",
    [OUTLIVED] = "is deleted by a lifecycle rule",
};

/* An object whose write has succeeded. It may have been deleted since. */
static struct stored {
    struct stored *former;
    struct object object;
    const char *name, *path;
    uint64_t written_at;
    int read_error; /* of each read, also of a copy, until the object is written again */
} *newest;

#define EACH_STORED(s) for (struct stored *s = newest; s; s = s->former)

static struct prng delays;

static const char *situation(enum way way)
{
    return text("archive: an object %s", ways[way]);
}

void archive_bucket_register(void)
{
    for (enum way way = 0; way < WAYS; way++)
        coverage_add_to(LAYOUT_ARCHIVE, situation(way));
}

void archive_bucket_start(void)
{
    delays = random_stream("bucket", 0);
}

static struct stored *stored_as(const char *name)
{
    EACH_STORED(s)
    if (strcmp(s->name, name) == 0)
        return s;
    return nullptr;
}

static bool exists(const struct stored *s)
{
    return access(s->path, F_OK) == 0;
}

bool archive_bucket_has(const struct line_model *l)
{
    EACH_STORED(s)
    if (s->object.kind < OBJECT_TERM && line_numbered(s->object.cluster, s->object.line) == l &&
        exists(s))
        return true;
    return false;
}

/* ---- requests ---- */

/* Passes the time of a request or of its response. */
static int travel(int code)
{
    if (archive_site.latency_us > 0)
        os_sleep(prng_below(&delays, archive_site.latency_us));
    return code;
}

static void note_stored(const char *name)
{
    struct stored *s = stored_as(name);
    if (!s) {
        const struct stored first = {newest, .name = text("%s", name),
                                     .path = text(ARCHIVE_PATH "/%s", name)};
        s = newest = mem_dup(&first, sizeof(first));
        ASSERT(object_parse(name, &s->object));
    }
    s->written_at = os_now();
    s->read_error = 0;
}

WRAP(int, bucket_put, struct bucket *b, const char *name, struct slice data, struct err *err)
{
    travel(0);
    const int code = real_bucket_put(b, name, data, err);
    if (code == 0)
        note_stored(name);
    if (world.setup->telling == TELL_ALL)
        tell(ARCHIVE_HOST, "%s %s", code ? "fails to store" : "has stored", name);
    return travel(code);
}

WRAP(int, bucket_get, struct bucket *b, const char *name, struct buf *out, struct err *err)
{
    travel(0);
    const struct stored *s = stored_as(name);
    const int code = real_bucket_get(b, name, out, err);
    return travel(code == 0 && s && s->read_error
                      ? err_set(err, s->read_error, "cannot read %s", name)
                      : code);
}

WRAP(int, bucket_delete, struct bucket *b, const char *name, struct err *err)
{
    travel(0);
    archive_site.removals++;
    if (world.setup->telling == TELL_ALL)
        tell(ARCHIVE_HOST, "deletes %s", name);
    return travel(real_bucket_delete(b, name, err));
}

/* A listing takes several requests, between which the bucket changes. */
struct listing {
    bucket_visitor *visit;
    void *self;
    unsigned names;
};

static int visit_slowly(void *listing, const char *name, uint64_t bytes, struct err *err)
{
    struct listing *l = listing;
    if (++l->names % PAGE_NAMES == 0)
        travel(0);
    return l->visit(l->self, name, bytes, err);
}

WRAP(int, bucket_list, struct bucket *b, const char *folder, bucket_visitor *visit, void *self,
     struct err *err)
{
    travel(0);
    return travel(
        real_bucket_list(b, folder, visit_slowly, &(struct listing){visit, self, 0}, err));
}

/* ---- damage ---- */

static bool has_border(struct digest cluster)
{
    EACH_STORED(s)
    if (s->object.kind == OBJECT_BORDER && digest_equal(s->object.cluster, cluster) && exists(s))
        return true;
    return false;
}

/* Is called after the damage. */
static void note_damage(const struct stored *s, enum way way)
{
    struct line_model *l = line_numbered(s->object.cluster, s->object.line);
    tell("fault", "%s %s", s->path, ways[way]);
    reach(situation(way));
    if (!l)
        return;
    l->damaged = true;
    if (!has_border(l->id))
        archive_promise_anew(l->cluster);
}

/* Half of the draws take a recent object, which the archivers will read again. */
static struct stored *draw_object(struct prng *p)
{
    struct stored *chosen = nullptr;
    const uint64_t most = ONE_OF(p, 4, UINT64_MAX);
    unsigned count = 0;
    EACH_STORED(s)
    if (count < most && exists(s) && one_in(p, ++count))
        chosen = s;
    return chosen;
}

static void rewrite(struct prng *p, const struct stored *s, enum way way)
{
    struct buf bytes = offline_read((way == REPLACED ? draw_object(p) : s)->path);
    const uint64_t bit = prng_below(p, 8 * MAX(bytes.len, 1));
    if (way == FLIPPED && bytes.len > 0)
        bytes.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
    if (way == CUT || way == EMPTIED)
        bytes.len = way == CUT ? bit / 8 : 0;
    ASSERT(unlink(s->path) == 0);
    if (way != DELETED)
        offline_write(s->path, &bytes);
}

static void damage(struct prng *p, struct stored *s)
{
    static const int errors[] = {ERR_IO, ERR_CORRUPT};
    const enum way way = (enum way)prng_below(p, OUTLIVED);
    if (way == UNREADABLE)
        s->read_error = errors[prng_below(p, COUNT(errors))];
    else
        rewrite(p, s, way);
    note_damage(s, way);
}

bool archive_damage(struct prng *p)
{
    struct stored *s = draw_object(p);
    if (s)
        damage(p, s);
    return s != nullptr;
}

void archive_damage_entry(struct prng *p, const struct commit *x)
{
    EACH_STORED(s)
    {
        const struct line_model *l = line_numbered(s->object.cluster, s->object.line);
        if (l && l->cluster == x->cluster && s->object.kind == OBJECT_LOG &&
            s->object.index < x->index && x->index <= s->object.last && exists(s))
            damage(p, s);
    }
}

bool archive_apply_lifecycle(struct prng *p)
{
    const uint64_t age = ONE_OF(p, 1, 2, 4, 6) * OS_S, until = os_now() + between(p, 0, 4 * OS_S);
    bool has_deleted = false;
    for (; os_now() <= until; os_sleep(SWEEP_US)) {
        EACH_STORED(s)
        {
            if (s->written_at + age > os_now() || unlink(s->path) != 0)
                continue;
            note_damage(s, OUTLIVED);
            has_deleted = true;
        }
    }
    return has_deleted;
}
