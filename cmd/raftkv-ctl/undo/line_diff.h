/* Prints how two values differ, line by line. NULL stands for the value of a key that is absent. */
#ifndef RAFTKV_CMD_CTL_LINE_DIFF_H
#define RAFTKV_CMD_CTL_LINE_DIFF_H

#include "lib/base/buf.h"

/* Returns whether both values are text, and at least one has several lines. */
bool line_diff_suits(const struct slice *from, const struct slice *to);
/* Prints the difference, with each line indented by two spaces. Of values that are not text, only
 * the sizes are printed. */
void line_diff_print(const struct slice *from, const struct slice *to);

#endif
