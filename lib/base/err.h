/*
 * Errors: one table gives each code its name in the API, its HTTP status and its exit status.
 *
 * Every function that can fail returns 0 or one of these codes, which are negative. It writes a
 * human-readable message into the `struct err` that the caller passes as the last argument. That
 * pointer may be NULL, and the struct is unchanged on success. The library never prints and
 * never exits.
 *
 * Sessions store the numbers of the codes, and shards send them, so a new one takes the next free number.
 */
#ifndef RAFTKV_BASE_ERR_H
#define RAFTKV_BASE_ERR_H

#include <stdarg.h>
#include <stdint.h>

/*      identifier           wire name              HTTP exit number  what it means */
#define ERR_TABLE(X)                                                                               \
    X(BAD_REQUEST, "bad_request", 400, 2, -99)                 /* malformed, or out of range */    \
    X(UNAUTHENTICATED, "unauthenticated", 401, 6, -98)         /* no credentials */                \
    X(FORBIDDEN, "forbidden", 403, 6, -97)                     /* bad Host, Origin or sender */    \
    X(NOT_FOUND, "not_found", 404, 1, -96)                     /* no such key, route or member */  \
    X(METHOD_NOT_ALLOWED, "method_not_allowed", 405, 2, -95)   /* the path has other methods */    \
    X(CONFLICT, "conflict", 409, 4, -94)                       /* another change in progress */    \
    X(SEQ_OLD, "seq_old", 409, 4, -93)                         /* below the session's last seq */  \
    X(SEQ_REUSED, "seq_reused", 409, 4, -92)                   /* same seq, different request */   \
    X(SESSION_UNKNOWN, "session_unknown", 409, 4, -91)         /* unknown client, seq above 1 */   \
    X(PRECONDITION_FAILED, "precondition_failed", 412, 3, -90) /* a condition did not hold */      \
    X(WRONG_CLUSTER, "wrong_cluster", 412, 4, -89)             /* meant for another cluster */     \
    X(TOO_LARGE, "too_large", 413, 7, -88)                     /* over a limit */                  \
    X(OVERLOADED, "overloaded", 429, 4, -87)           /* a queue is full, try again later */      \
    X(INTERNAL, "internal", 500, 70, -86)              /* a failure inside the node */             \
    X(NO_LEADER, "no_leader", 503, 4, -85)             /* no node can serve it now */              \
    X(TOO_STALE, "too_stale", 503, 8, -84)             /* staleness bound exceeded */              \
    X(SHUTTING_DOWN, "shutting_down", 503, 4, -83)     /* this node is shutting down */            \
    X(REMOVED, "removed", 503, 4, -82)                 /* this node has been removed */            \
    X(TIMEOUT, "timeout", 504, 5, -81)                 /* a write may still be applied */          \
    X(DISK_FULL, "disk_full", 507, 7, -80)             /* free space below the reserve */          \
    X(UPGRADE_PENDING, "upgrade_pending", 409, 4, -79) /* it needs a later data format */          \
    X(COMPACTED, "compacted", 410, 9, -78)             /* the version is older than the history */ \
    X(LEASE_UNKNOWN, "lease_unknown", 404, 1, -77)     /* no such lease, or it has ended */        \
    X(NOT_A_NUMBER, "not_a_number", 409, 3, -76) /* an addition to a value that is no integer */   \
    X(OVERFLOW, "overflow", 409, 3, -75)         /* the sum does not fit into 64 bits */           \
    X(LEASE_EXISTS, "lease_exists", 409, 4, -74) /* the id that a grant asks for is taken */       \
    X(FUTURE_VERSION, "future_version", 400, 2, -73) /* the version is not reached yet */          \
    X(INDEX_EXISTS, "index_exists", 409, 4, -72)     /* the name is taken by a different index */  \
    X(INDEX_BUILDING, "index_building", 409, 4, -71) /* the index cannot be used yet */            \
    X(STANDBY, "standby", 421, 4, -70)               /* another cluster owns the keys */           \
    X(MOVING, "moving", 503, 4, -69)                 /* the keys are being handed over */          \
    X(WRONG_SHARD, "wrong_shard", 421, 4, -68)       /* another shard owns the key */              \
    X(CROSS_SHARD, "cross_shard", 409, 4, -67) /* the request needs keys of several shards */      \
    /* The remaining codes are internal, and never appear in the API. */                           \
    X(USAGE, "usage", 400, 2, -66)             /* invalid command line */                          \
    X(IO, "io", 500, 70, -65)                  /* a system call failed */                          \
    X(CORRUPT, "corrupt", 500, 70, -64)        /* bad checksum, gap in the log, or foreign file */ \
    X(LOCKED, "locked", 503, 4, -63)           /* another process has locked the directory */      \
    X(UNREACHABLE, "unreachable", 503, 4, -62) /* connection could not be made */                  \
    X(UNKNOWN, "unknown", 504, 5, -61)         /* the outcome of a write is unknown */             \
    X(AGAIN, "again", 503, 4, -60)             /* not possible now; try again later */

enum err_code {
    ERR_OK = 0,
    ERR_FIRST_ = -100, /* codes start at -99, to differ from errno values and libraries' codes */
#define ERR_ENUM_(id, name, http, exit, number) ERR_##id = (number),
    ERR_TABLE(ERR_ENUM_)
#undef ERR_ENUM_
};

/* What is known about the effect of a write that failed. OUTCOME_NONE is for other requests. */
enum outcome { OUTCOME_NONE = 0, OUTCOME_NOT_APPLIED = 1, OUTCOME_UNKNOWN = 2 };

enum { ERR_TEXT_BYTES = 512 };

/*
 * The text is for people. Code decides by the other fields, and never by the text. err_prefix and err_copy keep them,
 * and err_set clears them.
 */
struct err {
    int code;                  /* enum err_code */
    char text[ERR_TEXT_BYTES]; /* one line, no newline */
    int cause;                 /* enum err_cause of cause.h, which tells errors of one code apart */
    int errnum;                /* the errno of the system call that has failed, or 0 */
    uint32_t page;             /* the page of a database that is damaged, or 0 */
};

/* Sets code and text (truncated to fit) and returns `code`; `e` may be NULL. */
[[gnu::format(printf, 3, 4)]] int err_set(struct err *e, int code, const char *fmt, ...);
[[gnu::format(printf, 3, 0)]] int err_vset(struct err *e, int code, const char *fmt, va_list ap);
/* Like err_set, but appends ": " and strerror(errnum) to the text. */
[[gnu::format(printf, 4, 5)]] int err_errno(struct err *e, int code, int errnum, const char *fmt,
                                            ...);
/* Like err_set, but also sets the cause. */
[[gnu::format(printf, 4, 5)]] int err_caused(struct err *e, int code, int cause, const char *fmt,
                                             ...);
/* Like err_set, but takes the cause, errno and page from `from`, which may be `e` itself. */
[[gnu::format(printf, 4, 5)]] int err_reword(struct err *e, int code, const struct err *from,
                                             const char *fmt, ...);
/* Passes `from` on under `code`, and returns `code`; `e` may be NULL. */
int err_copy(struct err *e, int code, const struct err *from);
/* Inserts a prefix and ": " before the existing text, and returns e->code. */
[[gnu::format(printf, 2, 3)]] int err_prefix(struct err *e, const char *fmt, ...);

#ifdef __clang_analyzer__ /* the analyzer sees one file only, so show it that these return `code` */
#define err_set(e, code, ...) ((void)err_set((e), (code), __VA_ARGS__), (code))
#define err_errno(e, code, errnum, ...)                                                            \
    ((void)err_errno((e), (code), (errnum), __VA_ARGS__), (code))
#define err_caused(e, code, cause, ...)                                                            \
    ((void)err_caused((e), (code), (cause), __VA_ARGS__), (code))
#define err_reword(e, code, from, ...) ((void)err_reword((e), (code), (from), __VA_ARGS__), (code))
#define err_copy(e, code, from)        ((void)err_copy((e), (code), (from)), (code))
#endif

const char *err_name(int code);    /* "no_leader"; "ok" for 0; "internal" for an unknown code */
int err_http_status(int code);     /* 200 for 0 */
int err_exit_status(int code);     /* 0 for 0 */
int err_by_name(const char *name); /* the code with this name, or 0 */

#endif
