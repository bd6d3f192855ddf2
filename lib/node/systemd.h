/*
 * What a node tells systemd (sd_notify(3)), if that has started it.
 *
 * It is READY when it listens, with or without a cluster: members wait for each other, and a boot
 * must not wait for other machines. STATUS says whether it serves. The watchdog hears of the loop
 * alone: a restart brings no majority back, and mends no disk.
 */
#ifndef RAFTKV_NODE_SYSTEMD_H
#define RAFTKV_NODE_SYSTEMD_H

#include <stdint.h>

struct member;
struct server;

/* The time between two calls of systemd_notify: a second, or less if the watchdog demands it. */
uint64_t systemd_interval_us(void);
/* On the loop's thread, periodically from the moment that the node listens. Never waits. */
void systemd_notify(const struct member *member, struct server *server);

#endif
