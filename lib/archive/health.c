#include "lib/archive/health.h"

#include <inttypes.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/history_point.h"

/* The retention adds one to the id of a retention border, and the acceptance of a loss raises it to the next multiple of this. */
enum { BORDER_IDS_PER_ACCEPTANCE = 1 << 24 };

static uint64_t acceptances(uint64_t border_id)
{
    return border_id / BORDER_IDS_PER_ACCEPTANCE;
}

/* ---- faults ---- */

static const struct object *latest_fault(const struct line *l, uint64_t hash)
{
    const struct object *latest = nullptr;
    for (size_t i = 0; l && i < l->faults.count; i++)
        if (l->faults.at[i].id == hash &&
            (!latest || l->faults.at[i].faulty_kind > latest->faulty_kind))
            latest = &l->faults.at[i];
    return latest;
}

static bool is_withdrawal(const struct object *fault)
{
    return fault->faulty_kind / FAULT_KIND_STEP % 2 == 1;
}

struct object *faults_accused(const struct line *l, const struct object *fault)
{
    const bool stands =
        !is_withdrawal(fault) && latest_fault(l, fault->id)->faulty_kind == fault->faulty_kind;
    return stands ? line_find_faulty(l, fault) : nullptr;
}

int faults_record(struct archive *a, const struct line *l, const struct object *o, struct err *err)
{
    const struct object *latest = latest_fault(l, object_hash(o));
    struct object fault = {.cluster = o->cluster,
                           .line = o->line,
                           .kind = OBJECT_FAULT,
                           .index = o->index,
                           .id = object_hash(o),
                           .faulty_kind = latest ? latest->faulty_kind : o->kind};
    fault.faulty_kind += is_withdrawal(&fault) ? FAULT_KIND_STEP : 0;
    return archive_write_record(a, &fault, err);
}

int faults_withdraw(struct archive *a, const struct object *fault, struct err *err)
{
    struct object withdrawal = *fault;
    withdrawal.faulty_kind += FAULT_KIND_STEP;
    ASSERT(fault->kind == OBJECT_FAULT);
    const int code = archive_delete(a, fault, err);
    return code == ERR_FORBIDDEN ? archive_write_record(a, &withdrawal, err) : code;
}

raft_index line_first_late_entry(const struct inventory *v, const struct line *l, raft_index fork)
{
    const struct object border = branch_border(v, (struct branch){l->cluster, l->number}, nullptr);
    if (border.line != l->number)
        return 0;
    for (const struct object *o = l->logs.at;
         o < l->logs.at + l->logs.count && o->index < MIN(border.index, fork); o++) {
        const bool is_late = o->last > o->index && o->latest_ms > border.latest_ms;
        if (is_late && (o->last < border.index || o->last >= fork))
            return o->index + 1;
    }
    return 0;
}

int faults_record_fork(struct archive *a, const struct inventory *v, const struct line *l,
                       raft_index index, struct err *err)
{
    const raft_index late = line_first_late_entry(v, l, index);
    struct object fork = {.cluster = l->cluster,
                          .line = l->number,
                          .kind = OBJECT_FORK,
                          .index = late != 0 ? late : index,
                          .id =
                              branch_border(v, (struct branch){l->cluster, l->number}, nullptr).id};
    return archive_write_record(a, &fork, err);
}

static void mark(struct line *l, struct object *o, enum object_flaw flaw, struct err *first)
{
    for (size_t i = 0; o->kind == OBJECT_PART && i < l->bases.count; i++) {
        struct object *base = &l->bases.at[i];
        if (base->id == o->id && !base->unusable)
            base->unusable = flaw;
    }
    o->unusable = o->unusable ? o->unusable : flaw;
    if (first->code == 0)
        object_describe_flaw(o, first);
}

void faults_mark(struct inventory *v, const struct archive_keys *keys)
{
    for (struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        struct err first = {};
        struct object *o;
        for (size_t i = 0; i < l->faults.count; i++)
            if ((o = faults_accused(l, &l->faults.at[i])) != nullptr)
                mark(l, o, FLAW_UNREADABLE, &first);
        for (o = l->bases.at; keys && o < l->terms.at; o++)
            if (o->kind != OBJECT_PART && !archive_keys_find(keys, o->key))
                mark(l, o, FLAW_KEY, &first);
        line_drop_unusable(l, &first);
    }
}

static bool has_unexplained_loss(const struct inventory *v)
{
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        const struct branch b = {l->cluster, l->number};
        if (l->damage.code != 0 || inventory_branch_end(v, b.cluster, b.line) != l)
            continue;
        const struct object border = branch_border(v, b, nullptr);
        if (branch_judge(v, b, &border, &(struct err){}) == ERR_CORRUPT)
            return true;
    }
    return false;
}

/* A listing may have passed the former retention border just before a retention began. */
int faults_read_inventory(struct inventory *v, struct archive *a, const struct digest *cluster,
                          const struct archive_keys *keys, struct err *err)
{
    int code = inventory_read(v, a, cluster, err);
    if (code == 0 && has_unexplained_loss(v))
        code = inventory_read(v, a, cluster, err);
    if (code == 0)
        faults_mark(v, keys);
    return code;
}

/* ---- the retention border ---- */

struct object border_at(const struct object *base)
{
    return (struct object){.cluster = base->cluster,
                           .line = base->line,
                           .kind = OBJECT_BORDER,
                           .index = base->index,
                           .latest_ms = base->latest_ms};
}

/* An idle cluster has several bases with one index. */
static bool precedes(const struct object *o, const struct object *border)
{
    if (o->line != border->line)
        return o->line < border->line;
    return o->index != border->index ? o->index < border->index : o->latest_ms < border->latest_ms;
}

bool object_is_retained(const struct object *o, const struct object *border)
{
    if (o->kind != OBJECT_LOG || o->line != border->line)
        return !precedes(o, border);
    return o->last > border->index ||
           (o->last == border->index && o->latest_ms > border->latest_ms);
}

uint64_t border_count_days(const struct inventory *v, const struct object *border, const bool *kept)
{
    uint64_t days = 0, last_day = UINT64_MAX;
    for (size_t i = 0; i < v->objects.count; i++) {
        const struct object *o = &v->objects.at[i];
        if (o->kind != OBJECT_BASE || !object_is_in_branch(o, border->cluster, border->line) ||
            !precedes(o, border) || o->unusable || (kept && !kept[i]))
            continue;
        if (o->latest_ms / DAY_MS != last_day)
            days++;
        last_day = o->latest_ms / DAY_MS;
    }
    return days;
}

/* Only 0.4.0, which recorded no terms, deletes objects without a retention border. Any later line therefore still counts. */
static const struct line *first_promised_line(const struct inventory *v, struct branch b)
{
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++)
        if (l->number < b.line && l->bases.count > 0 && l->terms.count > 0 &&
            object_is_in_branch(l->bases.at, b.cluster, b.line))
            return l;
    return inventory_line(v, b.cluster, b.line);
}

static struct object assume_border(const struct inventory *v, struct branch b)
{
    const struct line *l = first_promised_line(v, b);
    if (!l || l->bases.count == 0)
        return (struct object){};
    const struct object *base = l->bases.at;
    while (base < line_last_base(l) && (l->logs.count == 0 || base->index < l->logs.at->index))
        base++;
    struct object border = border_at(base);
    border.days = border_count_days(v, &border, nullptr);
    return border;
}

/* Two archivers may write retention borders for one base at once. The one that has fewer days is about to delete the others. */
static bool supersedes(const struct object *o, const struct object *border)
{
    if (precedes(o, border) || precedes(border, o))
        return precedes(border, o);
    return o->id != border->id ? o->id > border->id : o->days <= border->days;
}

struct object branch_border(const struct inventory *v, struct branch b, const struct object *known)
{
    struct object border = {};
    if (known && known->id > 0 && object_is_in_branch(known, b.cluster, b.line))
        border = *known;
    for (const struct object *o = v->objects.at; o < v->objects.at + v->objects.count; o++)
        if (o->kind == OBJECT_BORDER && object_is_in_branch(o, b.cluster, b.line) &&
            supersedes(o, &border))
            border = *o;
    return border.index > 0 ? border : assume_border(v, b);
}

/* ---- the judgement ---- */

static const struct recovery_window *last_window(const struct line *l)
{
    return l && l->window_count > 0 ? &l->windows[l->window_count - 1] : nullptr;
}

/* A line may have ended before it got a base. */
static const struct recovery_window *window_before_line(const struct inventory *v, struct branch b,
                                                        const struct object *border)
{
    const struct recovery_window *w = nullptr;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++)
        if (l->number >= border->line && l->number < b.line && l->window_count > 0 &&
            object_is_in_branch(l->bases.at, b.cluster, b.line))
            w = last_window(l);
    return w;
}

static const char *time_text(uint64_t time_ms, char out[HISTORY_POINT_TEXT_BYTES])
{
    return history_point_text(HISTORY_POINT_TIME | time_ms, out);
}

static int judge_forks(const struct inventory *v, struct branch b, const struct object *border,
                       struct err *err)
{
    for (const struct object *o = v->objects.at; o < v->objects.at + v->objects.count; o++)
        if (o->kind == OBJECT_FORK && object_is_in_branch(o, b.cluster, b.line) &&
            acceptances(o->id) >= acceptances(border->id))
            return err_set(err, ERR_CORRUPT,
                           "two clusters with one id have written the log from entry %" PRIu64
                           " on, so that part cannot be restored",
                           o->index);
    return 0;
}

bool border_follows_fork(const struct object *border, const struct line *l)
{
    return l && l->forks.count > 0 && border->line == l->number &&
           border->index >= l->forks.at->index;
}

static int judge_objects(const struct inventory *v, struct branch b, const struct object *border,
                         struct err *err)
{
    for (const struct object *o = v->objects.at; o < v->objects.at + v->objects.count; o++) {
        if (!object_is_in_branch(o, b.cluster, b.line))
            continue;
        if (o->unusable && (o->kind == OBJECT_BASE || o->kind == OBJECT_LOG) &&
            object_is_retained(o, border))
            return object_describe_flaw(o, err);
    }
    return 0;
}

static int judge_period(const struct inventory *v, struct branch b, const struct object *border,
                        struct err *err)
{
    const struct line *l = inventory_line(v, b.cluster, b.line);
    const struct recovery_window *w = last_window(l);
    const struct recovery_window *before = window_before_line(v, b, border);
    char from[HISTORY_POINT_TEXT_BYTES], to[HISTORY_POINT_TEXT_BYTES] = "the next base";
    if (w && w->last == l->last && !precedes(border, w->bases.at))
        return 0;
    if (w && w->last == l->last)
        time_text(w->bases.at->latest_ms, to);
    if (before && (!l || l->window_count <= 1) && (!w || w->last == l->last))
        return err_set(err, ERR_COMPACTED, "there is a gap from %s to %s",
                       time_text(before->until_ms, from), to);
    before = w && w->last < l->last ? w : w && w > l->windows ? w - 1 : nullptr;
    const bool follows_border = before && before->until_ms > border->latest_ms;
    return err_set(err, ERR_CORRUPT,
                   "objects are missing, so the moments from %s to %s cannot be restored",
                   time_text(follows_border ? before->until_ms : border->latest_ms, from), to);
}

int branch_judge(const struct inventory *v, struct branch b, const struct object *border,
                 struct err *err)
{
    char time[HISTORY_POINT_TEXT_BYTES];
    int code = judge_forks(v, b, border, err);
    if (code != 0 || border_follows_fork(border, inventory_line(v, b.cluster, b.line)))
        return code;
    if (border->index == 0)
        return err_set(err, ERR_NOT_FOUND, "there is no base yet");
    code = judge_objects(v, b, border, err);
    code = code ? code : judge_period(v, b, border, err);
    if (code != 0)
        return code;
    const struct object *last = line_last_base(inventory_line(v, b.cluster, b.line));
    if (last->verdict >= BASE_FAILED && precedes(border, last))
        return err_set(err, ERR_CORRUPT, "the verification of %s has failed",
                       time_text(last->latest_ms, time));
    const uint64_t days = border_count_days(v, border, nullptr);
    if (days < border->days)
        return err_set(err, ERR_CORRUPT,
                       "%" PRIu64 " of the %" PRIu64
                       " daily bases before %s are missing or damaged",
                       border->days - days, border->days, time_text(border->latest_ms, time));
    return 0;
}

int line_judge(const struct inventory *v, const struct line *l, struct err *err)
{
    const struct branch b = {l->cluster, l->number};
    if (inventory_branch_end(v, b.cluster, b.line) != l)
        return 0;
    const struct object border = branch_border(v, b, nullptr);
    return branch_judge(v, b, &border, err);
}

bool line_damage_is_past(const struct inventory *v, const struct line *l)
{
    const struct branch b = {l->cluster, inventory_branch_end(v, l->cluster, l->number)->number};
    const struct object border = branch_border(v, b, nullptr);
    return border.id > 0 && branch_judge(v, b, &border, &(struct err){}) == 0;
}

/* 0.4.0 recorded neither terms nor ends. */
bool line_is_current(const struct inventory *v, const struct line *l)
{
    for (const struct object *end = l->ends.at; end < l->ends.at + l->ends.count; end++)
        if (end->index >= l->last && end->latest_ms >= l->latest_ms)
            return false;
    for (const struct line *other = v->lines; other < v->lines + v->line_count; other++)
        if (other != l &&
            (digest_equal(other->cluster, l->cluster)
                 ? other->latest_ms > l->latest_ms
                 : other->bases.count > 0 && other->bases.at->latest_ms >= l->latest_ms))
            return false;
    return l->terms.count > 0;
}

bool branch_next_border(const struct inventory *v, struct branch b, struct object *border)
{
    const struct line *l = inventory_line(v, b.cluster, b.line);
    const struct recovery_window *w = last_window(l);
    const uint64_t id = (acceptances(border->id) + 1) * BORDER_IDS_PER_ACCEPTANCE;
    for (size_t i = 0; w && i < w->bases.count; i++) {
        struct object next = border_at(&w->bases.at[i]);
        next.id = id;
        next.days = border_count_days(v, &next, nullptr);
        if (!precedes(&next, border) && branch_judge(v, b, &next, &(struct err){}) == 0) {
            *border = next;
            return true;
        }
    }
    if (!l || l->forks.count == 0)
        return false;
    /* A line with a fork gets no further base, so its retention border moves to its end. */
    const raft_index index = border_follows_fork(border, l) ? border->index : l->forks.at->index;
    const uint64_t latest_ms = border->latest_ms > l->latest_ms ? border->latest_ms : l->latest_ms;
    *border = border_at(&(struct object){
        .cluster = l->cluster, .line = l->number, .index = index, .latest_ms = latest_ms});
    border->id = id;
    return true;
}
