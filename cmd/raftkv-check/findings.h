/* Prints and counts the findings of the commands data, replay, recover, backup and replicas. */
#ifndef RAFTKV_CMD_CHECK_FINDINGS_H
#define RAFTKV_CMD_CHECK_FINDINGS_H

#include "lib/store/inspect.h"

struct findings {
    struct finding_sink sink;
    unsigned long facts, wrong, unknown;
    /* The text of a FINDING_LOSS, kept for the result line; empty if there was none. */
    char loss[ERR_TEXT_BYTES];
    bool incomplete; /* there was a FINDING_LOST */
};

void findings_init(struct findings *f);
/* Prints the result line and returns the exit status. */
int findings_result(const struct findings *f);

#endif
