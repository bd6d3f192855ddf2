/* Formats the records and the report of a ledger as text. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/check/history/check_internal.h"
#include "lib/check/history/ledger/ledger_internal.h"

enum { SHOWN_ITEMS = 8, QUOTED_BYTES = 512 };

const char *const ledger_kind_names[LEDGER_KINDS] = {
    "about", "txn", "put", "delete", "add", "lock", "grant", "renew", "revoke", "watch", "events"};
const char *const item_op_names[ITEM_GET + 1] = {nullptr, "put", "delete", "add", "get"};

/* ---- parts of messages ---- */

static struct words quoted(const struct intern *in, uint32_t id)
{
    struct words w = {"?"};
    struct buf text;
    buf_init(&text, QUOTED_BYTES);
    if (id && show_bytes(&text, intern_get(in, id)) == 0)
        snprintf(w.text, sizeof(w.text), "%.100s", (const char *)text.data);
    buf_release(&text);
    return w;
}

struct words key_words(const struct judge *j, uint32_t key)
{
    return quoted(&j->h->keys, key);
}

struct words value_words(const struct judge *j, uint32_t value)
{
    return quoted(&j->h->values, value);
}

struct words watcher_words(const struct judge *j, const struct ledger_stream *s)
{
    return quoted(&j->l->watchers, s->watcher);
}

struct words change_words(const struct judge *j, const struct change *c)
{
    struct words w;
    char lease[40] = "";
    if (c->lease)
        snprintf(lease, sizeof(lease), " with lease %" PRIu64, c->lease);
    snprintf(w.text, sizeof(w.text), "%s%s%.100s%s",
             c->expired   ? "an expiry"
             : c->deleted ? "a delete"
                          : "a put",
             c->value ? " of " : "", c->value ? value_words(j, c->value).text : "", lease);
    return w;
}

struct words state_words(const struct judge *j, const struct change *c)
{
    struct words w = {"was absent"};
    if (change_present(c))
        snprintf(w.text, sizeof(w.text), "had version %" PRIu64 "%s%.100s", c->version,
                 c->value ? " and the value " : "", c->value ? value_words(j, c->value).text : "");
    return w;
}

/* ---- records ---- */

struct printer {
    const struct history *h;
    struct buf *out;
    int code;
};

static void put_text(struct printer *p, const char *text)
{
    p->code = p->code ? p->code : buf_append_str(p->out, text);
}

/* These two print nothing for a field that is 0. */
static void put_number(struct printer *p, const char *lead, uint64_t number)
{
    if (number > 0 && p->code == 0)
        p->code = buf_printf(p->out, "%s%" PRIu64, lead, number);
}

static void put_string(struct printer *p, const char *lead, const struct intern *in, uint32_t id)
{
    if (id == 0)
        return;
    put_text(p, lead);
    p->code = p->code ? p->code : show_bytes(p->out, intern_get(in, id));
}

static void put_item(struct printer *p, const struct ledger_item *item, bool in_reply)
{
    bool has_op = item->op != ITEM_NO_OP && item->op <= ITEM_GET;
    bool absent = has_op ? item->flag == ANSWER_NO
                         : item->version == 0 && (in_reply || item->op == ITEM_HAS_VERSION);
    put_text(p, has_op ? item_op_names[item->op] : "");
    put_string(p, has_op ? " " : "", &p->h->keys, item->key);
    put_string(p, " = ", &p->h->values, item->value);
    if (item->op == ITEM_ADD && !in_reply && p->code == 0)
        p->code = buf_printf(p->out, " by %" PRId64, item->by);
    put_number(p, " version ", item->version);
    put_number(p, " replacing version ", item->before_version);
    put_number(p, " lease ", item->lease);
    put_number(p, " TTL in ms ", item->ttl_ms);
    put_text(p, absent ? " absent" : item->op == ITEM_IS_PRESENT ? " present" : "");
    put_text(p, item->expired ? " expired" : "");
}

static void put_part(struct printer *p, const struct ledger_record *r, enum ledger_part part)
{
    static const char *const leads[] = {" fence [", " if [", " then [", " else [", " ["};
    uint32_t count = r->parts[part].count;
    for (uint32_t i = 0; i < count && i < SHOWN_ITEMS; i++) {
        put_text(p, i > 0 ? ", " : leads[part]);
        put_item(p, item_at(p->h->ledger, r, part, i), part == PART_REPLY);
    }
    put_text(p, count > SHOWN_ITEMS ? ", …]" : count > 0 ? "]" : "");
}

static void put_stream(struct printer *p, const struct ledger_record *r)
{
    const struct ledger_stream *s = &p->h->ledger->streams[r->stream];
    put_string(p, " of ", &p->h->ledger->watchers, s->watcher);
    if (r->kind == LEDGER_EVENTS) {
        put_number(p, ", initial state at ", r->initial ? r->index : 0);
        put_part(p, r, PART_REPLY);
        put_number(p, ", next ", r->next);
        return;
    }
    put_string(p, ", key ", &p->h->keys, s->key);
    put_string(p, ", prefix ", &p->h->keys, s->prefix);
    put_string(p, ", start ", &p->h->keys, s->start);
    put_string(p, ", end ", &p->h->keys, s->end);
    if (s->from == 0 || s->from == LEDGER_NEVER)
        put_text(p, s->from == 0 ? ", from 0" : ", from now");
    else
        put_number(p, ", from ", s->from);
}

static void put_call(struct printer *p, const struct ledger_record *r)
{
    static const char *const outcomes[] = {[HISTORY_UNKNOWN] = ": outcome unknown",
                                           [HISTORY_OK] = ": ok",
                                           [HISTORY_FAIL] = ": failed"};
    put_number(p, " lease ", record_is_txn(r) ? 0 : r->lease);
    for (enum ledger_part part = PART_FENCE; part < PART_REPLY; part++)
        put_part(p, r, part);
    put_text(p, outcomes[r->outcome]);
    put_text(p, r->kind == LEDGER_TXN && r->outcome == HISTORY_OK && !r->succeeded ? ", else" : "");
    put_number(p, ", version ", r->version);
    put_number(p, ", TTL in ms ", r->ttl_ms);
    put_part(p, r, PART_REPLY);
}

int ledger_record_text(const struct history *h, uint32_t record, struct buf *out)
{
    const struct ledger_record *r = &h->ledger->records[record];
    struct printer p = {h, out, 0};
    put_text(&p, ledger_kind_names[r->kind]);
    if (r->kind == LEDGER_WATCH || r->kind == LEDGER_EVENTS)
        put_stream(&p, r);
    else if (r->kind != LEDGER_ABOUT)
        put_call(&p, r);
    put_number(&p, "; sent ", r->sent);
    put_number(&p, "; received ", r->received == LEDGER_NEVER ? 0 : r->received);
    return p.code;
}

/* ---- the report ---- */

const char *ledger_verdict_text(const struct ledger_report *report)
{
    switch (report->verdict) {
    case VERDICT_LINEARIZABLE: return "consistent";
    case VERDICT_VIOLATED: return "not consistent";
    default: return "inconclusive";
    }
}

void ledger_summary(const struct ledger_report *r, char out[LEDGER_TEXT_BYTES])
{
    snprintf(out, LEDGER_TEXT_BYTES,
             "%s: %" PRIu32 " records; transactions %" PRIu32 ", locks %" PRIu32
             ", expiries %" PRIu32 ", streams %" PRIu32 ", events %" PRIu32
             ", unknown outcomes %" PRIu32 " (%" PRIu32 " found applied)",
             ledger_verdict_text(r), r->records, r->transactions, r->locks, r->expiries, r->streams,
             r->events, r->unknown, r->unknown_applied);
}
