/*
 * Scenario files. A scenario file is a readable script of a well-known Raft situation, together
 * with the decisions that the cores are expected to make. The script runs against a cluster of
 * real cores (cluster.h), and their decisions are compared with the expected ones.
 *
 *     # A comment is prose.
 *     cluster a b c
 *     quietly elect a
 *     propose a x
 *         a: proposes x as entry 3 of term 2
 *
 * A line that begins with # is a comment. An indented line is expected output of the command
 * above it. Any other line is a command. Rewriting a file changes only its indented lines. The
 * commands are defined in verbs.c and documented in tests/scenarios/README.md.
 *
 * A script always produces the same decisions, because seeds are fixed and time is virtual. This
 * layer never prints. A script's running time depends on how much it simulates, and each `run`
 * command is bounded.
 */
#ifndef RAFTKV_SCENARIO_SCENARIO_H
#define RAFTKV_SCENARIO_SCENARIO_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/check/sim/sim.h"

enum {
    SCENARIO_FILE_BYTES = 1 << 20,
    SCENARIO_OUTPUT_BYTES = 8 << 20, /* maximum size of a rewritten file, and of a diff */
    SCENARIO_BREACH_BYTES = 1024,
    SCENARIO_MESSAGES_MAX = 400, /* messages recorded for one step */
    SCENARIO_FIELDS_BYTES = 128,
};

struct scenario_result {
    struct buf text; /* the file with the actual output in place of the expected output */
    struct buf diff; /* empty if everything was as expected */
    uint32_t commands, differences;
    /* The first violation, with its file and line; empty if there was none. */
    char breach[SCENARIO_BREACH_BYTES];
};

void scenario_result_init(struct scenario_result *result);
void scenario_result_release(struct scenario_result *result);
/* Runs the script in `text`; `file` is its name for messages. Returns 0 even if the output
 * differs from the expected output. Otherwise returns ERR_BAD_REQUEST for an invalid script,
 * with "file:line: reason" in `err`; ERR_TOO_LARGE; or ERR_IO if `simulate` could not create its
 * process or temporary file. */
int scenario_run(const char *file, struct slice text, struct scenario_result *result,
                 struct err *err);

/* Runs the simulator with `setup`. `result->text` receives the run's story: a scenario file that
 * describes the run and repeats it. */
int scenario_story(const struct sim_setup *setup, struct scenario_result *result, struct err *err);

/* ---- showing a script to a viewer ---- */

/* A message that was delivered or lost. */
struct scenario_message {
    uint32_t from, to; /* node ids */
    const char *type;
    char fields[SCENARIO_FIELDS_BYTES]; /* for example "term 2, granted" */
    bool reply, heartbeat, lost;
    size_t said_from, said_to; /* the range of `said` that holds the receiver's decisions */
};

/* A command that has run. */
struct scenario_step {
    struct slice command;
    bool quietly;
    bool begins;                   /* it starts a new cluster */
    bool prepares;                 /* it sets up the cluster before anything happens */
    bool tabulates;                /* it is the command `state` */
    struct slice said;             /* its output, one event per line */
    struct slice state;            /* the table of `state` after the command */
    const struct cluster *cluster; /* NULL for `simulate`, which has only `said` */
    struct scenario_message messages[SCENARIO_MESSAGES_MAX];
    uint32_t message_count;
    /* messages not recorded: idle heartbeats of a long step, and those that did not fit */
    uint64_t left_out;
};

struct scenario_viewer {
    void (*prose)(void *argument, struct slice lines); /* comments and empty lines, verbatim */
    void (*step)(void *argument, const struct scenario_step *step);
    /* Optional. Called before the command `next`, and at the end with an empty `next`. Returns a
     * command to run first, "" to continue, or NULL to stop. `complaint` says why the previous
     * answer was rejected, or is NULL. */
    const char *(*ask)(void *argument, struct slice next, const char *complaint);
    void *argument;
};

/* Like scenario_run, and also reports each step to the viewer. The viewer gets the decisions as
 * plain sentences (sentences.h), while `result` has the same terse lines as without a viewer. */
int scenario_play(const char *file, struct slice text, const struct scenario_viewer *viewer,
                  struct scenario_result *result, struct err *err);

#endif
