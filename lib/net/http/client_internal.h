/* The private state of the HTTP client, shared by http_client.c and client_*.c. */
#ifndef RAFTKV_NET_CLIENT_INTERNAL_H
#define RAFTKV_NET_CLIENT_INTERNAL_H

#include <bsd/sys/queue.h>
#include <curl/curl.h>

#include "lib/net/http/curl_request.h"
#include "lib/net/http/curl_sockets.h"
#include "lib/net/http/http_client.h"
#include "lib/net/names.h"
#include "lib/net/transfer.h"

struct http_pending {
    struct http_pending *prev, *next; /* links in the list of running or of unused calls */
    struct http_client *client;
    struct curl_request request;
    struct direct *direct; /* NULL unless the client is direct */
    STAILQ_ENTRY(http_pending) ended_link;
    CURLcode outcome; /* of a call in the list `ended` */
    void *body;
    http_done *done;
    void *argument;
    struct buf reply;
    bool idempotent;
    bool too_large, budgeted, no_memory;
    bool has_head;     /* all headers of the reply have arrived */
    bool nameless;     /* not yet given to libcurl, because its host name is being resolved */
    bool held, lost;   /* held back by an injected fault; if `lost`, it is never sent */
    uint64_t due_us;   /* when a held call is sent or fails */
    uint64_t until_us; /* the call's present deadline, */
    uint64_t limit_us; /* which progress does not postpone beyond this */
    struct transfer_meter transfer; /* unused if the call has no silence_ms */
    int fd;                         /* of the connection on which libcurl waits for it, or -1 */
    unsigned sendings;
    size_t body_len;
    bool failed;            /* the call failed, or the wrong server answered */
    uint64_t names_version; /* the version of the addresses that the handle last received */
    char detail[CURL_ERROR_SIZE];
};

struct http_client {
    struct loop *loop;
    CURLM *multi;
    struct http_client_options options;
    struct loop_timer *timer;
    char *user_agent; /* NULL: none */
    struct curl_sockets *sockets;
    struct names_watcher names_watcher; /* registered from the first call that awaits a name */
    struct loop_wake *names_wake;
    struct http_pending *running, *unused;
    STAILQ_HEAD(, http_pending) ended; /* direct calls whose results are to be delivered */
    struct http_traffic traffic;
    unsigned pending, held, nameless, unused_count;
    http_fate_of *fate_of; /* NULL: no faults are injected */
    void *fate_argument;
    struct loop_timer *held_timer; /* fires when the first held call is due */
    struct loop_timer *end_timer;
    uint64_t end_us; /* no call has an earlier deadline */
    bool kick;       /* calls were added, and libcurl must start them */
    bool handing;    /* results may be ready for delivery */
    bool finishing;  /* http_client_free is running */
};

/* ---- http_client.c ---- */
void call_send(struct http_pending *call);
void call_add_handle(struct http_pending *call);                    /* lets libcurl begin */
bool call_take_body(struct http_pending *call, struct slice piece); /* false if there is no room */
void call_ended(struct http_pending *call, CURLcode code); /* the first stage then finishes it */
void call_finish(struct http_pending *call, CURLcode code);

/* ---- client_direct.c ---- */
void direct_prepare(struct http_pending *call, const struct http_call *wanted);
void direct_send(struct http_pending *call);
CURLcode direct_connected(struct http_pending *call); /* libcurl has connected; sends the request */
int direct_socket(const struct http_pending *call);   /* -1 unless it is connected */
int direct_status(const struct http_pending *call);
const char *direct_header(const struct http_pending *call, const char *name);
void direct_finish(struct http_pending *call); /* after the callback */
void direct_release(struct http_pending *call);

/* ---- client_waiting.c ---- */
void waiting_init(struct http_client *c);
void waiting_release(struct http_client *c);
/* Begins a new call, which is sent now, is sent later, or times out without being sent. */
void waiting_begin(struct http_pending *call, const struct http_call *wanted);
/* Starts the calls that no longer need to wait. Runs in the first stage of a loop iteration. */
void waiting_poll(struct http_client *c);
/* Ends the calls that are past their deadline. Runs after the results have been delivered. */
void waiting_overdue(struct http_client *c);
void waiting_look_up(struct http_pending *call); /* resolves its host name again */

#endif
