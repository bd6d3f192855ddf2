/* The list of what /readyz has checked, or of what /health has found. A node fills it, and doctor reads it back. */
#ifndef RAFTKV_API_PROBLEMS_H
#define RAFTKV_API_PROBLEMS_H

#include "lib/base/buf.h"
#include "lib/base/cause.h"
#include "lib/base/limits.h"

/* The values are the marks in the lines of /readyz?verbose. */
enum problem_kind {
    PROBLEM_NONE = '+',    /* a check has passed */
    PROBLEM_FAILURE = '-', /* the node is not ready, or the cluster is not healthy */
    PROBLEM_WARNING = '!', /* it affects neither */
};

enum { PROBLEM_CHECK_BYTES = 16 };

struct problem {
    enum problem_kind kind;
    int cause;                         /* enum err_cause */
    char check[PROBLEM_CHECK_BYTES];   /* the name of a check of /readyz, or "" */
    char member[LIMIT_NAME_BYTES + 1]; /* the member that it concerns, or "" */
    char *text;
};

/* A zeroed list is empty. */
struct problems {
    struct problem *list;
    size_t count;
};

void problems_release(struct problems *p);

/* Adds a problem that may concern a member, whose name is otherwise NULL. The result is valid until the next addition. */
[[gnu::format(printf, 5, 6)]] struct problem *problems_add(struct problems *p,
                                                           enum problem_kind kind, int cause,
                                                           const char *member, const char *fmt,
                                                           ...);
/* The same for a line of /readyz?verbose that begins with the name of a check. */
[[gnu::format(printf, 5, 6)]] struct problem *problems_add_check(struct problems *p,
                                                                 enum problem_kind kind, int cause,
                                                                 const char *check, const char *fmt,
                                                                 ...);

const struct problem *problems_first(const struct problems *p,
                                     enum problem_kind kind); /* or NULL */

/* Appends the lines of /readyz?verbose, such as "[-]leader no leader is known". */
void problems_write_lines(const struct problems *p, struct buf *out);
/* Appends the value of CAUSE_HEADER for those lines: a name for each line but those of the checks that have passed. */
void problems_write_causes(const struct problems *p, struct buf *out);
/* Adds the failures and warnings in such lines. `causes` has what that header says. The first word of each line is taken
 * for the name of a check. */
void problems_read_lines(struct problems *p, const char *lines, const uint8_t *causes,
                         size_t count);

#endif
