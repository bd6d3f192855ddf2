/*
 * Commands and their results as short texts, for tests that are tables.
 *
 * A command is one of "upgrade [FORMAT]", "tick [KEEP_MS KEEP_BYTES]", "step" (of an index), "set KEY VALUE" and
 * "unset KEY" (a lone put and delete), or a transaction. That is a list of steps separated by ";". A
 * step is "fence", "if" or "else" (or nothing, for "then"), a kind, and its arguments:
 *
 *   version KEY N   present KEY   value KEY V   nothing   get KEY   put KEY V   delete KEY
 *   add KEY N       range START END ("-" is unbounded)    grant     renew       revoke
 *   compact V       advance V     clear SPAN    read SPAN (a TXN_RANGE)
 *   compare SPAN FIELD RELATION OPERAND         { STEPS } (a nested transaction)
 *   index NAME PREFIX PATH TYPE ("-" is empty)  index NAME (drops it)
 *   places WAITER[:LEASE]… (up to four)
 *
 * A span is "KEY", "KEY..END" or "KEY..". The fields are KEY, WRITES, CREATED, VERSION, VALUE and
 * LEASE, and the relations are "is", "above", "below" and "not". The flags are "former", "keep_value"
 * and "keep_lease", and an addition "inherit". A read may have a field as its order, "descending", "keys", "count", of=V (the
 * version), limit=N, min=V, max=V, min_created=V and max_created=V.
 *
 * These words may stand anywhere: ttl=MS and lease=ID for the step; at=MS (the cluster time),
 * client=NAME, seq=N, since=V, and wait=ID, last=ID or leave=ID for the command.
 */
#ifndef RAFTKV_TESTS_SUPPORT_COMMAND_TEXT_H
#define RAFTKV_TESTS_SUPPORT_COMMAND_TEXT_H

#include "lib/kv/txn/txn.h"
#include "lib/kv/watch/history.h"

struct command_text {
    struct command command;
    char words[512];
    struct buf steps;
};

void command_text_parse(struct command_text *t, const char *text);
void command_text_release(struct command_text *t);

/* Appends "key=value@version", then "/created#writes" and "~lease" if they are set. */
void describe_row(struct buf *out, const struct row *row);
/* Appends "+row" for a put, and "-key" for a delete, or "!key" if it has expired; then ":step", unless
 * that is 0. */
void describe_event(struct buf *out, const struct event *event);
/* Appends each result after a space. */
void describe_results(struct buf *out, struct slice results);

#endif
