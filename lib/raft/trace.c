/* The ring buffers of recent decisions, and their formatting as sentences (trace_table.h). */
#include <string.h>

#include "lib/raft/raft_internal.h"

/* These decisions recur constantly under load or on a bad link. They are not moved to the older
 * ring, so that they cannot displace the record of elections. */
static const bool routine[TRACE_DECISIONS] = {
    [TRACE_APPEND_TAKEN] = true, [TRACE_APPEND_GAP] = true,  [TRACE_REPLIES_FULL] = true,
    [TRACE_PIPELINE] = true,     [TRACE_PROBE] = true,       [TRACE_REFUSAL_STALE] = true,
    [TRACE_APPEND_LOST] = true,  [TRACE_UNREACHABLE] = true, [TRACE_COMPACTED] = true,
    [TRACE_RELAY_TAKEN] = true,
};

void raft_trace_add(struct raft *r, enum raft_decision decision, raft_id peer, uint64_t a,
                    uint64_t b, uint64_t c, uint64_t d)
{
    struct raft_trace *t = &r->traces[r->trace_number % RAFT_TRACE_MAX];
    if (r->trace_number >= RAFT_TRACE_MAX && !routine[t->decision])
        r->older_traces[r->trace_older++ % RAFT_TRACE_OLDER_MAX] = *t;
    t->number = ++r->trace_number;
    t->now_us = r->now_us;
    t->decision = (uint16_t)decision;
    t->term = r->term;
    t->peer = peer;
    t->a = a;
    t->b = b;
    t->c = c;
    t->d = d;
}

/* Copies the newest decisions of a ring, oldest first. `written` is the total number ever added
 * to it. */
static uint32_t read_ring(const struct raft_trace *ring, uint32_t size, uint64_t written,
                          uint64_t after, struct raft_trace *out, uint32_t max)
{
    uint32_t there = written < size ? (uint32_t)written : size, count = 0;
    while (count < there && count < max && ring[(written - count - 1) % size].number > after)
        count++;
    for (uint32_t i = 0; i < count; i++)
        out[i] = ring[(written - count + i) % size];
    return count;
}

uint32_t raft_trace_read(const struct raft *r, uint64_t after, struct raft_trace *out, uint32_t max)
{
    struct raft_trace last[RAFT_TRACE_MAX];
    uint32_t recent = read_ring(r->traces, RAFT_TRACE_MAX, r->trace_number, after, last, max);
    uint32_t older =
        read_ring(r->older_traces, RAFT_TRACE_OLDER_MAX, r->trace_older, after, out, max - recent);
    memcpy(out + older, last, recent * sizeof(last[0]));
    return older + recent;
}

/* ---- sentences ---- */

static const char *const sentences[] = {"nothing",
#define SENTENCE_(name, sentence) sentence,
                                        RAFT_TRACE_TABLE(SENTENCE_)
#undef SENTENCE_
};

const char *raft_trace_kind(const struct raft_trace *t)
{
#define KIND_(name, sentence) #name,
    static const char *const kinds[] = {"NONE", RAFT_TRACE_TABLE(KIND_)};
#undef KIND_
    return kinds[t->decision < TRACE_DECISIONS ? t->decision : TRACE_NONE];
}

struct text {
    char *out;
    size_t size, len;
    const char *(*name)(void *, raft_id);
    void *name_argument;
};

static void put(struct text *t, char c)
{
    if (t->len + 1 < t->size)
        t->out[t->len] = c;
    t->len++;
}

static void put_string(struct text *t, const char *s)
{
    while (*s)
        put(t, *s++);
}

static void put_number(struct text *t, uint64_t v, unsigned base, unsigned digits_min)
{
    char digits[24];
    unsigned count = 0;
    do {
        digits[count++] = "0123456789abcdef"[v % base];
        v /= base;
    } while (v > 0 || count < digits_min);
    while (count > 0)
        put(t, digits[--count]);
}

static void put_member(struct text *t, raft_id id)
{
    const char *name = t->name && id != 0 ? t->name(t->name_argument, id) : nullptr;
    if (id == 0)
        put_string(t, "nobody");
    else if (name)
        put_string(t, name);
    else
        put_number(t, id, 16, 16);
}

static uint64_t argument(const struct raft_trace *trace, char letter)
{
    switch (letter) {
    case 'a': return trace->a;
    case 'b': return trace->b;
    case 'c': return trace->c;
    case 'd': return trace->d;
    default: return trace->term; /* {t} */
    }
}

/* Formats one placeholder. `at` points just after its opening brace. */
static void put_field(struct text *t, const struct raft_trace *trace, const char *at)
{
    if (at[0] == 'p')
        put_member(t, trace->peer);
    else if (at[1] == '}')
        put_number(t, argument(trace, at[0]), 10, 1);
    else if (at[0] == 'i')
        put_member(t, argument(trace, at[1]));
    else if (at[0] == 'm')
        put_string(t, raft_message_name((enum raft_message_type)argument(trace, at[1])));
    else
        put_string(t, raft_state_name((enum raft_state)argument(trace, at[1])));
}

static const char *skip_field(const char *at)
{
    while (*at != '}')
        at++;
    return at + 1;
}

/* Formats {?a:yes|no}: copies the chosen text, filling in its placeholders, and skips the other. */
static const char *put_choice(struct text *t, const struct raft_trace *trace, const char *at)
{
    bool yes = argument(trace, at[0]) != 0, in_first = true;
    at += 2;
    while (*at != '}') {
        if (*at == '|') {
            in_first = false;
            at++;
        } else if (*at == '{') {
            if (in_first == yes)
                put_field(t, trace, at + 1);
            at = skip_field(at);
        } else {
            if (in_first == yes)
                put(t, *at);
            at++;
        }
    }
    return at + 1;
}

size_t raft_trace_format(const struct raft_trace *t, char *out, size_t out_bytes,
                         const char *(*name)(void *, raft_id), void *name_argument)
{
    struct text text = {
        .out = out, .size = out_bytes, .name = name, .name_argument = name_argument};
    const char *at = t->decision < TRACE_DECISIONS ? sentences[t->decision] : "unknown decision";
    while (*at) {
        if (*at != '{') {
            put(&text, *at++);
        } else if (at[1] == '?') {
            at = put_choice(&text, t, at + 2);
        } else {
            put_field(&text, t, at + 1);
            at = skip_field(at);
        }
    }
    if (out_bytes > 0)
        out[text.len < out_bytes ? text.len : out_bytes - 1] = '\0';
    return text.len;
}
