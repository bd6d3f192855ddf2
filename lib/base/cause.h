/*
 * Causes tell apart the errors of one code, for code that must react to some of them. A cause is the field `cause` of
 * `struct err`. This header is separate from err.h, because few files need it.
 */
#ifndef RAFTKV_BASE_CAUSE_H
#define RAFTKV_BASE_CAUSE_H

#include <stdbool.h>

enum err_cause {
    CAUSE_NONE = 0,
    CAUSE_OTHER_PROGRAM, /* another program has written the data */
    CAUSE_OTHER_RELEASE, /* this release does not read the format of the data */
    CAUSE_MISPLACED, /* the data belongs elsewhere, or an operator has not finished putting it in place */
};

/* Returns whether ERR_CORRUPT with this cause refuses data that may well be intact. A repair must not replace it. */
static inline bool cause_is_misfit(int cause)
{
    return cause == CAUSE_OTHER_PROGRAM || cause == CAUSE_OTHER_RELEASE || cause == CAUSE_MISPLACED;
}

#endif
