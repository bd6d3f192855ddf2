/*
 * Notifications to systemd (sd_notify(3)), if systemd has started the node.
 *
 * The node reports READY once it has started, as node.c defines that. Until then it extends systemd's timeout, which would
 * otherwise interrupt a long conversion or catch-up. STATUS says whether the node serves. The watchdog monitors only the event
 * loop, because a restart neither restores a majority nor repairs a disk. While there is no event loop, the progress with the
 * files takes its place.
 */
#ifndef RAFTKV_NODE_SYSTEMD_H
#define RAFTKV_NODE_SYSTEMD_H

#include <stdint.h>

struct member;
struct server;

/* Returns the interval for systemd_notify(): a second, or less if the watchdog requires it. */
uint64_t systemd_interval_us(void);
/* Announces that the caller is going to open the node's files, or to close and open them, which may take long. Until the next
 * systemd_notify(), a thread extends systemd's timeouts in each interval that has had progress (progress.h). */
void systemd_opening(void);
/* Sends the status and the watchdog's keep-alive without blocking. Called periodically on the
 * event loop's thread once the node listens. READY is sent once it has `started`. */
void systemd_notify(const struct member *member, struct server *server, bool started);

#endif
