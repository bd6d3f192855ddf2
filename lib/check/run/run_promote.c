/*
 * The end of a run with --promote. The link between the sites is cut, and the standby is promoted while
 * the old primary still takes writes. Once the link is back, the old primary must stop. Each write that it
 * acknowledged must then be either in the promoted cluster or among its own lost writes.
 *
 * These writes are not part of the history, because a promotion is not linearizable. Each has a key of its
 * own, which ends with the write's number.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/run_internal.h"
#include "lib/json/client_replies.h"
#include "lib/json/walk.h"
#include "lib/net/http/http_server.h"

enum {
    WRITES_MAX = 4096,
    BURST = 20,
    BURSTS_BEFORE_CUT = 8, /* they take longer than the standby's lag, so that it has some */
    BURST_PAUSE_MS = 40,
    PUT_MS = 500,
    READ_MS = 10000,
    LOST_LIMIT = 50, /* small, so that the cursor is used */
    PATH_BYTES = 4096,
};

struct write {
    enum record_end end;
    uint64_t version;    /* if it was acknowledged */
    uint64_t kept, lost; /* its version in the promoted cluster and among the lost writes, or 0 */
};

struct promotion {
    struct run *run;
    unsigned old_site;
    struct client *old, *promoted;
    struct client_reply reply;
    char prefix[WORKLOAD_KEY_BYTES];
    struct write writes[WRITES_MAX];
    unsigned count;
    /* While a page is read: the fields of its present item, and those of the page itself. */
    bool reads_lost, complete;
    int64_t number, version;
    struct buf cursor;
};

/* ---- writing ---- */

static struct slice key_of(const struct promotion *p, unsigned number, char out[RUN_TEXT_BYTES])
{
    snprintf(out, RUN_TEXT_BYTES, "%s%u", p->prefix, number);
    return slice_str(out);
}

static const struct write *write_one(struct promotion *p, struct client *client, bool plain)
{
    char text[RUN_TEXT_BYTES];
    struct slice key = key_of(p, p->count, text);
    ASSERT(p->count < WRITES_MAX);
    struct write *w = &p->writes[p->count++];
    int code = plain ? client_put_plain(client, key, key, &p->reply, nullptr)
                     : client_put(client, key, key, CONDITION_NONE, 0, &p->reply, nullptr);
    w->end = record_end_of(true, code, &p->reply);
    w->version = code == 0 ? p->reply.version : 0;
    return w;
}

/* Every other write is plain, because those are answered before they are applied. */
static void write_burst(void *promotion)
{
    struct promotion *p = promotion;
    for (unsigned i = 0; i < BURST && p->count < WRITES_MAX - BURST; i++)
        if (write_one(p, p->old, i % 2)->end != RECORD_OK)
            return;
}

static void heal_and_write(void *promotion)
{
    struct promotion *p = promotion;
    proxy_heal(p->run->fleet.proxy);
    write_burst(p);
}

/* ---- finding the writes ---- */

static bool ends_with(const char *path, const char *end)
{
    return strlen(path) >= strlen(end) && strcmp(path + strlen(path) - strlen(end), end) == 0;
}

/* Reads a page of a scan or of the lost writes. An item is noted once its key and version are known. */
static int read_field(void *promotion, const char *path, struct slice text)
{
    struct promotion *p = promotion;
    size_t skip = strlen(p->prefix);
    if (strcmp(path, "complete") == 0)
        p->complete = slice_compare(text, slice_str("true")) == 0;
    if (strcmp(path, "next") == 0 && slice_compare(text, slice_str("null")) != 0)
        return target_encode(text, true, &p->cursor);
    if (ends_with(path, "].version") && !reply_integer(text, &p->version))
        return ERR_BAD_REQUEST;
    if (ends_with(path, "].key") &&
        (text.len <= skip || memcmp(text.data, p->prefix, skip) != 0 ||
         !reply_integer(slice_of(text.data + skip, text.len - skip), &p->number)))
        p->number = WRITES_MAX; /* a key of the load, whose lease has ended */
    if (p->number < 0 || p->version < 0)
        return 0;
    if (p->number < WRITES_MAX)
        *(p->reads_lost ? &p->writes[p->number].lost : &p->writes[p->number].kept) =
            (uint64_t)p->version;
    p->number = p->version = -1;
    return 0;
}

static bool read_pages(struct promotion *p, bool lost)
{
    char path[PATH_BYTES];
    struct client *client = lost ? p->old : p->promoted;
    struct err err = {.text = "the reply is malformed"};
    int code;
    p->reads_lost = lost;
    p->number = p->version = -1;
    client_set_timeout(client, READ_MS);
    do {
        const char *from = p->cursor.len > 0 ? "&cursor=" : lost ? "" : "&prefix=";
        snprintf(path, sizeof(path), "%s?limit=%d%s%s", lost ? "/mirror/lost" : "/kv", LOST_LIMIT,
                 from,
                 p->cursor.len > 0 ? (const char *)p->cursor.data
                 : lost            ? ""
                                   : p->prefix);
        buf_clear(&p->cursor);
        code = client_read(client, path, &p->reply, &err);
        if (code == 0)
            code = json_walk(slice_of(p->reply.body.data, p->reply.body.len), read_field, p, &err);
    } while (code == 0 && p->cursor.len > 0);
    if (code != 0 && !fleet_interrupted(&p->run->fleet))
        run_judge(p->run->report, RUN_VIOLATED, "after the promotion, GET %.80s failed: %s", path,
                  err.text);
    return code == 0;
}

/* ---- judging ---- */

static const char *flaw_of(const struct write *w)
{
    if (w->kept && w->lost)
        return "is in the promoted cluster, but is listed as lost";
    if (w->end == RECORD_FAIL && (w->kept || w->lost))
        return "was refused, but has been applied";
    if (w->end == RECORD_OK && !w->kept && !w->lost)
        return "was acknowledged, but is neither in the promoted cluster nor listed as lost";
    if (w->end == RECORD_OK && w->kept + w->lost != w->version)
        return "does not have the version with which it was acknowledged";
    return nullptr;
}

static void judge_writes(struct promotion *p)
{
    struct run_report *report = p->run->report;
    char key[RUN_TEXT_BYTES];
    unsigned kept = 0, lost = 0;
    if (!p->complete)
        run_judge(report, RUN_VIOLATED, "the old primary no longer has all of its lost writes");
    for (unsigned i = 0; i < p->count; i++) {
        const struct write *w = &p->writes[i];
        const char *flaw = flaw_of(w);
        key_of(p, i, key);
        if (flaw)
            run_judge(report, RUN_VIOLATED, "after the promotion, the write of %s %s", key, flaw);
        kept += w->end == RECORD_OK && w->kept;
        lost += w->end == RECORD_OK && w->lost;
    }
    snprintf(
        report->promotion, sizeof(report->promotion),
        "of the acknowledged writes, %u are in the promoted cluster, and %u are listed as lost",
        kept, lost);
}

/* The old primary must neither write nor read, and the promoted cluster must write with a new version. */
static void judge_roles(struct promotion *p)
{
    struct run_report *report = p->run->report;
    char key[RUN_TEXT_BYTES];
    uint64_t highest = 0;
    if (write_one(p, p->old, true)->end == RECORD_OK)
        run_judge(report, RUN_VIOLATED,
                  "the old primary acknowledged a write after it was deposed");
    int code = client_get(p->old, key_of(p, 0, key), false, &p->reply, nullptr);
    if (code == 0 || code == ERR_NOT_FOUND)
        run_judge(report, RUN_VIOLATED, "the old primary answered a read after it was deposed");
    for (unsigned i = 0; i < p->count; i++)
        highest = p->writes[i].version > highest ? p->writes[i].version : highest;
    client_set_timeout(p->promoted, READ_MS);
    if (write_one(p, p->promoted, false)->version <= highest && !fleet_interrupted(&p->run->fleet))
        run_judge(
            report, RUN_VIOLATED,
            "the promoted cluster took no write with a version above the old primary's %" PRIu64,
            highest);
}

static bool promote(struct promotion *p)
{
    struct run *r = p->run;
    for (unsigned i = 0; i < BURSTS_BEFORE_CUT; i++) {
        if (!fleet_wait(&r->fleet, BURST_PAUSE_MS))
            return false;
        write_burst(p);
    }
    fault_cut_site(&r->fleet, 0);
    if (!run_mirror_step(r, !p->old_site, MIRROR_PROMOTE, write_burst, p))
        return false;
    write_burst(p);
    return run_mirror_step(r, p->old_site, MIRROR_DEPOSE, heal_and_write, p);
}

void run_promote(struct run *r)
{
    struct promotion *p = mem_zalloc(sizeof(*p));
    p->run = r;
    p->old_site = r->switches.source;
    p->old = admin_client(&r->fleet, p->old_site, nullptr);
    p->promoted = admin_client(&r->fleet, !p->old_site, nullptr);
    client_set_timeout(p->old, PUT_MS);
    client_reply_init(&p->reply);
    buf_init(&p->cursor, PATH_BYTES / 2);
    snprintf(p->prefix, sizeof(p->prefix), "%spromotion/", r->load.prefix);
    if (promote(p)) {
        judge_roles(p);
        if (read_pages(p, false) && read_pages(p, true))
            judge_writes(p);
    }
    buf_release(&p->cursor);
    client_reply_release(&p->reply);
    client_free(p->promoted);
    client_free(p->old);
    mem_free(p);
}
