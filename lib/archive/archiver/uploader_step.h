/*
 * The states of an uploader, which copies the log of one cluster. The uploader does the work of its state, and then asks uploader_step for the
 * next one. This uses no clock or I/O.
 *
 *     RESOLVING
 *        ^  |
 *        |  v
 *      COPYING
 *        |  '--> CONFIRMING ---.
 *        '-----> WITHDRAWING --'--> ENDED
 */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_UPLOADER_STEP_H
#define RAFTKV_ARCHIVE_ARCHIVER_UPLOADER_STEP_H

enum uploader_state {
    UPLOADER_RESOLVING,   /* finds the line that the cluster's log continues, or begins one */
    UPLOADER_COPYING,     /* uploads the log up to its present end */
    UPLOADER_CONFIRMING,  /* at a stop: checks that the last upload can be restored */
    UPLOADER_WITHDRAWING, /* tells the cluster not to wait for this archive */
    UPLOADER_ENDED,
    UPLOADER_STATES
};

enum uploader_outcome {
    UPLOADER_DONE,
    UPLOADER_LINE_LOST, /* the log may not continue the line */
    UPLOADER_BUCKET_FAILED,
    UPLOADER_CLUSTER_FAILED,
    UPLOADER_OUTCOMES
};

struct uploader_facts {
    enum uploader_state state;
    enum uploader_outcome outcome;
    /* These two held before the work began, so that it has covered the last entries. A retired cluster is no longer to be archived. */
    bool stopping, retired;
    bool overdue;       /* a stop has waited long enough */
    bool refused;       /* the archiver ends because of a refusal or a wrong setting */
    bool has_copied;    /* since it was last resolving */
    bool is_first_line; /* the archive had nothing of this cluster */
};

enum uploader_pause { UPLOADER_NO_PAUSE, UPLOADER_RETRY_PAUSE, UPLOADER_INTERVAL_PAUSE };

struct uploader_step {
    enum uploader_state state;
    enum uploader_pause pause; /* before its work */
};

struct uploader_step uploader_step(const struct uploader_facts *f);

#endif
