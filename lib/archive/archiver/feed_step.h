/*
 * The states of a feed, which copies the log of one cluster. The feed does the work of its state, and then asks feed_step for the
 * next one. This uses no clock or I/O.
 *
 *     RESOLVING
 *        ^  |
 *        |  v
 *      COPYING
 *        |  '--> CONFIRMING ---.
 *        '-----> WITHDRAWING --'--> ENDED
 */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_FEED_STEP_H
#define RAFTKV_ARCHIVE_ARCHIVER_FEED_STEP_H

enum feed_state {
    FEED_RESOLVING,   /* finds the line that the cluster's log continues, or begins one */
    FEED_COPYING,     /* uploads the log up to its present end */
    FEED_CONFIRMING,  /* at a stop: checks that the last upload can be restored */
    FEED_WITHDRAWING, /* tells the cluster not to wait for this archive */
    FEED_ENDED,
    FEED_STATES
};

enum feed_outcome {
    FEED_DONE,
    FEED_LINE_LOST, /* the log may not continue the line */
    FEED_BUCKET_FAILED,
    FEED_CLUSTER_FAILED,
    FEED_OUTCOMES
};

struct feed_facts {
    enum feed_state state;
    enum feed_outcome outcome;
    /* These two held before the work began, so that it has covered the last entries. A retired cluster is no longer to be archived. */
    bool stopping, retired;
    bool overdue;       /* a stop has waited long enough */
    bool refused;       /* the archiver ends because of a refusal or a wrong setting */
    bool has_copied;    /* since it was last resolving */
    bool is_first_line; /* the archive had nothing of this cluster */
};

enum feed_pause { FEED_NO_PAUSE, FEED_RETRY_PAUSE, FEED_INTERVAL_PAUSE };

struct feed_step {
    enum feed_state state;
    enum feed_pause pause; /* before its work */
};

struct feed_step feed_step(const struct feed_facts *f);

#endif
