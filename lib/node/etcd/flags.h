/*
 * The flags of etcd 3.5 and 3.6, and their three sources: the command line, the ETCD_* variables and
 * a YAML file. This reads and checks single values; settings.h relates them to each other.
 */
#ifndef RAFTKV_NODE_ETCD_FLAGS_H
#define RAFTKV_NODE_ETCD_FLAGS_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

/* The flags whose values are used. They are the first rows of the table. */
enum flag_id {
    FLAG_NAME,
    FLAG_DATA_DIR,
    FLAG_WAL_DIR,
    FLAG_LISTEN_PEER_URLS,
    FLAG_LISTEN_CLIENT_URLS,
    FLAG_LISTEN_CLIENT_HTTP_URLS,
    FLAG_LISTEN_METRICS_URLS,
    FLAG_ADVERTISE_PEER_URLS,
    FLAG_ADVERTISE_CLIENT_URLS,
    FLAG_CLUSTER,
    FLAG_CLUSTER_STATE,
    FLAG_CLUSTER_TOKEN,
    FLAG_FORCE_NEW_CLUSTER,
    FLAG_STRICT_RECONFIG_CHECK,
    FLAG_HEARTBEAT_INTERVAL,
    FLAG_ELECTION_TIMEOUT,
    FLAG_QUOTA_BYTES,
    FLAG_COMPACTION_MODE,
    FLAG_COMPACTION_RETENTION,
    FLAG_MAX_TXN_OPS,
    FLAG_MAX_REQUEST_BYTES,
    FLAG_WATCH_PROGRESS,
    FLAG_CERT,
    FLAG_KEY,
    FLAG_CA,
    FLAG_CERT_AUTH,
    FLAG_ALLOWED_CN,
    FLAG_ALLOWED_HOSTNAME,
    FLAG_PEER_CERT,
    FLAG_PEER_KEY,
    FLAG_PEER_CA,
    FLAG_PEER_CERT_AUTH,
    FLAG_PEER_ALLOWED_CN,
    FLAG_PEER_ALLOWED_HOSTNAME,
    FLAG_PEER_CLIENT_CERT,
    FLAG_PEER_CLIENT_KEY,
    FLAG_PEER_SKIP_SAN,
    FLAG_SKIP_SAN,
    FLAG_CRL,
    FLAG_PEER_CRL,
    FLAG_AUTO_TLS,
    FLAG_PEER_AUTO_TLS,
    FLAG_SELF_SIGNED_YEARS,
    FLAG_CIPHER_SUITES,
    FLAG_TLS_MIN_VERSION,
    FLAG_TLS_MAX_VERSION,
    FLAG_HOST_WHITELIST,
    FLAG_GATEWAY,
    FLAG_AUTH_TOKEN,
    FLAG_TOKEN_TTL,
    FLAG_BCRYPT_COST,
    FLAG_METRICS,
    FLAG_LOG_LEVEL,
    FLAG_LOG_FORMAT,
    FLAG_LOG_OUTPUTS,
    FLAG_SET_LOCAL_ADDRESS,
    FLAG_FEATURE_GATES,
    FLAG_CONFIG_FILE,
    FLAG_VERSION,
    FLAGS_USED,
    FLAGS_MAX = 160
};

enum flag_type {
    FLAG_TEXT,
    FLAG_BOOL,
    FLAG_COUNT,    /* not negative */
    FLAG_INTEGER,  /* may be negative */
    FLAG_DURATION, /* as in Go, such as 1h30m; in YAML also a number of nanoseconds */
    FLAG_WORD,
};

enum flag_treatment {
    FLAG_USED,
    FLAG_IGNORED,  /* it is logged */
    FLAG_MISSED,   /* it is a narrowed setting, unless it has its default */
    FLAG_REFUSED,  /* unless it has its default */
    FLAG_FOUNDING, /* the same, but only while the member has no data */
};

struct flag {
    const char *name; /* without dashes */
    enum flag_type type;
    const char *usual; /* the default, or NULL */
    const char *help;  /* one line, or the reason why it is ignored or refused */
    enum flag_treatment treatment;
    bool experimental; /* the name may also begin with "experimental-" */
    const char *words; /* of FLAG_WORD, separated by commas */
    /* Its place in YAML, if that is not its name at the top. */
    const char *section, *key;
};

extern const struct flag flag_table[];
extern const size_t flag_count;

struct flags {
    /* Both have the order of the table. `text` is NULL if the flag was not given. `number` holds
     * booleans, integers, nanoseconds and the positions of words, and begins with the default. */
    char *text[FLAGS_MAX];
    int64_t number[FLAGS_MAX];
    bool help;
    char shown_name[112]; /* --name as it was given, in quotes and with escapes; "" if it was not */
    struct buf notes;     /* warnings for the log, one on each line */
    struct buf narrowed;  /* the same for settings that do less than in etcd; see flags_narrow */
};

void flags_init(struct flags *f);
void flags_release(struct flags *f);

/* Reads all sources as etcd does: a configuration file replaces the other two. If the command line
 * asks for help or for the version, no other source is read. `environment` ends with NULL. This and
 * the functions below return 0 or ERR_USAGE. */
int flags_read(struct flags *f, int argc, char *const *argv, char *const *environment,
               struct err *err);
int flags_read_arguments(struct flags *f, int argc, char *const *argv, struct err *err);
int flags_read_environment(struct flags *f, char *const *environment, struct err *err);
int flags_read_yaml(struct flags *f, struct slice text, struct err *err);
/* Returns whether this argument is a flag that takes the next one for its value. */
bool flags_value_follows(const char *argument);

/* Returns the flag's value or, if that is missing or empty, its default, which may be NULL. */
const char *flags_text(const struct flags *f, size_t row);
bool flags_changed(const struct flags *f, size_t row); /* it differs from its default */
[[gnu::format(printf, 2, 3)]] void flags_note(struct flags *f, const char *fmt, ...);
/* Records that a setting does less than in etcd, in a way that clients or members can notice. The text
 * ends with the remedy. A member only warns of it, but `check` fails and a conversion does not begin. */
[[gnu::format(printf, 2, 3)]] void flags_narrow(struct flags *f, const char *fmt, ...);
bool flags_parse_bool(const char *text, bool *value); /* in Go's notation; false if it is none */
/* Parses a duration, which may have a sign as in Go, and returns false if the text is none. */
bool flags_parse_duration(const char *text, int64_t *ns);
void flags_help(struct buf *out); /* appends the list of flags for --help */

#endif
