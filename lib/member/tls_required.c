/*
 * The TLS that authentication requires of members. A member may assert any user's identity, so a node that
 * admits a member without a certificate would admit anybody as an administrator.
 *
 * Every member is asked before authentication is enabled, and every node that is added afterwards. A member
 * can still be restarted with other options; lib/server/gate.c then refuses its peers.
 *
 * etcd has authentication without TLS, so raftkv-etcd asks nobody, and only warns.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/member/member_internal.h"
#include "lib/net/url.h"

#define TLS_HEADER "RaftKV-TLS"
#define ADVICE     "every member needs --tls-cert, --tls-key, --tls-ca and an https:// address"

enum { TLS_REQUIRED_ASK_MS = 2000 };

enum level { LEVEL_NONE, LEVEL_TRANSITION, LEVEL_NO_CA, LEVEL_MEMBERS, LEVELS };

static const struct {
    const char *word, *flaw;
} levels[LEVELS] = {
    [LEVEL_NONE] = {"none", "runs without TLS"},
    [LEVEL_TRANSITION] = {"transition", "runs with --tls-transition"},
    [LEVEL_NO_CA] = {"clients", "runs without --tls-ca"},
    [LEVEL_MEMBERS] = {"members", nullptr},
};

struct tls_question {
    struct tls_check *check;
    struct member_address member;
};

struct tls_check {
    struct member *member;
    member_checked *done;
    void *argument;
    raft_index configuration; /* the one whose members are asked */
    uint32_t unanswered;
    struct err obstacle; /* the first one found */
    struct tls_question questions[RAFT_MEMBERS_MAX];
};

/* ---- what nodes tell each other ---- */

static enum level own_level(const struct member *me)
{
    if (!me->options.tls)
        return LEVEL_NONE;
    if (me->options.tls_transition)
        return LEVEL_TRANSITION;
    return me->options.tls_members ? LEVEL_MEMBERS : LEVEL_NO_CA;
}

const char *member_tls_flaw(const struct member *me)
{
    return levels[own_level(me)].flaw;
}

void tls_required_hello_header(const struct member *me, struct reply *reply)
{
    reply_header(reply, TLS_HEADER, levels[own_level(me)].word);
}

static const char *address_flaw(const char *url)
{
    return url_is_tls(url) ? nullptr : "has an http:// address";
}

static const char *hello_flaw(const struct http_result *hello, const char *url)
{
    const char *word = http_result_header(hello, TLS_HEADER);
    for (int i = 0; word && i < LEVELS; i++)
        if (strcmp(word, levels[i].word) == 0)
            return levels[i].flaw ? levels[i].flaw : address_flaw(url);
    return "runs a release that has no authentication";
}

int tls_required_judge_newcomer(const struct member *me, const struct http_result *hello,
                                const char *url, struct err *err)
{
    const char *flaw = hello_flaw(hello, url);
    if (!flaw || !auth_enabled(me->auth) || me->options.etcd)
        return 0;
    return err_set(err, ERR_CONFLICT, "the node at %s %s; authentication is enabled, so " ADVICE,
                   url, flaw);
}

/* ---- asking the members ---- */

static void note_flaw(struct tls_check *c, const char *name, const char *flaw)
{
    if (flaw && c->obstacle.code == 0)
        err_set(&c->obstacle, ERR_CONFLICT, "not enabled: %s %s; " ADVICE, name, flaw);
}

static void decide(struct tls_check *c)
{
    const struct member *me = c->member;
    if (!member_has_replica(me)) {
        err_set(&c->obstacle, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (c->obstacle.code == 0 && upgrade_members_changed(me, c->configuration)) {
        err_set(&c->obstacle, ERR_CONFLICT,
                "not enabled: the members are being changed; try again when that has ended");
    }
    c->done(c->argument, c->obstacle.code != 0 ? &c->obstacle : nullptr);
    mem_free(c);
}

static void member_answered(void *argument, const struct http_result *result)
{
    const struct tls_question *q = argument;
    struct tls_check *c = q->check;
    struct hello h;
    if (result->code == 0 && result->status == 200 &&
        hello_decode(result->body, &h, nullptr) == 0 && h.id == q->member.id) {
        note_flaw(c, q->member.name, hello_flaw(result, q->member.url));
    } else if (c->obstacle.code == 0) {
        err_set(&c->obstacle, ERR_CONFLICT,
                "not enabled: %s does not answer at %s, so its use of TLS is unknown; start that "
                "member, or remove it",
                q->member.name, q->member.url);
    }
    if (--c->unanswered == 0)
        decide(c);
}

void member_check_tls(struct member *me, uint64_t timeout_ms, member_checked *done, void *argument)
{
    const struct raft_configuration *members = &replica_membership(me->replica)->configuration;
    uint32_t ask_ms =
        (uint32_t)(timeout_ms / 2 < TLS_REQUIRED_ASK_MS ? timeout_ms / 2 + 1 : TLS_REQUIRED_ASK_MS);
    if (me->options.etcd) {
        done(argument, nullptr);
        return;
    }
    struct tls_check *c = mem_alloc(sizeof(*c));
    *c = (struct tls_check){me, done, argument, .configuration = members->index};
    note_flaw(c, me->options.name, member_tls_flaw(me));
    for (uint32_t i = 0; i < members->count; i++) {
        c->questions[i] = (struct tls_question){c, *member_address_of(me, members->members[i].id)};
        note_flaw(c, c->questions[i].member.name, address_flaw(c->questions[i].member.url));
    }
    for (uint32_t i = 0; c->obstacle.code == 0 && i < members->count; i++) {
        if (members->members[i].id == me->id)
            continue;
        c->unanswered++;
        peers_send_hello(me, c->questions[i].member.url, nullptr, ask_ms, member_answered,
                         &c->questions[i]);
    }
    if (c->unanswered == 0)
        decide(c);
}
