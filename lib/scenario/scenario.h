/*
 * Scenario files: a well-known situation as a script that reads like prose, and what the cores
 * decide in it, as sentences. The script is run against the real core (a cluster of them, see
 * cluster.h) and what is decided is compared with what stands in the file.
 *
 *     # A comment is prose.
 *     cluster a b c
 *     quietly elect a
 *     propose a x
 *         a: proposes x as entry 3 of term 2
 *
 * A line that begins with # is a comment, an indented one is expected of the command above it, any
 * other is a command; what is not indented stands as the author wrote it. The commands are the rows
 * of verbs.c and stand with their meaning in raftkv-scenario(7).
 *
 * The same script gives the same decisions always: seeds are fixed, time is virtual. Nothing here
 * prints; a script costs what it simulates (its `run` commands are bounded).
 */
#ifndef RAFTKV_SCENARIO_SCENARIO_H
#define RAFTKV_SCENARIO_SCENARIO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/sim/sim.h"

enum {
    SCENARIO_FILE_BYTES = 1 << 20,
    SCENARIO_OUTPUT_BYTES = 8 << 20, /* of a file as it would be rewritten, and of a difference */
    SCENARIO_BREACH_BYTES = 1024,
    SCENARIO_MESSAGES_MAX = 400, /* of a step */
    SCENARIO_FIELDS_BYTES = 128,
};

struct scenario_result {
    struct buf text; /* the file with what was decided in the place of what was expected */
    struct buf diff; /* empty: as expected */
    uint32_t commands, differences;
    char breach[SCENARIO_BREACH_BYTES]; /* the first invariant that did not hold, with file and
                                           line; empty: all held */
};

void scenario_result_init(struct scenario_result *result);
void scenario_result_release(struct scenario_result *result);
/* Runs the script in `text`; `file` names it in what is told. Returns 0, also when it went
 * otherwise than expected; ERR_BAD_REQUEST: not a script, `err` says "file:line: why";
 * ERR_TOO_LARGE; ERR_IO: `simulate` got no process or file. */
int scenario_run(const char *file, struct slice text, struct scenario_result *result,
                 struct err *err);

/* Runs a script that simulates this run: `result->text` is its story, as a scenario file. */
int scenario_story(const struct sim_setup *setup, struct scenario_result *result, struct err *err);

/* ---- with an audience ---- */

/* A message that arrived, or was lost. */
struct scenario_message {
    uint32_t from, to; /* ids */
    const char *type;
    char fields[SCENARIO_FIELDS_BYTES]; /* "term 2, granted" */
    bool reply, heartbeat, lost;
    size_t said_from, said_to; /* the part of `said` that its receiver decided */
};

/* A command that has run. */
struct scenario_step {
    struct slice command;
    bool quietly;
    bool begins;                   /* a cluster */
    bool prepares;                 /* nothing has happened in it yet */
    bool tabulates;                /* it is `state` */
    struct slice said;             /* what it brought about, a line each */
    struct slice state;            /* the table of `state` after it */
    const struct cluster *cluster; /* NULL: it is `simulate`, and has only `said` */
    struct scenario_message messages[SCENARIO_MESSAGES_MAX];
    uint32_t message_count;
    uint64_t left_out; /* idle heartbeats of a long step, and messages that found no room */
};

struct scenario_viewer {
    void (*prose)(void *argument, struct slice lines); /* comments and empty lines, as they stand */
    void (*step)(void *argument, const struct scenario_step *step);
    /* May be NULL. Called before the command `next`, and at the end with an empty one. Returns a
     * command to run first, "" to go on, or NULL to stop. `complaint` says why the last answer was
     * refused, or is NULL. */
    const char *(*ask)(void *argument, struct slice next, const char *complaint);
    void *argument;
};

/* As scenario_run, and tells the viewer. */
int scenario_play(const char *file, struct slice text, const struct scenario_viewer *viewer,
                  struct scenario_result *result, struct err *err);

#endif
