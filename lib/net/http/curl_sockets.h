/*
 * Lets the event loop watch the sockets of a libcurl multi handle.
 *
 * If a socket cannot be created or watched, only the call that needs it fails. A failure to
 * watch a socket is never reported to libcurl, because that would make the multi handle
 * permanently unusable.
 */
#ifndef RAFTKV_NET_CURL_SOCKETS_H
#define RAFTKV_NET_CURL_SOCKETS_H

#include <curl/curl.h>

#include "lib/net/loop.h"

struct curl_sockets_events {
    void *self;
    /* a socket had activity, so transfers may have ended */
    void (*moved)(void *self);
    void (*watched)(CURL *easy,
                    int fd); /* the transfer now waits on this socket, or with -1 on none */
    void (*unwatched)(void *self, CURL *easy); /* this transfer's socket cannot be watched */
};

struct curl_sockets;
struct curl_sockets *curl_sockets_new(struct loop *l, CURLM *multi,
                                      const struct curl_sockets_events *events);
void curl_sockets_free(struct curl_sockets *s);            /* call after curl_multi_cleanup */
void curl_sockets_use(struct curl_sockets *s, CURL *easy); /* call once for each handle */
void curl_sockets_give_up(struct curl_sockets *s,
                          int fd); /* the caller watches this socket from now on */

#endif
