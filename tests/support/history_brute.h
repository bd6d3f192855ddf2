/* Every order of the operations that real time allows, one after the other. Written for nothing but
 * to be plainly right. */
#ifndef RAFTKV_TESTS_SUPPORT_HISTORY_BRUTE_H
#define RAFTKV_TESTS_SUPPORT_HISTORY_BRUTE_H

#include "lib/check/history/check.h"

enum { BRUTE_MAX = 10 }; /* operations */

/* Whether the part is linearizable. Versions count if `versions` says so and there is one key. */
bool by_brute_force(const struct history_part *p, bool versions);

#endif
