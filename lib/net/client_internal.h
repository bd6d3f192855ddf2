/* The inside of the HTTP client, shared by http_client.c and client_waiting.c. */
#ifndef RAFTKV_NET_CLIENT_INTERNAL_H
#define RAFTKV_NET_CLIENT_INTERNAL_H

#include <curl/curl.h>

#include "lib/net/curl_request.h"
#include "lib/net/curl_sockets.h"
#include "lib/net/http_client.h"
#include "lib/net/names.h"

struct http_pending {
    struct http_pending *prev, *next; /* in the list of running or of free ones */
    struct http_client *client;
    struct curl_request request;
    void *body;
    http_done *done;
    void *argument;
    struct buf reply;
    bool idempotent;
    bool too_large;
    bool has_head;     /* the reply's headers have come to their end */
    bool nameless;     /* not with libcurl: the address is being looked up */
    bool held, lost;   /* not with libcurl: to be sent, or given up, at due_us */
    uint64_t due_us;   /* held: then */
    uint64_t until_us; /* its whole time is over */
    unsigned sendings;
    bool failed;            /* or somebody else has answered */
    uint64_t names_version; /* of the addresses that the handle was told last */
    char detail[CURL_ERROR_SIZE];
};

struct http_client {
    struct loop *loop;
    CURLM *multi;
    struct http_client_options options;
    struct loop_timer *timer;
    char *user_agent; /* NULL: none */
    struct curl_sockets *sockets;
    struct names *names;
    struct http_pending *running, *unused;
    unsigned pending, held, nameless, unused_count;
    http_fate_of *fate_of; /* NULL: no call is held */
    void *fate_argument;
    struct loop_timer *held_timer; /* the first that is due */
    struct loop_timer *end_timer;
    uint64_t end_us; /* no call's time is over before */
    bool kick;       /* calls were added */
    bool handing;    /* results may be there */
    bool finishing;  /* http_client_free runs */
};

/* ---- http_client.c ---- */
void call_send(struct http_pending *call); /* hands it to libcurl */
void call_finish(struct http_pending *call, CURLcode code);

/* ---- client_waiting.c ---- */
void waiting_init(struct http_client *c);
void waiting_release(struct http_client *c);
/* The call has been made: it goes out now or later, or is given up. */
void waiting_begin(struct http_pending *call, const char *url);
void waiting_poll(struct http_client *c);    /* first stage of a turn: who need not wait any more */
void waiting_overdue(struct http_client *c); /* … after the results: whose time is over */
void waiting_look_up(struct http_pending *call); /* its name, anew */

#endif
