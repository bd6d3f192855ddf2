/* Private declarations for scenario files: parsed commands, and the state of a running script. */
#ifndef RAFTKV_SCENARIO_SCENARIO_INTERNAL_H
#define RAFTKV_SCENARIO_SCENARIO_INTERNAL_H

#include "lib/check/scenario/cluster.h"
#include "lib/check/scenario/scenario.h"

enum {
    SCENARIO_WORDS_MAX = 64, /* in one command */
    SCENARIO_LINE_BYTES = 1024,
    SCENARIO_RUN_MS_MAX = 60000, /* longest `run` or `wait` */
    SCENARIO_ENTRIES_MAX = 200,  /* entries in one `propose` */
    SCENARIO_TERM_MAX = 1000,    /* highest term in `log` */
};

struct scenario;
struct scenario_parser;
struct scenario_command;

/* One form of a command. In `usage`, lower-case words are literal. NODE, FROM, TO and OTHER are
 * node names, INDEX and COUNT are numbers, DURATION is a time, and MESSAGE is a message type.
 * VALUE… and NODE… take one or more words, and [x] is optional. */
struct scenario_verb {
    const char *usage;
    void (*run)(struct scenario *s, const struct scenario_command *command);
    bool prepares; /* it must come before anything happens in the cluster */
    bool apart;    /* it does not involve the cluster */
    /* For a command with its own parser: the syntax of the remaining words, and the function
     * that parses them, starting at word `first`. */
    const char *rest;
    int (*parse)(struct scenario_parser *p, struct scenario_command *command, uint32_t first);
};

struct scenario_command {
    const struct scenario_verb *verb;
    bool quietly; /* its output is not compared */
    uint32_t line;
    char text[SCENARIO_LINE_BYTES]; /* its words, each terminated by NUL */
    const char *words[SCENARIO_WORDS_MAX];
    uint32_t word_count;

    raft_id nodes[SCENARIO_WORDS_MAX]; /* in the order of the words */
    uint8_t group[SCENARIO_WORDS_MAX]; /* for `cut`: the partition of each node */
    uint32_t node_count;
    enum raft_message_type type; /* CLUSTER_ANY if not given */
    bool first, last;
    uint64_t number;        /* INDEX, COUNT */
    uint64_t us;            /* DURATION */
    uint32_t values, count; /* VALUE…: `count` words, starting at words[values] */

    uint32_t voters, learners, spares;        /* for `cluster` */
    raft_term terms[SCENARIO_WORDS_MAX + 1u]; /* for `log`; terminated by 0 */
    raft_term term;
    raft_id vote;
    raft_index commit;
    struct sim_setup setup; /* for `simulate` */
};

/* ---- parse.c ---- */

struct scenario_parser {
    const char *file;
    char names[CLUSTER_NODES][CLUSTER_NAME_BYTES]; /* by id, from the last `cluster` */
    uint32_t node_count, spares;
    raft_term logs[CLUSTER_NODES][SCENARIO_WORDS_MAX + 1u]; /* by id, from `log`; terminated by 0 */
    /* something has happened in the current cluster */
    bool begun;
    char why[ERR_TEXT_BYTES]; /* why the line does not match a form of its command */
    uint32_t why_at;          /* the word at which it failed; the furthest failure is reported */
};

/* Parses a line that is neither a comment nor indented. Returns 0 or ERR_BAD_REQUEST. */
int scenario_parse(struct scenario_parser *p, uint32_t line, struct slice text,
                   struct scenario_command *command, struct err *err);
/* Records why the line does not match at word `at`. Returns ERR_BAD_REQUEST. */
[[gnu::format(printf, 3, 4)]] int scenario_unfit(struct scenario_parser *p, uint32_t at,
                                                 const char *fmt, ...);
int scenario_parse_cluster(struct scenario_parser *p, struct scenario_command *c, uint32_t first);
int scenario_parse_log(struct scenario_parser *p, struct scenario_command *c, uint32_t first);
int scenario_parse_cut(struct scenario_parser *p, struct scenario_command *c, uint32_t first);

/* ---- verbs.c ---- */

extern const struct scenario_verb scenario_verbs[]; /* terminated by a row whose usage is NULL */

/* ---- network.c ---- */

void scenario_deliver_all(struct scenario *s, const struct scenario_command *command);
void scenario_deliver(struct scenario *s, const struct scenario_command *command);
void scenario_deliver_from(struct scenario *s, const struct scenario_command *command);
void scenario_deliver_to(struct scenario *s, const struct scenario_command *command);
void scenario_drop(struct scenario *s, const struct scenario_command *command);
void scenario_drop_from(struct scenario *s, const struct scenario_command *command);
void scenario_drop_to(struct scenario *s, const struct scenario_command *command);
void scenario_drop_all(struct scenario *s, const struct scenario_command *command);
void scenario_repeat(struct scenario *s, const struct scenario_command *command);
void scenario_cut(struct scenario *s, const struct scenario_command *command);
void scenario_cut_one_way(struct scenario *s, const struct scenario_command *command);
void scenario_hold_link(struct scenario *s, const struct scenario_command *command);
void scenario_release_link(struct scenario *s, const struct scenario_command *command);
void scenario_heal(struct scenario *s, const struct scenario_command *command);

/* ---- story.c ---- */

int scenario_parse_simulate(struct scenario_parser *p, struct scenario_command *c, uint32_t first);
void scenario_simulate(struct scenario *s, const struct scenario_command *command);

/* ---- watch.c ---- */

struct scenario_value {
    uint64_t payload; /* identifies the entry that carries the value */
    char name[CLUSTER_NAME_BYTES];
};

struct scenario {
    const char *file;
    struct scenario_parser *names;
    struct cluster *cluster; /* NULL before the first `cluster` */
    uint32_t line;           /* line of the current command */
    bool muted;
    struct buf out;   /* output of the current command, one event per line */
    struct buf *said; /* the same output, worded for the viewer; NULL: not wanted */
    bool full;        /* `out` has reached its limit */
    struct scenario_result *result;
    struct err failure; /* set if a command could not be run, which ends the script */

    uint64_t traced[CLUSTER_NODES]; /* number of the last decision that was reported */
    raft_index commit[CLUSTER_NODES];
    uint64_t heartbeats; /* heartbeats sent so far, delivered or not */
    uint64_t reads;      /* number of the last read */
    const struct scenario_command *proposal;
    struct scenario_value *values;
    uint32_t value_count;

    const struct scenario_viewer *viewer; /* NULL if the script is only being checked */
    struct scenario_step *step;           /* the current command, for the viewer */
    /* the step's last message; NULL if that was not recorded */
    struct scenario_message *carried;
    uint32_t typed; /* commands that the viewer has typed so far */
    bool quit;
};

/* Appends a line to the current command's output. */
[[gnu::format(printf, 2, 3)]] void scenario_say(struct scenario *s, const char *fmt, ...);
/* Appends text to the output without ending the line. */
[[gnu::format(printf, 2, 3)]] void scenario_put(struct scenario *s, const char *fmt, ...);
/* Like scenario_put, with one wording for the file and another for the viewer. */
void scenario_put_both(struct scenario *s, const char *terse, const char *plain);
void scenario_breach(struct scenario *s, const char *text);      /* reports a violation */
const char *scenario_name(const struct scenario *s, raft_id id); /* "nobody" for 0 */
struct cluster_observer scenario_observer(struct scenario *s);

/* ---- scenario.c ---- */

struct slice scenario_first_line(struct slice text); /* includes the newline */
struct slice scenario_trim(struct slice line);
void scenario_run_command(struct scenario *s, const struct scenario_command *command);

/* ---- play.c ---- */

void scenario_carried(void *argument, const struct raft_message *m, bool lost);
/* Runs the command, and reports it to the viewer. */
void scenario_play_command(struct scenario *s, const struct scenario_command *command,
                           struct slice text);
/* Runs the commands that the viewer types, until it continues or quits. */
void scenario_pause(struct scenario *s, struct slice next);

/* ---- show.c ---- */

void scenario_show_state(struct scenario *s, const struct scenario_command *command);
void scenario_show_entries(struct scenario *s, const struct scenario_command *command);
void scenario_show_applied(struct scenario *s, const struct scenario_command *command);
void scenario_show_configuration(struct scenario *s, const struct scenario_command *command);
void scenario_show_progress(struct scenario *s, const struct scenario_command *command);
void scenario_show_messages(struct scenario *s, const struct scenario_command *command);
/* Appends a message's fields, such as "term 2, after (3,2), 1 entry, commit 3". */
void scenario_put_fields(struct scenario *s, const struct raft_message *m);
/* Appends a line such as "a -> b append: term 2, after (3,2), 1 entry, commit 3". */
void scenario_show_message(struct scenario *s, const char *before, const struct raft_message *m);

/* ---- diff.c ---- */

/* Appends a diff of the two texts. Lines that differ are marked with - or +, and all text is
 * indented by four columns. */
void scenario_diff(struct buf *out, struct slice expected, struct slice actual);

#endif
