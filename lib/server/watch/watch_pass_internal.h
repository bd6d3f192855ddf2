/* What the parts of a pass share. All of it runs on the state machine thread. */
#ifndef RAFTKV_SERVER_WATCH_PASS_INTERNAL_H
#define RAFTKV_SERVER_WATCH_PASS_INTERNAL_H

#include "lib/server/watch/watch_feed_internal.h"

enum {
    /* Each of the three parts of a pass has these limits. */
    PASS_US = 2000,
    PASS_BYTES = 1 << 20,
    /* A scan must pass this many versions for each that was written since its last turn, or else it would never
     * catch up. Until it has, it may take this many times as long, and `most_bytes`. */
    PASS_PACE = 2,
    PASS_OVERTIME = 8,
    PASS_FAIRNESS = 4, /* one in so many scans begins with the feed that has waited longest */
    CUT_SHARE = 16,    /* a scan has found little if it has filled less than this part of a pass */
    PASS_VISITS = 512, /* keys between looks at the clock, if none of them is wanted */
    PASS_TAKES = 32,   /* the same for events that are wanted */
    PASS_FORMS = 16,   /* the forms of one event that are remembered, to be shared */
    LARGE_BYTES = 16 << 10,
    NOTE_BYTES_MAX = 13 * LIMIT_VALUE_BYTES_CEILING, /* two values, with every byte escaped */
};

struct reading {
    struct watch_pass *pass;
    struct state *state;
    uint64_t began_us;
    size_t bytes, bytes_max;
    unsigned taken;
    int code; /* of an encoder */

    struct event_position *at; /* of a scan; otherwise NULL */
    kv_version due;            /* the version that it must reach */
    /* The private feeds of a scan, in the order of their positions. Those before `joined` are in the tree. */
    struct watch_feed **feeds, *tree;
    uint32_t count, joined, scanning;

    struct watch_feed *feed; /* that of a slice which is read alone */
    const struct event *event;
    unsigned parts;
    size_t form_count;
    struct {
        const struct watch_selection *of;
        struct watch_note *note;
    } forms[PASS_FORMS];
};

/* ---- watch_pass.c ---- */
struct reading reading_of(struct watch_pass *p, struct state *state, struct event_position *at);
bool reading_is_late(const struct reading *r);
bool reading_goes_on(const struct reading *r);
bool reading_takes_more(struct reading *r);
/* `seen` is the state's version at the reader's last turn, or 0. */
void reading_keep_pace(struct reading *r, kv_version from, kv_version seen);
void reading_next_event(struct reading *r, const struct event *e);
int pass_report(struct watch_pass *p, int code); /* see member_read_damaged */
void pass_slice_begin(const struct watch_pass *p, struct watch_feed *f);
/* Returns false if the present event was not taken. */
bool pass_slice_add(struct reading *r, struct watch_feed *f);

/* ---- watch_scan.c ---- */
bool scan_concerns(const struct watch_pass *p, const struct watch_feed *f);
/* Most scans begin with the feed that is furthest behind, so that it reaches the others, and shares their scans. */
void scan_read(struct watch_pass *p, struct state *state);

#endif
