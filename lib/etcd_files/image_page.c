/* Makes the pages of an image. Each follows from the standby's position and etcd's logical state alone. */
#include <inttypes.h>
#include <string.h>

#include "lib/etcd_files/etcd_image_internal.h"

enum { SHARES = 1000 };

struct paging {
    struct etcd_image *image;
    struct mirror_composer composer;
    struct mirror_place place;
    int64_t lease; /* the one whose keys are being visited */
    size_t key_len;
    uint8_t key[LIMIT_KEY_BYTES + 1];
    int code;
    struct err *err;
};

static bool goes_on(const struct paging *p)
{
    return p->code == 0 && !p->composer.full;
}

static struct slice keep_key(struct paging *p, struct slice key)
{
    p->key_len = key.len < LIMIT_KEY_BYTES ? key.len : LIMIT_KEY_BYTES;
    if (key.len > 0)
        memcpy(p->key, key.data, p->key_len);
    return slice_of(p->key, p->key_len);
}

/* etcd has no timestamps. */
static bool read_row(struct paging *p, const struct scratch_row *stored, struct row *row)
{
    *row = (struct row){.key = stored->key,
                        .version = stored->revision,
                        .created = stored->created,
                        .writes = stored->writes,
                        .lease = (uint64_t)stored->lease};
    p->code = image_value(p->image, stored->value, &row->value, p->err);
    return p->code == 0;
}

/* ---- the copy ---- */

/* Finds the first lease after p->lease. The state takes ids for unsigned numbers, so the negative ones come last. */
static bool next_lease(struct paging *p, int64_t *ttl)
{
    if (p->lease >= 0 && p->lease < INT64_MAX) {
        int64_t id = p->lease + 1;
        if (scratch_next_lease(p->image->scratch, &id, ttl)) {
            p->lease = id;
            return true;
        }
    }
    p->lease = p->lease >= 0 ? INT64_MIN : p->lease + 1;
    return p->lease < 0 && scratch_next_lease(p->image->scratch, &p->lease, ttl) && p->lease < 0;
}

static bool add_lease_key(void *paging, const struct scratch_row *row)
{
    struct paging *p = paging;
    return mirror_compose_lease_key(&p->composer, (uint64_t)p->lease, row->key);
}

static void add_lease_keys(struct paging *p)
{
    int64_t ttl;
    p->lease = (int64_t)p->place.lease;
    if (p->lease != 0)
        scratch_lease_keys(p->image->scratch, p->lease, p->place.key, add_lease_key, p);
    while (goes_on(p) && next_lease(p, &ttl))
        scratch_lease_keys(p->image->scratch, p->lease, slice_of(nullptr, 0), add_lease_key, p);
}

static bool take_first_key(void *paging, const struct scratch_row *row)
{
    keep_key(paging, row->key);
    return false;
}

static void add_leases(struct paging *p)
{
    int64_t ttl;
    p->lease = p->place.stage == MIRROR_STAGE_LEASES ? (int64_t)p->place.lease : 0;
    while (goes_on(p) && next_lease(p, &ttl)) {
        p->key_len = 0;
        scratch_lease_keys(p->image->scratch, p->lease, slice_of(nullptr, 0), take_first_key, p);
        mirror_compose_lease(&p->composer, (uint64_t)p->lease, (uint64_t)ttl * 1000,
                             slice_of(p->key, p->key_len));
    }
}

static bool add_key(void *paging, const struct scratch_row *stored)
{
    struct paging *p = paging;
    struct row row;
    return read_row(p, stored, &row) && mirror_compose_key(&p->composer, &row);
}

static void add_keys(struct paging *p)
{
    struct slice low = {nullptr, 0};
    if (p->place.stage == MIRROR_STAGE_KEYS) {
        low = keep_key(p, p->place.key);
        p->key[low.len++] = 0;
    }
    scratch_keys(p->image->scratch, low, slice_of(nullptr, 0), p->image->origin.floor, add_key, p);
}

static void add_copy(struct paging *p)
{
    if (p->place.stage == MIRROR_STAGE_AUTH)
        accounts_compose(&p->image->accounts, &p->composer);
    if (p->place.stage <= MIRROR_STAGE_LEASE_KEYS && goes_on(p))
        add_lease_keys(p);
    if (p->place.stage <= MIRROR_STAGE_LEASES && goes_on(p))
        add_leases(p);
    if (goes_on(p))
        add_keys(p);
}

/* ---- the events ---- */

static bool add_event(void *paging, const struct scratch_row *stored)
{
    struct paging *p = paging;
    struct event e = {.deleted = stored->writes == 0, .step = stored->step};
    if (!read_row(p, stored, &e.row) || !mirror_compose_event(&p->composer, &e))
        return false;
    keep_key(p, stored->key);
    return true;
}

static void add_events(struct paging *p)
{
    struct etcd_image *i = p->image;
    bool resumes = p->place.events > 0 && i->resume.events == p->place.events &&
                   i->resume.version == p->place.version;
    scratch_events(i->scratch, p->place.version + 1,
                   slice_of(i->resume.key.data, resumes ? i->resume.key.len : 0),
                   resumes ? 0 : p->place.events, add_event, p);
}

static void remember_end(struct etcd_image *i, const struct paging *p)
{
    i->resume.version = p->composer.version;
    i->resume.events = p->composer.events;
    buf_clear(&i->resume.key);
    buf_append(&i->resume.key, p->key, p->key_len);
}

/* ---- the page ---- */

/* An image that takes over during the copy does not know how much the others have sent. */
static unsigned share_of(const struct etcd_image *i, const struct mirror_place *place)
{
    const struct mirror_origin *o = &i->origin;
    if (place->stage == MIRROR_STAGE_DONE)
        return SHARES;
    double sent = (double)(i->copied_bytes < i->copy_bytes ? i->copied_bytes : i->copy_bytes);
    if (place->stage == MIRROR_STAGE_EVENTS)
        sent = (double)i->copy_bytes + (double)i->event_bytes *
                                           (double)(place->version - o->floor) /
                                           (double)(o->present - o->floor);
    return (unsigned)((SHARES - 1) * sent / (double)(i->copy_bytes + i->event_bytes + 1));
}

int etcd_image_page(struct etcd_image *i, const struct mirror_side *side,
                    const struct mirror_position *at, struct buf *page, bool *done, unsigned *share,
                    struct err *err)
{
    struct paging p = {.image = i, .err = err};
    size_t start = page->len;
    *done = false;
    *share = 0;
    if (!mirror_compose_place(&i->origin, side, at, &p.place))
        return err_set(err, ERR_CONFLICT,
                       "the cluster, in the role %s at version %" PRIu64
                       ", was not converted from these files, which have the revisions %" PRIu64
                       " to %" PRIu64,
                       mirror_role_names[side->role], side->version, i->origin.floor,
                       i->origin.present);
    *share = share_of(i, &p.place);
    *done = p.place.stage == MIRROR_STAGE_DONE;
    if (*done)
        return 0;
    mirror_compose_begin(&p.composer, &i->origin, side, at, &i->limits, page);
    (p.place.stage == MIRROR_STAGE_EVENTS ? add_events : add_copy)(&p);
    p.code = p.code ? p.code : scratch_status(i->scratch, err);
    if (p.code != 0) {
        page->len = start;
        return p.code;
    }
    mirror_compose_end(&p.composer);
    remember_end(i, &p);
    i->copied_bytes += side->revision >= i->counted_revision ? page->len - start : 0;
    i->counted_revision = side->revision + 1;
    return 0;
}
