/*
 * The private state of connections. A connection has two halves, which share only its lane:
 *
 *   connection.c         the half that the protocol uses, on the home loop
 *   cert_recheck.c       the periodic check of that half's client certificate
 *   intake.c             that half's window, while its client is a stranger
 *   connection_socket.c  the half that has the socket and TLS, on the loop of some I/O thread
 *   io_threads.c         those loops, and the mailboxes through which the halves talk
 *
 * If the socket is on the home loop too, the halves call each other instead of sending messages.
 */
#ifndef RAFTKV_NET_CONNECTION_INTERNAL_H
#define RAFTKV_NET_CONNECTION_INTERNAL_H

#include <bsd/sys/queue.h>
#include <pthread.h>
#include <stdatomic.h>

#include "lib/net/intake.h"
#include "lib/net/net_internal.h"
#include "lib/net/tls/tls_lane.h"
#include "lib/net/tls/tls_records.h"

enum { IO_READ_BYTES = 256 << 10, TLS_HANDSHAKE_BYTE = 0x16 };

enum io_kind {
    /* Commands to the socket's half. */
    IO_ATTACH, /* begin to serve the socket on this loop */
    IO_DETACH, /* stop serving it; answered by IO_DETACHED */
    IO_WRITE,
    IO_WINDOW, /* `len` more bytes may be read */
    IO_DRAIN,  /* answered by IO_DRAINED when no output is left */
    IO_SHUT,
    IO_CLOSE, /* with a reset if `len` is not 0; answered by IO_CLOSED */
    IO_STOP,  /* ends the thread, and has no connection */
    /* Reports to the protocol's half. */
    IO_INPUT,
    IO_SENT,    /* `len` more bytes were sent */
    IO_DRAINED, /* the same, and they were the last */
    IO_ENDED,
    IO_BROKEN,
    IO_DETACHED,
    IO_CLOSED,
};

struct io_message {
    STAILQ_ENTRY(io_message) link;
    struct connection *connection;
    enum io_kind kind;
    size_t len;
    uint8_t *data; /* either `bytes`, or memory that the message owns */
    uint8_t bytes[];
};
STAILQ_HEAD(io_messages, io_message);

enum socket_state {
    SOCKET_UNDECIDED, /* on a TLS port, before the first byte */
    SOCKET_HANDSHAKE,
    SOCKET_LOCATING, /* `poll` watches `lookup_fd` in place of the socket; see tls_peer_locate */
    SOCKET_OPEN,
    SOCKET_BROKEN,
};

struct socket {
    struct io_loop *io;
    struct loop_poll *poll;
    struct ssl_st *ssl;
    struct tls_records records;
    char *address; /* the client's, for the log; after a reset the socket would not tell it */
    TAILQ_ENTRY(connection) due_link, handshake_link, postponed_link;
    struct io_messages out;
    size_t out_at;     /* the bytes of the first message that were sent */
    size_t unreported; /* bytes that were sent since the last report */
    size_t window;
    int lookup_fd;
    enum socket_state state;
    _Atomic enum tls_lane lane;     /* set before any input is consumed; see connection_lane */
    bool due, queued, postponed;    /* it is in the loop's list of that name */
    bool ended;                     /* the client has ended its side */
    bool full;                      /* the socket accepts no output until it is writable */
    bool buffered;                  /* OpenSSL may hold input, which epoll does not see */
    bool drain, shut, close, reset; /* commands that are not completed yet */
    bool is_shut;
};

struct review {
    TAILQ_ENTRY(connection) link;
    uint64_t due_us;   /* 0: it is not in the list */
    uint64_t lost_us;  /* the time of the last review, if that found less standing; otherwise 0 */
    unsigned standing; /* all that tls_peer_standing has returned since the last review */
};

struct visit {
    TAILQ_ENTRY(connection) link, throttled_link, guest_link;
    struct lobby *lobby; /* NULL: it is not treated as a stranger's */
    size_t wanted;       /* the window that it waits for */
    bool waits;          /* it is in the list `throttled` */
    bool welcomed;       /* it has had its first window */
    bool known;          /* see intake_knows */
    bool guest;          /* see intake_guest */
};

struct connection {
    /* These never change. */
    int fd;
    struct tls *tls;
    struct port *port;
    const char *alpn;
    struct io_threads *threads;
    uint64_t accepted_us;
    uint8_t address[16]; /* the client's; after a reset the socket would not tell it */
    /* The socket's half sets these before its first report of input. */
    bool encrypted;
    struct tls_peer *peer;
    /* The protocol's half. */
    const struct connection_protocol *protocol;
    void *self;
    struct io_loop *at;       /* where the socket is; NULL while it moves */
    struct io_messages held;  /* commands that wait for the end of the move */
    struct io_message *draft; /* between connection_reserve and connection_commit */
    size_t window, unsent;
    bool blocked, closed, spoken;
    bool urgent; /* it has been brought home */
    struct review review;
    struct visit visit;
    struct socket socket;
};

/* An event loop that serves sockets: that of an I/O thread, or the home loop. */
struct io_loop {
    struct io_threads *threads;
    struct loop *loop;
    int bell; /* an eventfd that announces messages in the inbox */
    struct loop_poll *bell_poll;
    pthread_t thread;
    pthread_mutex_t lock;
    struct io_messages inbox;    /* under `lock` */
    struct io_messages received; /* taken from the inbox, and not yet handled */
    struct io_messages reports;  /* for the home loop; delivered at the end of the iteration */
    struct io_messages commands; /* the same for this loop, and used by the home loop's thread */
    struct connections due;      /* sockets with work for the end of the iteration */
    struct connections handshakes[TLS_LANES];
    struct connections postponed; /* sockets whose input waits in the kernel; see io_may_read */
    struct loop_timer *postponed_timer;
    uint64_t input_until_us; /* when the home loop stops taking input; 0: it has taken none yet */
    unsigned lane;           /* the one that had the last turn */
    uint8_t *buffer;         /* IO_READ_BYTES, shared by all reads */
};

struct io_threads {
    struct io_loop home;
    uint64_t warned_us;          /* when a TLS client on a plain port was last logged */
    atomic_uint closing;         /* see io_threads_closing */
    struct connections reviewed; /* in the order in which they are due */
    struct loop_timer *recheck_timer;
    atomic_size_t undelivered; /* bytes that the threads have read for the home loop */
    _Atomic uint64_t sent;     /* see io_threads_sent */
    bool guarded;
    struct lobby guests;
    struct connections throttled; /* strangers that wait for a window */
    struct loop_timer *throttle_timer;
    uint64_t repaid_us; /* when the next of them gets it */
    unsigned count, next;
    struct io_loop others[];
};

/* ---- io_threads.c ---- */
struct io_message *io_message_new(struct connection *c, enum io_kind kind, size_t len,
                                  size_t capacity);
void io_message_free(struct io_message *m);
/* Returns false if the home loop has spent this iteration's time for clients' input, or has too much
 * input of the threads waiting. */
bool io_may_read(struct io_loop *io);

/* ---- intake.c ---- */
void intake_window(struct connection *c, size_t bytes); /* connection_window for a stranger */
void intake_leave(struct connection *c);
void intake_renew(void *threads); /* the timer's callback */

/* ---- connection.c ---- */
void connection_grant(struct connection *c, size_t bytes); /* opens the window at once */
/* `data` is used only by IO_INPUT. IO_CLOSED frees the connection. */
void connection_report(struct connection *c, enum io_kind kind, const uint8_t *data, size_t len);

/* ---- cert_recheck.c ---- */
/* Called when input has arrived from a client with a certificate. */
void cert_recheck_input(struct connection *c);
void cert_recheck_leave(struct connection *c);
void cert_recheck_due(void *threads); /* the timer's callback */

/* ---- connection_socket.c ---- */
void socket_command(struct io_loop *io, struct connection *c, enum io_kind kind, size_t len);
void socket_write(struct io_message *m);    /* takes the message */
void socket_handshakes(struct io_loop *io); /* advances a few of them */
void socket_read_postponed(void *io_loop);
void socket_serve_due(struct io_loop *io);

#endif
