/* etcd's flags from each source, and the options that follow from them. A line is one argument or variable. */
#include "lib/net/url_etcd.h"
#include "lib/node/etcd/settings.h"
#include "tests/fuzz/fuzz.h"

enum { WORDS_MAX = 64, TEXT_BYTES = 1 << 20 };

/* A byte above 0x7f stands for the name of a flag, which random changes would seldom spell. */
static void expand(const uint8_t *data, size_t size, struct buf *out)
{
    for (size_t i = 0; i < size; i++) {
        if (data[i] == 0xff)
            buf_append_str(out, "https://127.0.0.1:2379");
        else if (data[i] >= 0x80)
            buf_append_str(out, flag_table[(data[i] - 0x80U) % flag_count].name);
        else
            buf_append_byte(out, data[i]);
    }
}

static int read_words(struct flags *f, bool variables, char *text, struct err *err)
{
    char *words[WORDS_MAX + 2] = {text};
    int count = 1;
    while (text && count <= WORDS_MAX)
        words[count++] = strsep(&text, "\n");
    return variables ? flags_read_environment(f, words + 1, err)
                     : flags_read_arguments(f, count, words, err);
}

static void check_settings(const struct etcd_settings *s)
{
    const struct member_options *m = &s->node.member;
    struct url_etcd parts;
    FUZZ_CHECK(member_name_valid(m->name, strlen(m->name)) && url_etcd_parse(m->advertise, &parts));
    FUZZ_CHECK((m->cluster_count == 0) == (s->member.cluster_flaw != nullptr));
    FUZZ_CHECK(s->member.retain_ms == 0 || s->member.retain_revisions == 0);
    FUZZ_CHECK(3 * m->heartbeat_interval_ms <= m->election_timeout_ms);
    for (uint32_t i = 1; i < m->cluster_count; i++)
        FUZZ_CHECK(strcmp(m->cluster[i - 1].name, m->cluster[i].name) < 0);
    for (const struct port *p = s->etcd.ports; p < s->etcd.ports + s->etcd.port_count; p++) {
        const struct tls_files *files =
            &s->etcd.tls[p->role == PORT_PEERS ? NODE_TLS_PEERS : NODE_TLS_CLIENTS];
        FUZZ_CHECK(p->host[0] && strlen(p->host) < PORT_HOST_BYTES && (p->plain || p->encrypted));
        FUZZ_CHECK(!p->encrypted || (files->cert && files->key));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct etcd_settings settings;
    struct flags f;
    struct err err = {};
    struct buf text;
    unsigned source = fuzz_choose(&data, &size) % 3;
    buf_init(&text, TEXT_BYTES);
    expand(data, size, &text);
    flags_init(&f);
    int code = source == 0
                   ? flags_read_yaml(&f, slice_of(text.data, text.len), &err)
                   : read_words(&f, source == 1, text.len > 0 ? (char *)text.data : nullptr, &err);
    code = code ? code : etcd_settings_convert(&f, &settings, &err);
    if (code != 0)
        fuzz_check_error(code, ERR_USAGE, &err);
    else
        check_settings(&settings);
    flags_release(&f);
    buf_release(&text);
    return 0;
}
