/* doctor: asks every member, and says in words what is wrong and what to do about it. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/json/api.h"
#include "lib/json/walk.h"

/* What a check of /readyz that does not hold asks for. '@' stands for the member's name. */
static const struct {
    const char *check, *text; /* "": whatever it says */
    const char *advice;
} advices[] = {
    {"cluster", "",
     "it was just added: wait; or it lost its data directory, and is somebody new: "
     "raftkv-ctl member replace @ @ URL"},
    {"running", "", "it is being stopped; start it again"},
    {"member", "",
     "stop it; to take it back, start it with an empty --data-dir and --standby, then: "
     "raftkv-ctl member add @ URL"},
    {"leader", "does not reach it",
     "start the leader with --advertise and a URL that all others reach, or mend the network"},
    {"leader", "", "start the members that do not answer, or mend the network between them"},
    {"state", "", "it has just started: wait"},
    {"snapshot", "", "it catches up: wait"},
    {"digest", "",
     "its data differs: keep a copy of its directory, start it with an empty --data-dir and "
     "--standby, then: raftkv-ctl member replace @ @ URL"},
    {"disk", "", "its disk does not answer: see what the system's log says of it"},
    {"space", "", "delete keys (raftkv-ctl delete KEY), or give it a larger file system"},
};

enum {
    BEHIND = 1000, /* entries that a follower may lack under load */
};

struct doctor {
    struct ctl *c;
    struct client *members; /* each an endpoint, in the order of the status */
    struct buf found;       /* JSON */
    unsigned count;
    bool has_leader, leaderless_told;
    uint64_t commit;
};

static void expand(const char *text, const char *name, struct buf *out)
{
    for (; *text; text++) {
        if (*text == '@')
            buf_append_str(out, name);
        else
            buf_append(out, text, 1);
    }
}

static void find(struct doctor *d, const char *about, const char *what, const char *advice)
{
    struct buf todo;
    buf_init(&todo, 4096);
    expand(advice, about, &todo);
    buf_append(&todo, "", 1);
    if (d->c->output == OUTPUT_TEXT) {
        printf("%s: %s\n    %s\n", about, what, (const char *)todo.data);
    } else {
        buf_append_str(&d->found, d->count ? ",{\"about\":" : "{\"about\":");
        json_quote(slice_str(about), &d->found);
        buf_append_str(&d->found, ",\"what\":");
        json_quote(slice_str(what), &d->found);
        buf_append_str(&d->found, ",\"do\":");
        json_quote(slice_str((const char *)todo.data), &d->found);
        buf_append_str(&d->found, "}");
    }
    d->count++;
    buf_release(&todo);
}

static const char *after(const char *text, const char *lead)
{
    return text + (strncmp(text, lead, strlen(lead)) == 0 ? strlen(lead) : 0);
}

/* "not ready: disk a write does not end" */
static void take_check(struct doctor *d, const struct api_member *m, const char *message)
{
    const char *line = after(message, "not ready: ");
    for (size_t i = 0; i < sizeof(advices) / sizeof(advices[0]); i++) {
        size_t len = strlen(advices[i].check);
        if (strncmp(line, advices[i].check, len) != 0 || line[len] != ' ' ||
            !strstr(line, advices[i].text))
            continue;
        /* That nobody leads all say alike. */
        bool nobody_leads = strcmp(advices[i].check, "leader") == 0 && !advices[i].text[0];
        bool is_known = nobody_leads && d->leaderless_told;
        d->leaderless_told |= nobody_leads;
        if (!is_known)
            find(d, m->name, line + len + 1, advices[i].advice);
        return;
    }
    find(d, m->name, message, "see what its log says");
}

static const char *advice_for_silent(const struct doctor *d, const struct api_member *m)
{
    if (!d->has_leader)
        return "start it again; if it runs at another address now, start all members with a "
               "--cluster that has the new URLs; nobody can be replaced before there is a leader; "
               "if a majority is gone for good: raftkv-check recover";
    if (m->reachable)
        return "the cluster hears it: run doctor again where that address leads to the member";
    return "start it again; if its machine is gone for good, start another with --standby, then: "
           "raftkv-ctl member replace @ NAME URL";
}

/* As only a leader knows it. */
static bool is_behind(const struct doctor *d, const struct api_member *m)
{
    return strcmp(m->state, "follower") == 0 && m->match > 0 && m->match + BEHIND < d->commit;
}

static void ask_member(struct doctor *d, size_t at, const struct api_member *m)
{
    struct client_reply reply;
    struct api_error e;
    struct err err;
    char what[64];
    client_reply_init(&reply);
    if (client_read_from(d->members, at, "/readyz", &reply, &err) != 0) {
        find(d, m->name, err.text, advice_for_silent(d, m));
    } else if (reply.status != 200 &&
               api_error_decode(slice_of(reply.body.data, reply.body.len), &e, NULL) == 0) {
        take_check(d, m, e.message);
    } else if (d->has_leader && !m->reachable) {
        find(d, m->name, "answers here, but not to the leader",
             "look at the network between them, and whether the others reach the address that "
             "raftkv-ctl member list shows for @");
    } else if (is_behind(d, m)) {
        snprintf(what, sizeof(what), "lacks %" PRIu64 " entries of the log", d->commit - m->match);
        find(d, m->name, what, "it catches up: wait, and stop no other member before it has them");
    }
    client_reply_release(&reply);
}

static int take_problem(void *doctor, const char *path, struct slice text)
{
    char what[512];
    snprintf(what, sizeof(what), "%.*s", (int)text.len, (const char *)text.data);
    if (strncmp(path, "problems[", 9) == 0)
        find(doctor, "cluster", what, "the log of the member that leads says more");
    return 0;
}

/* What only the leader knows: who refuses what it sends, or has lost some of it. */
static void ask_leader(struct doctor *d, const struct api_status *s)
{
    struct client_reply reply;
    struct err err;
    client_reply_init(&reply);
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].name, s->leader) == 0 &&
            client_read_from(d->members, i, "/health", &reply, &err) == 0)
            json_walk(slice_of(reply.body.data, reply.body.len), take_problem, d, &err);
    client_reply_release(&reply);
}

/* Nodes without a cluster know no members: each endpoint says what it waits for. */
static int ask_endpoints(struct doctor *d, struct err *err)
{
    struct client *client = d->c->client;
    struct client_reply reply;
    struct api_error e;
    client_reply_init(&reply);
    for (size_t i = 0; i < client_endpoint_count(client); i++) {
        const char *url = client_endpoint(client, i);
        if (client_read_from(client, i, "/readyz", &reply, err) != 0)
            find(d, url, err->text, "start it");
        else if (api_error_decode(slice_of(reply.body.data, reply.body.len), &e, NULL) == 0)
            find(d, url, after(after(e.message, "not ready: "), "cluster "),
                 strstr(e.message, "raftkv-ctl ")
                     ? "run that command, if it is to take the place"
                     : "start the nodes that it waits for; if it is to join a cluster: raftkv-ctl "
                       "--endpoints URL-OF-A-MEMBER member add NAME @");
    }
    client_reply_release(&reply);
    return 0;
}

static int ask_all(struct doctor *d, const struct api_status *s, struct err *err)
{
    struct buf urls;
    buf_init(&urls, sizeof(s->members));
    for (uint32_t i = 0; i < s->member_count; i++)
        buf_printf(&urls, "%s%s", i ? "," : "", s->members[i].url);
    buf_append(&urls, "", 1);
    struct client_options options = {.endpoints = (const char *)urls.data,
                                     .timeout_ms = (uint32_t)d->c->timeout_ms};
    int code = client_new(&options, &d->members, err);
    buf_release(&urls);
    for (uint32_t i = 0; code == 0 && i < s->member_count; i++)
        ask_member(d, i, &s->members[i]);
    if (code == 0 && d->count == 0)
        ask_leader(d, s);
    client_free(d->members);
    return code;
}

static uint32_t voters_of(const struct api_status *s)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < s->member_count; i++)
        voters += strcmp(s->members[i].role, "learner") != 0;
    return voters;
}

static int run_doctor(struct ctl *c, int argc, const char *const *argv)
{
    (void)argc;
    (void)argv;
    struct api_status s;
    struct err err;
    struct doctor d = {.c = c};
    int code = client_status(c->client, "/status", CLIENT_LEADER, &c->reply, &s, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, NULL);
    d.has_leader = s.leader[0];
    d.commit = s.commit;
    buf_init(&d.found, 1 << 20);
    code = s.member_count > 0 ? ask_all(&d, &s, &err) : ask_endpoints(&d, &err);
    if (code == 0 && d.count == 0 && s.fault_tolerance == 0 && voters_of(&s) > 2)
        find(&d, "cluster", "all members answer, but one has not all writes, so none may fail",
             "its leader names it and says why, in its log and in \"problems\" of its /health");
    if (code == 0 && d.count == 0 && voters_of(&s) == 2)
        find(&d, "cluster", "two members vote, so none of them may fail",
             "add a third: start it with --standby, then: raftkv-ctl member add NAME URL");
    if (code == 0 && c->output == OUTPUT_JSON)
        printf("{\"findings\":[%.*s]}\n", (int)d.found.len,
               d.found.data ? (const char *)d.found.data : "");
    else if (code == 0 && d.count == 0)
        printf("nothing is wrong: leader %s, members %" PRIu32 ", of which %d may fail\n", s.leader,
               s.member_count, s.fault_tolerance);
    buf_release(&d.found);
    if (code != 0)
        return ctl_failed(c, code, &err, NULL);
    return d.count ? EXIT_UNAVAILABLE : EXIT_DONE;
}

const struct ctl_command doctor_command = {
    .command =
        {
            .name = "doctor",
            .usage = "[options]",
            .summary = "ask all members what is wrong, and say what to do",
            .footer = "Exit status 0 only if nothing is wrong, else 4.\n",
            .operands_max = 0,
        },
    .run = run_doctor,
};
