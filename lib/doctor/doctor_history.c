/* The note on a history that its size has cut short. It is no finding, because any benchmark causes it, and because it is
 * no reason to stop a rolling restart. */
#include "lib/base/printable.h"
#include "lib/doctor/doctor_internal.h"

enum { NOTE_BYTES = 4096, NAME_BYTES = 160, NAMES_OF_A_KIND = 3, LEAST_PERCENT = 10 };

static void put_heaviest(const struct api_writers *w, struct buf *note)
{
    unsigned named[WRITER_KINDS] = {}, all = 0;
    char name[NAME_BYTES], period[AMOUNT_BYTES];
    for (size_t i = 0; i < w->by[WRITER_BYTES].count; i++) {
        const struct api_writer *row = &w->by[WRITER_BYTES].rows[i];
        const unsigned percent = writer_percent(w, row, WRITER_BYTES);
        if ((all > 0 && percent < LEAST_PERCENT) || row->kind == WRITER_FORWARDER ||
            named[row->kind]++ >= NAMES_OF_A_KIND)
            continue;
        if (all++ == 0)
            buf_printf(note, "; most bytes of the last %s:", rounded_time(w->period_ms, period));
        buf_printf(note, "%s %s %s (%u%%)", all > 1 ? "," : "", writer_kind_names[row->kind],
                   printable_quote(writer_name(row), name, sizeof(name)), percent);
    }
}

/* Adds a note if the history is too short. The report of a node names no writers if there are
 * users, because viewers with different rights share it. */
static void note_history(struct doctor *d, int code, const char *shard_url)
{
    struct api_writers w;
    struct buf note;
    struct err ignored;
    char age[AMOUNT_BYTES], wanted[AMOUNT_BYTES], size[AMOUNT_BYTES];
    if (writers_decode(code, &d->reply, &w, &ignored) != 0 || !w.history.is_short)
        return;
    buf_init(&note, NOTE_BYTES);
    buf_printf(
        &note,
        "the history%s%s reaches back only %s instead of %s, because it is limited to %s, so "
        "older changes cannot be undone or watched",
        shard_url ? " of the shard at " : "", shard_url ? shard_url : "",
        rounded_time(w.history.age_ms, age), rounded_time(w.history.age_limit_ms, wanted),
        rounded_size(w.history.bytes_limit, size));
    if (w.totals[WRITER_BYTES] < w.history.bytes / 100 * LEAST_PERCENT)
        buf_append_str(&note,
                       "; the writes that have caused this are older than the leader's count");
    else if (!d->options.inside || !d->options.inside->auth_enabled)
        put_heaviest(&w, &note);
    doctor_put_advice(d, "",
                      "; slow down the writers that raftkv-ctl top shows to an administrator, "
                      "or {more history}",
                      &note);
    doctor_note(d, CAUSE_HISTORY_SHORT, (const char *)note.data);
    buf_release(&note);
}

void doctor_note_history(struct doctor *d)
{
    struct err err;
    if (d->leader)
        note_history(d, doctor_ask(d, d->leader, client_fetch_from, "/writers", &err), nullptr);
    for (size_t i = 1; d->shards && i < d->shards->count; i++) {
        const struct shard *s = d->shards->list[i];
        if (shard_is_serving(s) && s->leads)
            note_history(d, client_fetch_from(s->client, s->at, "/writers", &d->reply, &err),
                         shard_url(s));
    }
}
