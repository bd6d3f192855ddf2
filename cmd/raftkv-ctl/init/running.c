/* The steps of init that contact the cluster. They identify themselves by a member's certificate, which needs no token. */
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/auth/provision.h"
#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/init/init.h"
#include "lib/base/clock.h"
#include "lib/client/credentials.h"
#include "lib/net/tls/tls.h"

/* The time within which a node notices files that have just been installed. */
static constexpr uint64_t RELOAD_US = 3000000;

struct connection {
    struct tls *tls;
    struct client *client;
};

static void disconnect(struct connection *to)
{
    client_free(to->client);
    tls_free(to->tls);
    *to = (struct connection){};
}

/* How to connect to the cluster. `holder` is the node whose certificate from `issuer` is presented,
 * or nullptr if `token` is presented instead. */
struct access {
    const char *endpoints; /* nullptr: all nodes */
    const char *ca;        /* nullptr: all authorities that are trusted */
    const char *holder;
    enum init_authority issuer;
    struct credentials token;
};

static int connect_to(const struct init *in, const struct access *a, struct connection *out,
                      struct err *err)
{
    char ca[PATH_MAX];
    char cert[PATH_MAX];
    char key[PATH_MAX];
    struct buf all;
    const struct tls_files files = {
        .ca = a->ca ? a->ca : init_path(in, ca, "ca.crt"),
        .cert = a->holder ? init_authority_path(in, a->issuer, a->holder, ".crt", cert) : nullptr,
        .key = a->holder ? init_authority_path(in, a->issuer, a->holder, ".key", key) : nullptr};
    init_endpoints(&in->plan, 0, &all);
    int code = tls_new(&files, &out->tls, err);
    const struct client_options options = {.endpoints =
                                               a->endpoints ? a->endpoints : (const char *)all.data,
                                           .timeout_ms = (uint32_t)in->ctl->timeout_ms,
                                           .credentials = &a->token,
                                           .tls = out->tls};
    code = code ? code : client_new(&options, &out->client, err);
    buf_release(&all);
    return code;
}

/* Sends one request, for which only the success matters. */
static int try_access(const struct init *in, const struct access *a, const char *path,
                      struct err *err)
{
    struct connection to = {};
    int code = connect_to(in, a, &to, err);
    code = code ? code : client_read(to.client, path, &in->ctl->reply, err);
    disconnect(&to);
    in->ctl->reply.endpoint = nullptr;
    return code;
}

static const struct api_member *find_member(const struct api_status *s, const char *name)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].name, name) == 0)
            return &s->members[i];
    return nullptr;
}

/* Reads the cluster's status with the first node certificate that has rights, and sets `holder` to
 * that node. A node of the plan may not be a member, and its certificate then has no rights. */
static int read_members(const struct init *in, struct connection *to, const char **holder,
                        struct api_status *s, struct err *err)
{
    int code = ERR_FORBIDDEN;
    for (size_t i = 0; client_denied(code) && i < in->plan.node_count; i++) {
        const struct access a = {.holder = *holder = in->plan.nodes[i].name, .issuer = INIT_OLDEST};
        disconnect(to);
        code = connect_to(in, &a, to, err);
        code = code ? code
                    : client_status(to->client, "/status", CLIENT_LEADER, &in->ctl->reply, s, err);
    }
    in->ctl->reply.endpoint = nullptr;
    return code || s->leader[0] ? code
                                : err_set(err, ERR_NO_LEADER,
                                          "the nodes have no leader; a new cluster needs all of "
                                          "them running at their addresses, and raftkv-ctl doctor "
                                          "on one of their machines says what is missing");
}

/* ---- --finish ---- */

static int await_cluster(const struct init *in, uint64_t wait_ms, struct connection *to,
                         struct err *err)
{
    const uint64_t deadline_us = clock_now_us() + wait_ms * 1000;
    struct waiting waiting = {.command = "init"};
    struct api_status s;
    const char *holder;
    int code;
    while ((code = read_members(in, to, &holder, &s, err)) != 0 && code != ERR_USAGE &&
           !client_denied(code) && poll_wait(deadline_us))
        waiting_explain(&waiting, err->text);
    waiting_clear(&waiting);
    return code;
}

static bool is_accepted(const struct init *in, const char *folder, const char *file, int *code,
                        struct err *err)
{
    static struct access a;
    char path[PATH_MAX];
    if (credentials_from_file(&a.token, SECRET_TOKEN, init_path(in, path, "%s/%s", folder, file),
                              err) != 0)
        return false;
    const int answer = try_access(in, &a, "/auth", err);
    *code = client_denied(answer) ? 0 : answer;
    return answer == 0;
}

static int store_token(struct init *in, const char *folder, const char *file, const char *token,
                       struct err *err)
{
    char line[REPLY_TOKEN_BYTES + 1];
    snprintf(line, sizeof(line), "%s\n", token);
    return init_put(in, folder, file, slice_str(line), err);
}

static int provide_token(struct init *in, const char *name, const char *role, const char *folder,
                         const char *file, struct err *err)
{
    const struct provision_user user = {.name = name, .roles = &role, .role_count = 1};
    char token[REPLY_TOKEN_BYTES];
    bool changed;
    int code = provision_user(in->ctl, &user, &changed, err);
    if (code != 0 || is_accepted(in, folder, file, &code, err) || code != 0)
        return code;
    code = provision_token(in->ctl, name, 0, token, err);
    return code ? code : store_token(in, folder, file, token, err);
}

int init_secure(struct init *in, uint64_t wait_ms, struct err *err)
{
    struct connection to = {};
    char token[REPLY_TOKEN_BYTES] = "";
    int code = await_cluster(in, wait_ms, &to, err);
    in->ctl->client = to.client;
    code = code ? code : provision_auth(in->ctl, token, err);
    if (code == 0 && token[0])
        code = store_token(in, ".", "admin.token", token, err);
    code = code ? code : provide_token(in, "admin", "admin", ".", "admin.token", err);
    if (code == 0 && init_variable(&in->plan, INIT_ARCHIVE))
        code = provide_token(in, INIT_ARCHIVER, "admin", INIT_ARCHIVER, "token", err);
    code =
        code ? code : provide_token(in, INIT_PROMETHEUS, "monitor", INIT_PROMETHEUS, "token", err);
    in->ctl->client = nullptr;
    in->ctl->reply.endpoint = nullptr;
    disconnect(&to);
    return code;
}

/* ---- --revoke and --new-authority ---- */

/* If the cluster cannot be asked, --yes skips the check, because a stolen key must be revocable
 * during an outage too. */
int init_check_removed(struct init *in, const char *name, struct err *err)
{
    struct connection to = {};
    struct api_status s = {};
    const char *holder;
    const int code = read_members(in, &to, &holder, &s, err);
    disconnect(&to);
    if (find_member(&s, name))
        return err_set(err, ERR_USAGE,
                       "%s is a member, which the others would then refuse; first run: raftkv-ctl "
                       "member remove %s",
                       name, name);
    return code == 0 || confirm_yes
               ? 0
               : err_reword(err, code, err,
                            "cannot tell whether %s is still a member; to revoke it anyway, give "
                            "--yes: %s",
                            name, err->text);
}

static int check_member(struct init *in, const struct api_member *m, const char *holder,
                        struct err *err)
{
    const uint64_t step = in->plan.authority_step % INIT_AUTHORITY_STEPS;
    char ca[PATH_MAX];
    /* After the first step a member must trust the new authority, and after the second have a certificate from it. */
    const struct access a = {
        .endpoints = m->url,
        .ca = step == 2 ? init_authority_path(in, INIT_NEWEST, "ca.crt", "", ca) : nullptr,
        .holder = holder,
        .issuer = INIT_NEWEST};
    if (!init_node_find(&in->plan, m->name))
        return err_set(
            err, ERR_USAGE,
            "the member %s has no folder, so it would be cut off; give it one with --add", m->name);
    const uint64_t deadline_us = clock_now_us() + RELOAD_US;
    int code;
    do
        code = try_access(in, &a, "/node", err);
    while (code != 0 && poll_wait(deadline_us));
    return code == 0 ? 0
                     : err_reword(err, ERR_AGAIN, err,
                                  "install %s/%s before the next step, because that member fails a "
                                  "test of the new authority: %s",
                                  in->shown, m->name, err->text);
}

int init_check_authority_step(struct init *in, struct err *err)
{
    struct connection to = {};
    struct api_status s = {};
    const char *holder = nullptr;
    int code = read_members(in, &to, &holder, &s, err);
    disconnect(&to);
    for (uint32_t i = 0; code == 0 && i < s.member_count; i++)
        code = check_member(in, &s.members[i], holder, err);
    return code;
}
