/* What the commands that print a range of keys have in common. Their output shows one moment, or they fail. */
#ifndef RAFTKV_CMD_CTL_LISTING_H
#define RAFTKV_CMD_CTL_LISTING_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/pages.h"

extern bool listing_no_snapshot;
#define NO_SNAPSHOT_OPTION                                                                         \
    {.name = "no-snapshot",                                                                        \
     .type = OPT_FLAG,                                                                             \
     .value = &listing_no_snapshot,                                                                \
     .help = "let each page show the present, so that a key that moves may be missed"}

/* Refuses --no-snapshot with --at. Returns an exit status. */
[[nodiscard]] int listing_check_moment(const struct ctl *c, uint64_t at);
/* Prints the pages of a scan or a lookup, as JSON or with `print`, but at most `limit` keys unless that is 0. Returns an
 * exit status. */
[[nodiscard]] int listing_print(struct ctl *c, struct client_scan scan, uint64_t limit,
                                void (*print)(const struct api_page *page));
/* Like ctl_failed, but says how to go on if the moment of `pages` was lost. */
int listing_failed(const struct ctl *c, const struct client_pages *pages, int code,
                   const struct err *err, const char *about);

#endif
