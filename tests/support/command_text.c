#include "tests/support/command_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"

static const char *const parts[TXN_PARTS] = {"fence", "if", "then", "else"};
static const char *const kinds[TXN_KINDS] = {"",      "version", "present", "value", "nothing",
                                             "get",   "put",     "delete",  "add",   "range",
                                             "grant", "renew",   "revoke"};
static const char *const queues[] = {"", "wait", "last", "leave"};

static int position_in(const char *const *names, int count, const char *word)
{
    for (int i = 0; word && i < count; i++)
        if (strcmp(names[i], word) == 0)
            return i;
    return -1;
}

static uint64_t number_in(const char *word)
{
    return word ? (uint64_t)strtoll(word, NULL, 10) : 0;
}

static struct slice bytes_in(const char *word)
{
    return slice_str(word && strcmp(word, "-") != 0 ? word : "");
}

static void take_setting(struct command *c, struct txn_step *step, const char *name,
                         const char *value)
{
    static const char *const names[] = {"ttl", "lease", "at", "seq", "since"};
    uint64_t *const numbers[] = {&step->ttl_ms, &step->lease, &c->cluster_time_ms, &c->seq,
                                 &c->since};
    int number = position_in(names, 5, name), queue = position_in(queues, 4, name);
    c->has_since |= strcmp(name, "since") == 0;
    if (number >= 0) {
        *numbers[number] = number_in(value);
    } else if (queue > 0) {
        c->queue = (enum command_queue)queue;
        c->waiter = number_in(value);
    } else {
        ASSERT(strcmp(name, "client") == 0);
        c->client = slice_str(value);
    }
}

static void take_step(struct command_text *t, char *text)
{
    static const char *const lone[] = {"", "set", "unset", "", "", "upgrade", "", "tick"};
    struct command *c = &t->command;
    struct txn_step step = {.part = TXN_THEN};
    const char *words[5] = {0}, **w = words;
    char *rest;
    for (char *word = strtok_r(text, " ", &rest); word; word = strtok_r(NULL, " ", &rest)) {
        char *value = strchr(word, '=');
        if (value) {
            *value = '\0';
            take_setting(c, &step, word, value + 1);
        } else if (position_in(parts, TXN_PARTS, word) >= 0) {
            step.part = (enum txn_part)position_in(parts, TXN_PARTS, word);
        } else if (w < words + 4) {
            *w++ = word;
        }
    }
    int op = position_in(lone, COMMAND_TICK + 1, words[0]);
    c->op = op > 0 ? (enum command_op)op : COMMAND_TXN;
    if (c->op == COMMAND_TICK) {
        c->keep_ms = words[1] ? number_in(words[1]) : UINT64_MAX;
        c->keep_bytes = words[2] ? number_in(words[2]) : UINT64_MAX;
    } else if (c->op != COMMAND_TXN) {
        c->key = bytes_in(words[1]);
        c->value = bytes_in(words[2]);
    } else {
        step.kind = (enum txn_kind)position_in(kinds, TXN_KINDS, words[0]);
        step.key = bytes_in(words[1]);
        if (step.kind == TXN_VERSION || step.kind == TXN_ADD)
            step.number = number_in(words[2]);
        else
            step.value = bytes_in(words[2]);
        ASSERT(txn_step_append(&t->steps, &step) == 0);
    }
}

void command_text_parse(struct command_text *t, const char *text)
{
    char *rest;
    t->command = (struct command){0};
    buf_init(&t->steps, TXN_BYTES_MAX);
    ASSERT(snprintf(t->words, sizeof(t->words), "%s", text) < (int)sizeof(t->words));
    for (char *step = strtok_r(t->words, ";", &rest); step; step = strtok_r(NULL, ";", &rest))
        take_step(t, step);
    t->command.steps = slice_of(t->steps.data, t->steps.len);
}

void command_text_release(struct command_text *t)
{
    buf_release(&t->steps);
}

void describe_row(struct buf *out, const struct row *row)
{
    buf_append(out, row->key.data, row->key.len);
    if (row->value.len > 0)
        buf_printf(out, "=%.*s", (int)row->value.len, (const char *)row->value.data);
    if (row->version > 0)
        buf_printf(out, "@%" PRIu64, row->version);
    if (row->writes > 0)
        buf_printf(out, "/%" PRIu64 "#%" PRIu64, row->created, row->writes);
    if (row->lease > 0)
        buf_printf(out, "~%" PRIu64, row->lease);
}

void describe_event(struct buf *out, const struct event *event)
{
    const struct row key_only = {.key = event->row.key};
    buf_append_str(out, event->expired ? "!" : event->deleted ? "-" : "+");
    describe_row(out, event->deleted ? &key_only : &event->row);
}

void describe_results(struct buf *out, struct slice results)
{
    struct txn_result r;
    while (txn_result_next(&results, &r)) {
        buf_printf(out, " %s(", kinds[r.kind]);
        describe_row(out, &r.row);
        if (r.number > 0)
            buf_printf(out, " %" PRIu64, r.number);
        buf_append_str(out, r.flag ? " yes)" : ")");
    }
    ASSERT(results.len == 0);
}
