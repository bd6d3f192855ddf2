/*
 * The member command: list, add, remove, promote and replace. A change is requested only once.
 * The command then polls the membership to learn the result, which also works if the response
 * was lost.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/json/api.h"
#include "lib/net/http/http_server.h"
#include "lib/net/url.h"

enum { WAIT_DEFAULT_MS = 10 * 60 * 1000, WAIT_MAX_MS = 24 * 60 * 60 * 1000, BODY_BYTES = 4096 };

static uint64_t wait_ms = WAIT_DEFAULT_MS;
static bool stay_learner, force;

static const struct opt member_options[] = {
    {
        .name = "learner",
        .type = OPT_FLAG,
        .value = &stay_learner,
        .help = "with add: keep the node a learner after it has caught up",
    },
    {
        .name = "force",
        .type = OPT_FLAG,
        .value = &force,
        .help = "make the change even if it leaves no reachable majority",
    },
    {
        .name = "wait",
        .type = OPT_DURATION,
        .value = &wait_ms,
        .argument = "DUR",
        .help = "how long to wait for a change to complete; 0s does not wait",
        .max = WAIT_MAX_MS,
        .fallback = "10m",
    },
};

/* The membership that a change should produce. If neither `comes` nor `goes` is set, the status
 * did not list the member concerned, and only the response can show the result. */
struct goal {
    const char *verb;                 /* the subcommand, for messages */
    char comes[LIMIT_NAME_BYTES + 1]; /* name of the member that must be present, or "" */
    const char *url;                  /* its required address; NULL for any */
    const char *role;                 /* its required role; NULL for any */
    raft_id goes;                     /* id of the member that must be gone, or 0 */
    char goes_name[LIMIT_NAME_BYTES + 1];
};

/* Finds a member by name, preferring a voter. A name appears twice while a node that lost its
 * data is being replaced under the same name. */
static const struct api_member *by_name(const struct api_status *s, const char *name)
{
    const struct api_member *found = nullptr;
    for (uint32_t i = 0; i < s->member_count; i++) {
        if (strcmp(s->members[i].name, name) != 0)
            continue;
        if (strcmp(s->members[i].role, "learner") != 0)
            return &s->members[i];
        found = &s->members[i];
    }
    return found;
}

static const struct api_member *by_id(const struct api_status *s, raft_id id)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (s->members[i].id == id)
            return &s->members[i];
    return nullptr;
}

static const struct api_member *by_text(const struct api_status *s, const char *text)
{
    raft_id id;
    const struct api_member *m = by_name(s, text);
    if (!m && hex64_parse(text, strlen(text), &id) == 0)
        m = by_id(s, id);
    return m;
}

/* Returns the incoming member, or NULL if it is not listed yet. The outgoing member may have the
 * same name, and is skipped. */
static const struct api_member *comer(const struct goal *g, const struct api_status *s)
{
    for (uint32_t i = 0; g->comes[0] && i < s->member_count; i++) {
        const struct api_member *m = &s->members[i];
        if (strcmp(m->name, g->comes) == 0 && m->id != g->goes &&
            (!g->url || strcmp(m->url, g->url) == 0))
            return m;
    }
    return nullptr;
}

/* The members are those of the latest configuration. Until that is committed, the cluster may still
 * need a member that it no longer lists. */
static bool reached(const struct goal *g, const struct api_status *s)
{
    bool committed = !s->change.kind || strcmp(s->change.phase, "catching_up") == 0;
    if (!committed || (g->goes && by_id(s, g->goes)))
        return false;
    if (!g->comes[0])
        return g->goes != 0;
    const struct api_member *m = comer(g, s);
    return m && (!g->role || strcmp(m->role, g->role) == 0);
}

/* Prints progress on stderr when the incoming member's role or match index has changed. A new
 * commit index alone prints nothing, because it changes with every write. */
static void show_progress(const struct goal *g, const struct api_status *s, char last[160])
{
    char line[160];
    const struct api_member *m = comer(g, s);
    if (m)
        snprintf(line, sizeof(line), "%s: %s, %" PRIu64, m->name, m->role, m->match);
    else
        snprintf(line, sizeof(line), "%s: waiting", g->verb);
    if (strcmp(line, last) == 0)
        return;
    if (!m)
        ctl_note("%s", line);
    else if (m->match == 0) /* the commit index is no count: a restored log starts above 10^12 */
        ctl_note("%s: %s, waiting for its first log entries or a snapshot", m->name, m->role);
    else if (m->match < s->commit)
        ctl_note("%s: %s, %" PRIu64 " %s behind the leader", m->name, m->role, s->commit - m->match,
                 s->commit - m->match == 1 ? "entry" : "entries");
    else
        ctl_note("%s: %s, caught up", m->name, m->role);
    memcpy(last, line, sizeof(line));
}

/* Whether the cluster shows any sign of the change. If not, there is nothing to wait for. */
static bool under_way(const struct goal *g, const struct api_status *s)
{
    return s->change.kind || comer(g, s);
}

static int print_result(struct ctl *c, const struct goal *g, const struct api_status *s)
{
    char id[HEX64_BYTES];
    const struct api_member *m = comer(g, s);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (m)
        printf("%s  %s  %s\n", m->name, hex64(m->id, id), m->role);
    return EXIT_DONE;
}

/* Whether the member being removed has replied that it is removed. This is the only confirmation
 * available when no other endpoint answers. */
static bool left_behind(const struct ctl *c, const struct goal *g, int code)
{
    return code == ERR_REMOVED && !g->comes[0] && g->goes &&
           strcmp(c->reply.node, g->goes_name) == 0;
}

/* A voter never becomes a learner, so there is nothing to wait for. */
static bool is_voter_already(const struct goal *g, const struct api_status *s)
{
    const struct api_member *m = comer(g, s);
    return m && !s->change.kind && g->role && strcmp(g->role, "learner") == 0 &&
           strcmp(m->role, "voter") == 0;
}

/* Polls until the membership matches the goal. `why` is the error if the request's outcome is
 * unknown, or NULL if the request succeeded. */
static int await_goal(struct ctl *c, const struct goal *g, const struct err *why)
{
    uint64_t now_us = clock_now_us();
    uint64_t deadline_us = now_us + wait_ms * 1000;
    uint64_t seen_us = now_us + c->timeout_ms * 1000; /* the change must be visible by then */
    bool begun = !why, told = false;
    char last[160] = "";
    struct api_status s;
    struct err err;
    for (;;) {
        int code = client_status(c->client, "/status", CLIENT_LEADER, &c->reply, &s, &err);
        if (left_behind(c, g, code))
            return EXIT_DONE;
        if (code == 0 && reached(g, &s))
            return print_result(c, g, &s);
        if (code == 0 && is_voter_already(g, &s)) {
            err_set(&err, ERR_USAGE,
                    "%s is already a voter; to make it a learner, remove it, empty its data "
                    "directory, and add it again",
                    g->comes);
            return command_failed(c->command, &err);
        }
        if (code == 0) {
            begun = under_way(g, &s);
            show_progress(g, &s, last);
        }
        if ((!begun && clock_now_us() >= seen_us) || !poll_wait(deadline_us))
            break;
        if (code != 0 && !told)
            ctl_note("%s: cannot read the progress of the change, still trying: %s", g->verb,
                     err.text);
        told = code != 0;
    }
    c->reply.outcome = OUTCOME_UNKNOWN;
    if (!why)
        err_set(&err, ERR_UNKNOWN,
                "the change was accepted but has not completed; check it with raftkv-ctl member "
                "list (%s)",
                c->reply.endpoint);
    return ctl_failed(c, ERR_UNKNOWN, why ? why : &err, g->verb);
}

/* Reports a refused change, unless it is a replacement that is complete already. A script repeats a
 * replacement after an unknown outcome. If the first one has completed, the cluster no longer has
 * the old member, or finds that the new one would replace itself. */
static int change_refused(struct ctl *c, const struct goal *g, int code, const struct err *err)
{
    const bool itself = code == ERR_BAD_REQUEST && strcmp(g->comes, g->goes_name) == 0;
    struct goal done = *g;
    struct api_status s;
    done.goes = 0;
    if (strcmp(g->verb, "replace") != 0 || (!itself && code != ERR_NOT_FOUND) ||
        client_status(c->client, "/status", CLIENT_LEADER, &c->reply, &s, nullptr) != 0)
        return ctl_failed(c, code, err, g->verb);
    const struct api_member *m = comer(&done, &s);
    if (!m || (done.role && strcmp(m->role, done.role) != 0))
        return ctl_failed(c, code, err, g->verb);
    ctl_note("member replace: nothing was changed, because %s is already a member at %s: %s",
             m->name, m->url, err->text);
    return wait_ms == 0 ? print_result(c, &done, &s) : await_goal(c, &done, nullptr);
}

static int change(struct ctl *c, struct goal *g, enum client_change verb, const char *path,
                  struct slice body)
{
    struct err err;
    char target[BODY_BYTES];
    if (g->goes &&
        confirm(&err, "%s leaves the cluster, and can return only with an empty data directory",
                g->goes_name) != 0)
        return ctl_failed(c, ERR_USAGE, &err, g->verb);
    snprintf(target, sizeof(target), "%s%s", path, force ? "?force" : "");
    int code = client_change(c->client, verb, target, body, &c->reply, &err);
    if (code != 0 && c->reply.outcome != OUTCOME_UNKNOWN)
        return change_refused(c, g, code, &err);
    bool known = g->comes[0] || g->goes;
    if (code != 0)
        return known ? await_goal(c, g, &err) : ctl_failed(c, code, &err, g->verb);
    if (wait_ms == 0 || !known) {
        if (c->output == OUTPUT_JSON)
            ctl_print_body(c);
        return EXIT_DONE;
    }
    g->url = nullptr; /* the node accepted the URL, and may list it in another form */
    return await_goal(c, g, nullptr);
}

/* Builds the path "/members/ID" + `what` and reads the status. The member must be looked up
 * before the change, because its name can be reused afterwards. */
static int begin(struct ctl *c, const char *id, const char *what, struct buf *path,
                 struct api_status *s)
{
    if (!member_name_valid(id, strlen(id))) { /* a member id in hex is also a valid name */
        command_usage(c->command, "\"%.80s\" is not a valid member name or id", id);
        return EXIT_USAGE;
    }
    ASSERT(buf_printf(path, "/members/%s%s", id, what) == 0);
    return read_status(c, "/status", s);
}

static void set_goes(struct goal *g, const struct api_member *m)
{
    g->goes = m ? m->id : 0;
    snprintf(g->goes_name, sizeof(g->goes_name), "%s", m ? m->name : "");
}

static bool set_name(struct goal *g, const char *name)
{
    int len = snprintf(g->comes, sizeof(g->comes), "%s", name);
    return len > 0 && (size_t)len < sizeof(g->comes) && member_name_valid(name, (size_t)len);
}

static int request_body(struct ctl *c, const char *name, const char *url, bool with_auto_promote,
                        struct buf *body)
{
    struct api_member_request request = {.auto_promote = !stay_learner};
    snprintf(request.name, sizeof(request.name), "%s", name);
    if (strlen(url) >= sizeof(request.url))
        return command_usage(c->command, "the URL is too long");
    snprintf(request.url, sizeof(request.url), "%s", url);
    if (api_member_request_encode(&request, with_auto_promote, body) != 0)
        return command_usage(c->command,
                             "the name or URL cannot be encoded as JSON; it must be valid UTF-8");
    return EXIT_DONE;
}

/* Returns the URL in the normalized form that members report. An invalid URL is returned
 * unchanged, for the cluster to refuse. */
static const char *whole_url(const char *text)
{
    static char url[LIMIT_URL_BYTES + 1];
    return url_complete(text, URL_PORT, url, nullptr) == 0 ? url : text;
}

static int add(struct ctl *c, const char *const *argv, struct buf *, struct buf *body)
{
    struct goal g = {
        .verb = "add", .url = whole_url(argv[1]), .role = stay_learner ? "learner" : "voter"};
    if (!set_name(&g, argv[0]))
        return command_usage(
            c->command,
            "\"%.80s\" is not a valid name; use 1 to 64 letters, digits, '.', '_' or '-'", argv[0]);
    int status = request_body(c, argv[0], g.url, true, body);
    return status == EXIT_DONE
               ? change(c, &g, CLIENT_POST, "/members", slice_of(body->data, body->len))
               : status;
}

static int remove_member(struct ctl *c, const char *const *argv, struct buf *path, struct buf *)
{
    struct goal g = {.verb = "remove"};
    struct api_status s;
    int status = begin(c, argv[0], "", path, &s);
    if (status != EXIT_DONE)
        return status;
    set_goes(&g, by_text(&s, argv[0]));
    return change(c, &g, CLIENT_DELETE, (const char *)path->data, slice_of(nullptr, 0));
}

static int promote(struct ctl *c, const char *const *argv, struct buf *path, struct buf *)
{
    struct goal g = {.verb = "promote", .role = "voter"};
    struct api_status s;
    int status = begin(c, argv[0], "/promote", path, &s);
    if (status != EXIT_DONE)
        return status;
    const struct api_member *m = by_text(&s, argv[0]);
    if (m)
        set_name(&g, m->name);
    return change(c, &g, CLIENT_POST, (const char *)path->data, slice_str("{}"));
}

static int replace(struct ctl *c, const char *const *argv, struct buf *path, struct buf *body)
{
    struct goal g = {.verb = "replace", .url = whole_url(argv[2]), .role = "voter"};
    struct api_status s;
    int status = begin(c, argv[0], "/replace", path, &s);
    if (status != EXIT_DONE)
        return status;
    const struct api_member *goes = by_text(&s, argv[0]);
    set_goes(&g, goes);
    if (goes && strcmp(goes->role, "learner") == 0)
        g.role = nullptr; /* replacing a learner need not produce a voter */
    if (!set_name(&g, argv[1]))
        return command_usage(
            c->command,
            "\"%.80s\" is not a valid name; use 1 to 64 letters, digits, '.', '_' or '-'", argv[1]);
    status = request_body(c, argv[1], g.url, false, body);
    return status == EXIT_DONE ? change(c, &g, CLIENT_POST, (const char *)path->data,
                                        slice_of(body->data, body->len))
                               : status;
}

static int list(struct ctl *c, const char *const *, struct buf *, struct buf *)
{
    struct api_status s;
    int status = read_status(c, "/members", &s);
    if (status != EXIT_DONE)
        return status;
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        print_members(&s);
    return EXIT_DONE;
}

static const struct {
    const char *name, *usage;
    int operands;
    int (*run)(struct ctl *, const char *const *, struct buf *path, struct buf *body);
} verbs[] = {
    {"list", "list", 0, list},
    {"add", "add NAME URL", 2, add},
    {"remove", "remove ID", 1, remove_member},
    {"promote", "promote ID", 1, promote},
    {"replace", "replace ID NAME URL", 3, replace},
};

static int run_member(struct ctl *c, int argc, const char *const *argv)
{
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++) {
        struct buf path, body;
        if (strcmp(argv[0], verbs[i].name) != 0)
            continue;
        if (argc - 1 < verbs[i].operands)
            return command_usage(c->command, "too few arguments; usage: %s", verbs[i].usage);
        if (argc - 1 > verbs[i].operands)
            return command_usage(c->command, "unexpected argument \"%.64s\"; usage: %s",
                                 argv[1 + verbs[i].operands], verbs[i].usage);
        buf_init(&path, BODY_BYTES);
        buf_init(&body, BODY_BYTES);
        int status = verbs[i].run(c, argv + 1, &path, &body);
        buf_release(&path);
        buf_release(&body);
        return status;
    }
    return command_usage(c->command,
                         "unknown subcommand '%.64s'; use list, add, remove, promote or replace",
                         argv[0]);
}

const struct ctl_command member_command = {
    .command =
        {
            .name = "member",
            .usage = "[options] list | add NAME URL | remove ID | promote ID | replace ID NAME URL",
            .summary = "list or change the cluster's members",
            .footer = "ID is a member's name or id. The command waits until a change is complete, "
                      "and prints\n"
                      "its progress on standard error. add and replace take a node that was "
                      "started with\n"
                      "--join, and promote makes a learner a voter.\n\n"
                      "remove and replace" CONFIRM_HELP,
            .options = member_options,
            .option_count = sizeof(member_options) / sizeof(member_options[0]),
            .operands_min = 1,
            .operands_max = 4,
        },
    .run = run_member,
};
