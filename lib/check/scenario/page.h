/*
 * Renders a script as an HTML page. Comments become prose, each node has a vertical line, and
 * each message is an arrow with the receiver's decisions beside it. Call these functions from a
 * struct scenario_viewer.
 */
#ifndef RAFTKV_SCENARIO_PAGE_H
#define RAFTKV_SCENARIO_PAGE_H

#include "lib/check/scenario/scenario.h"

struct scenario_page;

/* `file` is borrowed. It serves as the title if the script has none. */
struct scenario_page *scenario_page_new(const char *file);
void scenario_page_prose(struct scenario_page *p, struct slice lines);
void scenario_page_step(struct scenario_page *p, const struct scenario_step *step);
/* Appends the page to `out`, and always frees `p`. Returns ERR_TOO_LARGE if the page does not
 * fit. */
int scenario_page_finish(struct scenario_page *p, struct buf *out);

/* Steps beyond this size are not drawn, so limit `out` to it in order to get an error. */
enum { SCENARIO_PAGE_BYTES = 32 << 20 };

#endif
