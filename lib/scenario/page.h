/*
 * A script as a page: its comments as prose, a line down the page for each node, an arrow for each
 * message, and beside it what the receiver decided. To be fed by a struct scenario_viewer.
 */
#ifndef RAFTKV_SCENARIO_PAGE_H
#define RAFTKV_SCENARIO_PAGE_H

#include "lib/scenario/scenario.h"

struct scenario_page;

/* `file` is borrowed; it is the title of a script that has none. */
struct scenario_page *scenario_page_new(const char *file);
void scenario_page_prose(struct scenario_page *p, struct slice lines);
void scenario_page_step(struct scenario_page *p, const struct scenario_step *step);
/* Appends the page to `out`, and frees `p` in any case. ERR_TOO_LARGE if there is no room. */
int scenario_page_finish(struct scenario_page *p, struct buf *out);

enum { SCENARIO_PAGE_BYTES = 32 << 20 }; /* beyond that no steps are drawn: give `out` no more */

#endif
