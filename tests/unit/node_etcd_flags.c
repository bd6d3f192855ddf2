/* etcd's flags: their spellings and sources, the refusals, and the options that follow from them. */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/node/etcd/settings.h"
#include "tests/unit/tap.h"

#define SECURE_CLIENTS "--listen-client-urls=https://127.0.0.1:1 --cert-file=c --key-file=k "
#define SECURE_PEERS                                                                               \
    "--listen-peer-urls=https://127.0.0.1:2 --peer-cert-file=pc --peer-key-file=pk "

static struct flags flags;
static struct etcd_settings s;
static struct err err;

static int split(char *text, char **words)
{
    int count = 0;
    for (char *word; (word = strsep(&text, " ")) != nullptr;)
        if (*word)
            words[count++] = word;
    words[count] = nullptr;
    return count;
}

static void reset(void)
{
    flags_release(&flags);
    flags_init(&flags);
    err = (struct err){};
}

/* The arguments and the variables are separated by blanks. */
static int with(const char *arguments, const char *variables)
{
    char *a = mem_strdup(arguments), *v = mem_strdup(variables), *argv[32] = {a}, *environment[32];
    int argc = 1 + split(a, argv + 1);
    split(v, environment);
    reset();
    int code = flags_read(&flags, argc, argv, environment, &err);
    mem_free(a);
    mem_free(v);
    return code ? code : etcd_settings_convert(&flags, &s, &err);
}

static int from_yaml(const char *text)
{
    reset();
    int code = flags_read_yaml(&flags, slice_str(text), &err);
    return code ? code : etcd_settings_convert(&flags, &s, &err);
}

static const char *notes(void)
{
    return flags.notes.len > 0 ? (const char *)flags.notes.data : "";
}

static const char *narrowed(void)
{
    return flags.narrowed.len > 0 ? (const char *)flags.narrowed.data : "";
}

static void test_gates(void)
{
    must(with("--feature-gates=InitialCorruptCheck=true,SetMemberLocalAddr=true,New=false", "") ==
         0);
    ok(s.set_member_local_addr && !*narrowed(), "a gate is used");
    has_str(notes(), "InitialCorruptCheck is ignored: members always", "another is ignored");
    must(with("--feature-gates=AllAlpha=true,New=true", "") == 0);
    ok(s.set_member_local_addr, "AllAlpha includes the first");
    has_str(narrowed(), "the feature New", "an unknown feature is missed");
    must(with("--feature-gates=SetMemberLocalAddr=false,AllAlpha=true", "") == 0);
    ok(!s.set_member_local_addr, "a gate that is named overrides AllAlpha");
    is_i64(with("--feature-gates=SetMemberLocalAddr", ""), ERR_USAGE, "a gate needs a value");
}

static void test_defaults(void)
{
    must(with("", "") == 0);
    is_str(s.node.member.data_dir, "default.etcd/raftkv", "the directory follows the name");
    is_str(s.node.member.cluster[0].url, "http://localhost:2380", "the member founds alone");
    ok(s.etcd.port_count == 2 && strcmp(s.etcd.ports[1].host, "127.0.0.1") == 0, "on localhost");
    is_str(notes(), "", "without a warning");
}

static void test_spellings(void)
{
    must(with("-name a --data-dir=x -data-dir y --strict-reconfig-check=F --force-new-cluster "
              "--max-txn-ops 0x10 "
              "--experimental-watch-progress-notify-interval=1m0.5s --",
              "") == 0);
    is_str(s.member.data_dir, "y", "the last occurrence counts");
    ok(!s.member.strict && s.member.force_new && s.etcd.api.txn_ops == 16, "values are Go's");
    is_u64(s.etcd.api.progress_ms, 60500, "and so are durations");
    must(with("", "ETCD_NAME=e ETCD_ELECTION_TIMEOUT= ETCD_VERSION=3.5.1 ETCD_SERVICE_HOST=x") ==
         0);
    is_str(s.name, "e", "a variable sets a flag, unless it is empty");
    has_str(notes(), "ETCD_SERVICE_HOST is ignored", "an unknown variable only warns");
    must(with("--unsafe-no-fsync --discovery-password=secret --max-txn-ops=999999", "") == 0);
    has_str(notes(), "--unsafe-no-fsync is ignored", "an ignored flag is named");
    ok(!strstr(notes(), "secret"), "without its value");
    has_str(narrowed(), "--max-txn-ops is 131072 in place of 999999", "a limit is lowered to ours");
    is_i64(with("--enable-v2=false --proxy=off --cors=* --auth-token=simple --peer-crl-file=", ""),
           0, "a refused flag may have its default");
    ok(!strstr(notes(), "--enable-v2"),
       "a flag that is ignored is not named if it has its default");
    is_i64(with("--enable-v2", ""), 0, "version 2 of the API may be asked for");
    has_str(notes(), "--enable-v2 is ignored", "but that causes a warning");
}

static void test_refusals(void)
{
    static const char *const cases[][3] = {
        {"--nonsense", "", "not defined: --nonsense"},
        {"--experimental-name=a", "", "not defined"},
        {"--name", "", "needs an argument"},
        {"--pre-vote false", "", "'false' is not a valid flag"},
        {"--snapshot-count=many", "", "invalid value \"many\""},
        {"--snapshot-count=5\r", "", "invalid value \"5\\x0d\""},
        {"--log-level=loud", "", "one of debug,info"},
        {"--name=a", "ETCD_NAME=a", "ETCD_NAME conflicts"},
        {"", "ETCD_CLIENT_CERT_AUTH=yes", "ETCD_CLIENT_CERT_AUTH"},
        {"--listen-client-urls=https://127.0.0.1:1 --trusted-ca-file=ca", "ETCD_AUTO_TLS=true",
         "--trusted-ca-file would have no effect"},
        {"--listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls --self-signed-cert-validity=0", "",
         "must be at least 1"},
        {"--auth-token=jwt,pub-key=k", "", "without priv-key"},
        {"--auth-token=jwt,priv-key=k,ttl=0", "", "ttl must be"},
        {"--auth-token=other", "", "simple or jwt"},
        {"--max-txn-ops=1e3", "", "invalid value"},
        {"--cors=http://a", "", "--cors is not"},
        {"--enable-v2v3=x", "", "--enable-v2v3 is not"},
        {"--election-timeout=499", "", "5 times"},
        {"--auto-compaction-retention=soon", "", "neither"},
        {"--listen-peer-urls=http://a.example:1", "", "must be an IP address"},
        {"--listen-client-urls=unix://", "", "not of the form"},
        {"--listen-client-urls=unix:///a%00b", "", "not of the form"},
        {"--listen-client-urls=http://127.0.0.1:1:0", "", "not of the form"},
        {"--listen-client-urls=http://127.0.0.1:65536", "", "not of the form"},
        {"--listen-client-urls=unix:/a --listen-metrics-urls=unix:///%61", "", "another flag"},
        {"--advertise-client-urls=http://a", "", "not of the form"},
        {"--listen-metrics-urls=http://127.0.0.1:2379", "", "another flag"},
        {"--listen-metrics-urls=https://127.0.0.1:1", "", "needs --cert-file"},
        {SECURE_CLIENTS "--client-cert-auth", "", "needs --trusted-ca-file"},
        {SECURE_PEERS "--peer-cert-allowed-cn=a", "", "needs --peer-trusted-ca-file"},
        {"--peer-client-cert-file=c", "", "must be given together"},
        {"--tls-max-version=TLS1.2 --cipher-suites=TLS_RSA_WITH_RC4_128_SHA", "", "no version"},
        {"", "ETCD_CONFIG_FILE=/nonexistent", "--config-file /nonexistent"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int code = with(cases[i][0], cases[i][1]);
        has_str(code == ERR_USAGE ? err.text : "", cases[i][2], "refused: %s%s", cases[i][0],
                cases[i][1]);
    }
}

static void test_cluster(void)
{
    static const char *const flaws[][2] = {
        {"--initial-cluster=b=http://b:1", "does not name this member"},
        {"--initial-cluster=default=http://b:1", "--initial-advertise-peer-urls has"},
        {"--initial-cluster=a=http://b:1,b=http://b:1", "twice"},
        {"--initial-cluster=a=unix://a:1,b=http://b:1", "members cannot connect"},
        {"--initial-cluster=a=http://a:0,b=http://b:1", "members cannot connect"},
        {"--initial-cluster=a", "NAME=URL"},
        {"--discovery-srv=example.org", "--discovery-srv"},
    };
    char one[LIMIT_NAME_BYTES + 1], other[LIMIT_NAME_BYTES + 1];
    must(with("--name=z:1 --initial-advertise-peer-urls=http://z:2,http://z:1 "
              "--initial-cluster=z:1=http://z:2,a=http://a:1,z:1=http://z:1",
              "") == 0);
    ok(s.node.member.cluster_count == 2 && strcmp(s.node.member.cluster[1].name, s.name) == 0,
       "founders are sorted, and their names are mapped alike");
    is_str(s.node.member.cluster[1].url, "http://z:1", "the lowest URL counts");
    is_str(s.data_dir, "z:1.etcd", "the directory keeps etcd's name");
    for (size_t i = 0; i < sizeof(flaws) / sizeof(flaws[0]); i++) {
        must(with(flaws[i][0], "") == 0);
        has_str(s.member.cluster_flaw ? s.member.cluster_flaw : "", flaws[i][1],
                "a flaw is not fatal yet: %s", flaws[i][0]);
    }
    etcd_settings_name(slice_str("a b"), one);
    etcd_settings_name(slice_str("a:b"), other);
    ok(strcmp(one, other) != 0 && member_name_valid(one, strlen(one)),
       "different names stay different");
}

static void test_retention(void)
{
    must(with("--auto-compaction-retention=2", "") == 0);
    is_u64(s.member.retain_ms, 7200000, "a bare retention is in hours");
    must(with("--auto-compaction-retention=5m", "") == 0);
    is_u64(s.member.retain_ms, 300000, "or it has a unit");
    must(with("--auto-compaction-retention=2 --auto-compaction-mode=revision "
              "--quota-backend-bytes=-1",
              "") == 0);
    ok(s.member.retain_ms == 0 && s.member.retain_revisions == 2, "or it counts revisions");
    ok(s.node.member.history_ms == UINT64_MAX && s.node.member.history_bytes == UINT64_MAX,
       "neither age nor size ends the history");
    is_u64(s.member.quota_bytes, 0, "a negative quota is none");
}

static void test_narrowed(void)
{
    must(with("--enable-log-rotation --cipher-suites=TLS_RSA_WITH_AES_128_GCM_SHA256", "") == 0);
    has_str(narrowed(), "use logrotate", "a log that is no longer rotated is narrowed");
    has_str(narrowed(), "clients need TLS 1.3", "so is the loss of TLS 1.2");
    must(with("--enable-log-rotation=false --debug --experimental-max-learners=2 "
              "--heartbeat-interval=1",
              "") == 0);
    ok(!s.member.narrowed, "a setting that no client can miss is not");
}

static void test_logins(void)
{
    const struct server_options *o = &s.node.server;
    must(with("--auth-token=jwt,priv-key=k,sign-method=RS256,ttl=10m --auth-token-ttl=1", "") == 0);
    ok(o->login_ttl_fixed && o->login_ttl_ms == 600000 && !*narrowed(),
       "JWT has its own, fixed time");
    must(with("--auth-token=jwt,priv-key=k,ttl=25h", "") == 0);
    ok(o->login_ttl_ms == UINT64_C(25) * 3600000 && !*narrowed(), "it may exceed a day");
    must(with("--auth-token-ttl=18446744073709551615", "") == 0);
    ok(!o->login_ttl_fixed && o->login_ttl_ms == UINT64_MAX && !s.member.narrowed,
       "so may that of simple tokens");
}

static void test_yaml_numbers(void)
{
    static const char *const whole[] = {"1.024e+03", "1_024",  "1024.0",        "+1024",  "0x400",
                                        "02000",     "0o2000", "0b10000000000", ".1024E4"};
    static const char *const other[] = {"1.5",  "1e19", ".inf",  ".", "0b",
                                        "0b-1", "--1",  "0x1p4", "1k"};
    char text[64];
    for (size_t i = 0; i < sizeof(whole) / sizeof(whole[0]); i++) {
        snprintf(text, sizeof(text), "quota-backend-bytes: %s", whole[i]);
        is_u64(from_yaml(text) == 0 ? s.member.quota_bytes : 0, 1024, "%s", text);
    }
    for (size_t i = 0; i < sizeof(other) / sizeof(other[0]); i++) {
        snprintf(text, sizeof(text), "quota-backend-bytes: %s", other[i]);
        is_i64(from_yaml(text), ERR_USAGE, "%s is refused", text);
    }
    must(from_yaml("log-level: WARN\na: &n x\nb: &n y\nname: *n\nc: {d: {e: [f, {g: h}]}}\n"
                   "i: [[j], '']\nauto-compaction-retention: 2.0\n") == 0);
    ok(s.log.level == LOG_WARN && s.member.retain_ms == 7200000,
       "levels and retentions are read as in etcd");
    is_str(s.name, "y", "an alias means the latest anchor");
    has_str(notes(), "the key c.d of", "an unknown key may have any value");
}

static void test_tls(void)
{
    const struct tls_files *tls = s.etcd.tls;
    must(with(SECURE_CLIENTS SECURE_PEERS
              "--trusted-ca-file=ca --peer-trusted-ca-file=pca "
              "--cipher-suites=TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
              "") == 0);
    ok(s.node.server.client_certificates && !s.node.server.certificate_users,
       "an authority alone demands certificates, but makes no users");
    is_str(tls[NODE_TLS_PEERS].client_ca, "pca", "peers have their own");
    is_str(tls[NODE_TLS_OUTGOING].rules.ciphers, "ECDHE-RSA-CHACHA20-POLY1305",
           "weak suites are left out");
    must(with(SECURE_PEERS "--peer-client-cert-file=oc --peer-client-key-file=ok", "") == 0);
    ok(strcmp(tls[NODE_TLS_OUTGOING].cert, "oc") == 0 && !tls[NODE_TLS_PEERS].rules.servers_only,
       "members may have a second certificate");
    must(with("--trusted-ca-file=ca --client-cert-auth", "") == 0);
    has_str(notes(), "has an http URL", "files that an http URL leaves unused are pointed out");
}

static void test_yaml(void)
{
    static const char *const refused[][2] = {
        {"name: [", "line 2"},
        {"a: &a [*a]", "contains itself"},
        {"name: *a", "no anchor"},
        {"- name", "KEY: VALUE"},
        {"name: a\nmax-txn-ops: x", "line 2: invalid value"},
        {"a: &a {name: x}\n<<: *a", "merge keys"},
        {"name: \"a\\0b\"", "must be a text"},
        {"proxy: readonly", "--proxy"},
        {"peer-transport-security: {cert-file: {a: b}}", "must be a text"},
    };
    must(
        from_yaml("Name: &n a\ninitial-cluster-token: *n\nwal-dir:\ndata-dir: ''\nproxy: off\n"
                  "watch-progress-notify-interval: 5000000000\ncert-file: misplaced\n"
                  "listen-peer-urls: >\n  https://127.0.0.1:1,\n  https://[::1]:1\n"
                  "peer-transport-security:\n  cert-file: c\n  key-file: k\n  trusted-ca-file: ca\n"
                  "  client-cert-auth: on\n  allowed-cn: [x, y]\n") == 0);
    ok(strcmp(s.member.token, "a") == 0 && !s.member.wal_dir && strcmp(s.data_dir, "a.etcd") == 0,
       "YAML has aliases and empty values");
    is_u64(s.etcd.api.progress_ms, 5000, "its durations are in nanoseconds");
    is_u64(s.etcd.port_count, 3, "a list may span lines");
    is_str(s.etcd.tls[NODE_TLS_PEERS].rules.allowed_names, "x,y", "a section has lists");
    has_str(notes(), "the key cert-file", "a key outside its section is pointed out");
    is_i64(from_yaml(""), 0, "an empty file sets nothing");
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++)
        has_str(from_yaml(refused[i][0]) == ERR_USAGE ? err.text : "", refused[i][1],
                "refused YAML %zu", i);
}

int main(void)
{
    flags_init(&flags);
    test_defaults();
    test_spellings();
    test_refusals();
    test_gates();
    test_cluster();
    test_retention();
    test_tls();
    test_yaml();
    test_yaml_numbers();
    test_logins();
    test_narrowed();
    flags_release(&flags);
    return done();
}
