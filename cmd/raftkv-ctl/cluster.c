/*
 * The leader, status, node and health commands, which show what the nodes report about the
 * cluster and about themselves, and the upgrade command.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/json_writer.h"
#include "lib/client/endpoints.h"
#include "lib/json/api.h"
#include "lib/json/walk.h"
#include "lib/kv/formats.h"
#include "lib/kv/zone.h"

int read_status(struct ctl *c, const char *path, struct api_status *s)
{
    struct err err;
    int code = client_status(c->client, path, CLIENT_LEADER, &c->reply, s, &err);
    return code == 0 ? EXIT_DONE : ctl_failed(c, code, &err, nullptr);
}

int ctl_check_newcomer(struct ctl *c, struct client *cluster, struct err *err)
{
    struct api_status status;
    int code = client_status(cluster, "/status", CLIENT_LEADER, &c->reply, &status, err);
    if (code != 0 || status.format == STATE_FORMAT_LATEST)
        return code;
    for (uint32_t i = 0; code == 0 && i < status.member_count; i++) {
        const struct api_member *m = &status.members[i];
        struct api_node node;
        char id[HEX64_BYTES], path[sizeof("/members//node") + HEX64_BYTES];
        snprintf(path, sizeof(path), "/members/%s/node", hex64(m->id, id));
        code = client_read(cluster, path, &c->reply, err);
        code = code ? code : api_node_decode(ctl_body(c), &node, err);
        if (code != 0)
            err_prefix(err, "it needs data format 7, and the release of %s is unknown", m->name);
        else if (node.setup.time_ms == 0)
            code =
                err_set(err, ERR_UPGRADE_PENDING,
                        "a cluster must be empty and needs data format 7 to become a standby or a "
                        "shard, but its member %s runs an earlier release; start a new cluster "
                        "with this release",
                        m->name);
    }
    return code;
}

/* ---- status ---- */

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct api_member *)a)->name, ((const struct api_member *)b)->name);
}

void print_members(struct api_status *s)
{
    static const char *const heads[] = {"NAME",      "ID",           "ROLE", "STATE", "MATCH",
                                        "REACHABLE", "LAST CONTACT", "URL",  "ZONE"};
    char id[HEX64_BYTES];
    bool zones = false;
    for (uint32_t i = 0; i < s->member_count; i++)
        zones |= s->members[i].zone[0] != '\0';
    const size_t columns = sizeof(heads) / sizeof(heads[0]) - !zones;
    struct table *t = table_new(columns);
    qsort(s->members, s->member_count, sizeof(s->members[0]), by_name);
    for (size_t i = 0; i < columns; i++)
        table_cell(t, "%s", heads[i]);
    for (uint32_t i = 0; i < s->member_count; i++) {
        const struct api_member *m = &s->members[i];
        table_cell(t, "%s", m->name);
        table_cell(t, "%s", hex64(m->id, id));
        table_cell(t, "%s", m->role);
        table_cell(t, "%s", m->state);
        table_cell(t, "%" PRIu64, m->match);
        table_cell(t, "%s", m->reachable ? "yes" : "no");
        if (m->last_contact_ms < 0)
            table_cell(t, "-");
        else
            table_cell(t, "%" PRId64 " ms", m->last_contact_ms);
        table_cell(t, "%s", m->url);
        if (zones)
            table_cell(t, "%s", m->zone[0] ? m->zone : "-");
    }
    table_print(t);
}

static void print_status(struct ctl *c, struct api_status *s)
{
    char cluster[HEX128_BYTES];
    struct table *t = table_new(2);
    table_cell(t, "cluster");
    table_cell(t, "%s", s->has_cluster ? hex128(s->cluster, cluster) : "none yet");
    table_cell(t, "leader");
    table_cell(t, "%s", s->leader[0] ? s->leader : "none");
    if (s->preferred_zone[0]) {
        table_cell(t, "preferred zone");
        table_cell(t, "%s", s->preferred_zone);
    }
    table_cell(t, "term");
    table_cell(t, "%" PRIu64, s->term);
    table_cell(t, "commit");
    table_cell(t, "%" PRIu64, s->commit);
    table_cell(t, "applied");
    table_cell(t, "%" PRIu64, s->applied);
    table_cell(t, "fault tolerance");
    table_cell(t, "%d", s->fault_tolerance);
    if (s->has_cluster) {
        table_cell(t, "format");
        table_cell(t, "%" PRIu64, s->format);
    }
    mirror_add_role(c, t);
    if (s->change.kind) {
        table_cell(t, "change");
        table_cell(t, "%s, %s", s->change.kind, s->change.phase);
    }
    table_print(t);
    if (s->member_count > 0) {
        putchar('\n');
        print_members(s);
    }
}

static int run_status(struct ctl *c, int, const char *const *)
{
    struct api_status s;
    int status = read_status(c, "/status", &s);
    if (status != EXIT_DONE)
        return status;
    if (c->output == OUTPUT_JSON) {
        ctl_print_body(c);
        return EXIT_DONE;
    }
    print_status(c, &s);
    return s.applied > 0 ? print_shards(c) : EXIT_DONE; /* a new node has no map yet */
}

const struct ctl_command status_command = {
    .command =
        {
            .name = "status",
            .usage = "[options]",
            .summary = "show the cluster and its members",
            .operands_max = 0,
        },
    .run = run_status,
};

/* ---- upgrade ---- */

static uint64_t new_format = STATE_FORMAT_LATEST;
static const struct opt upgrade_options[] = {
    {.name = "data-format",
     .type = OPT_UINT,
     .value = &new_format,
     .argument = "N",
     .help = "format to switch to, 6 or 7; version 0.5.0 cannot read format 7",
     .min = STATE_FORMAT_SERVED,
     .max = STATE_FORMAT_LATEST,
     .fallback = "7"},
};

static int run_upgrade(struct ctl *c, int, const char *const *)
{
    struct api_status s;
    struct err err;
    int code = confirm(&err, "no member can return to a release that lacks data format %" PRIu64,
                       new_format);
    code = code ? code : client_upgrade(c->client, new_format, &c->reply, &err);
    if (code == 0 && api_status_decode(ctl_body(c), &s, &err) != 0)
        code = ERR_INTERNAL;
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("the cluster uses data format %" PRIu64 "\n", s.format);
    return EXIT_DONE;
}

const struct ctl_command upgrade_command = {
    .command =
        {
            .name = "upgrade",
            .usage = "[options]",
            .summary = "switch the cluster to the latest data format",
            .footer = "Every member must run this release, and cannot return to an earlier one "
                      "afterwards.\n"
                      "Upgrade each shard and each standby. Repeating the command is harmless.\n\n"
                      "An upgrade" CONFIRM_HELP,
            .options = upgrade_options,
            .option_count = sizeof(upgrade_options) / sizeof(upgrade_options[0]),
            .operands_max = 0,
        },
    .run = run_upgrade,
};

/* ---- leader ---- */

/* Polls the endpoints until one returns a status that names a leader, or the timeout expires. */
static int await_leader(struct ctl *c, struct api_status *s)
{
    uint64_t deadline_us = clock_now_us() + c->timeout_ms * 1000;
    struct err err;
    for (bool begun = false;; begun = true) {
        int code = client_status(c->client, "/status", CLIENT_LEADER, &c->reply, s, &err);
        if (code == 0 && s->leader[0])
            return EXIT_DONE;
        client_rotate_endpoint(c->client);
        if ((code == 0 || (begun && client_is_outage(code, &c->reply))) && poll_wait(deadline_us))
            continue;
        if (code == 0)
            code = err_set(&err, ERR_NO_LEADER, "no leader is known (%s)", c->reply.endpoint);
        return ctl_failed(c, code, &err, nullptr);
    }
}

static int print_leader(struct ctl *c, const struct api_status *s)
{
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%s\n", s->leader);
    return EXIT_DONE;
}

/* Whether `text` is the leader's name or member id. */
static bool leads(const struct api_status *s, const char *text)
{
    char id[HEX64_BYTES];
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].name, s->leader) == 0 &&
            strcmp(hex64(s->members[i].id, id), text) == 0)
            return true;
    return strcmp(s->leader, text) == 0;
}

/* Polls the status until it shows the new leader. The response to a transfer can be lost when
 * the old leader steps down, so the status decides whether it succeeded. */
static int settle_transfer(struct ctl *c, const char *old, const char *to, const struct err *why)
{
    uint64_t deadline_us = clock_now_us() + c->timeout_ms * 1000;
    struct api_status s;
    struct err err;
    do {
        int code = client_status(c->client, "/status", CLIENT_LEADER, &c->reply, &s, &err);
        if (code == 0 && s.leader[0] && (to ? leads(&s, to) : strcmp(s.leader, old) != 0)) {
            if (leader_is_outside_zone(&s))
                ctl_note("transfer: %s is outside the preferred zone %s, and will hand over to a "
                         "healthy voter there",
                         s.leader, s.preferred_zone);
            return print_leader(c, &s);
        }
        if (code != 0 || !s.leader[0])
            client_rotate_endpoint(c->client);
    } while (poll_wait(deadline_us));
    c->reply.outcome = OUTCOME_UNKNOWN;
    return ctl_failed(c, ERR_UNKNOWN, why, "transfer");
}

static int transfer(struct ctl *c, const char *to)
{
    struct api_status s;
    struct err err;
    char old[sizeof(s.leader)];
    if (to && !member_name_valid(to, strlen(to)))
        return command_usage(c->command, "\"%.80s\" is not a valid member name or id", to);
    int status = await_leader(c, &s);
    if (status != EXIT_DONE)
        return status;
    memcpy(old, s.leader, sizeof(old));
    int code = client_change(c->client, CLIENT_POST, "/leader",
                             slice_str(JSON_SHORT("to", JSON_IF(to, to))), &c->reply, &err);
    if (code != 0 && c->reply.outcome == OUTCOME_NOT_APPLIED)
        return ctl_failed(c, code, &err, "transfer");
    if (code == 0)
        err_set(&err, ERR_UNKNOWN,
                "the node reported success, but the new leader was not seen in time; check with "
                "raftkv-ctl leader");
    return settle_transfer(c, old, to, &err);
}

static bool clear, force;

static const struct opt leader_options[] = {
    {.name = "clear", .type = OPT_FLAG, .value = &clear, .help = "with prefer: prefer no zone"},
    {.name = "force",
     .type = OPT_FLAG,
     .value = &force,
     .help = "with prefer: accept a zone in which no voter is known to be"},
};

static int show_preference(struct ctl *c)
{
    struct api_status s;
    int status = await_leader(c, &s);
    if (status == EXIT_DONE && c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (status == EXIT_DONE && s.preferred_zone[0])
        printf("%s\n", s.preferred_zone);
    else if (status == EXIT_DONE)
        ctl_note("no zone is preferred");
    return status;
}

static int prefer(struct ctl *c, const char *zone)
{
    struct err err;
    if (zone && clear)
        return command_usage(c->command, "give either a zone or --clear");
    if (zone && !zone_valid(slice_str(zone)))
        return command_usage(c->command, "\"%.80s\" is not a valid zone; use " ZONE_RULE, zone);
    if (!zone && !clear)
        return show_preference(c);
    int code = client_prefer(c->client, zone ? zone : "", force, &c->reply, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, "prefer");
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (zone)
        printf("the preferred zone is %s\n", zone);
    else
        printf("no zone is preferred\n");
    return EXIT_DONE;
}

static int run_leader(struct ctl *c, int argc, const char *const *argv)
{
    struct api_status s;
    if (argc > 0 && strcmp(argv[0], "prefer") == 0)
        return prefer(c, argc > 1 ? argv[1] : nullptr);
    if (argc > 0 && strcmp(argv[0], "transfer") != 0)
        return command_usage(c->command, "unknown subcommand '%.64s'; use transfer or prefer",
                             argv[0]);
    if (clear || force)
        return command_usage(c->command, "--clear and --force apply only to prefer");
    if (argc > 0)
        return transfer(c, argc > 1 ? argv[1] : nullptr);
    int status = await_leader(c, &s);
    return status == EXIT_DONE ? print_leader(c, &s) : status;
}

const struct ctl_command leader_command = {
    .command =
        {
            .name = "leader",
            .usage = "[options] | transfer [ID] | prefer [ZONE]",
            .summary = "show the leader, transfer leadership, or prefer a zone",
            .footer = "ID is a member's name or id. The default is the reachable voter with the "
                      "longest log.\n"
                      "Without ZONE, prefer shows the zone that should have the leader.\n",
            .options = leader_options,
            .option_count = sizeof(leader_options) / sizeof(leader_options[0]),
            .operands_max = 2,
        },
    .run = run_leader,
};

/* ---- node and health, which query each endpoint separately ---- */

static int put_pair(void *argument, const char *path, struct slice text)
{
    struct table *t = argument;
    table_cell(t, "%s", path);
    table_cell(t, "%.*s", (int)text.len, (const char *)text.data);
    return 0;
}

/* One of the nodes that the endpoints lead to. */
struct target {
    size_t endpoint;
    const char *address; /* NULL unless the endpoint's host name has several nodes */
    char name[LIMIT_URL_BYTES + ENDPOINTS_ADDRESS_BYTES + 8];
    bool first;
};

/* Calls `visit` for each address of each endpoint. Returns the exit status of the last visit that
 * has failed. */
static int visit_nodes(struct ctl *c,
                       int (*visit)(struct ctl *, const struct target *, struct table *),
                       struct table *t)
{
    int status = EXIT_DONE;
    for (size_t i = 0; i < client_endpoint_count(c->client); i++) {
        struct endpoints_addresses addresses;
        endpoints_look_up(c->client, i, &addresses);
        for (size_t k = 0; k < addresses.count; k++) {
            const char *address = addresses.items[k];
            struct target target = {
                .endpoint = i, .address = address[0] ? address : nullptr, .first = i + k == 0};
            snprintf(target.name, sizeof(target.name), "%s%s%s", client_endpoint(c->client, i),
                     address[0] ? " at " : "", address);
            endpoints_pin(c->client, address);
            int one = visit(c, &target, t);
            status = one != EXIT_DONE ? one : status;
        }
    }
    return status;
}

static int show_node(struct ctl *c, const struct target *target, struct table *)
{
    struct err err;
    int code = client_read_from(c->client, target->endpoint, "/node", &c->reply, &err);
    if (code == 0 && c->reply.status != 200)
        code =
            err_set(&err, ERR_INTERNAL, "HTTP status %d (%s)", c->reply.status, c->reply.endpoint);
    if (code != 0)
        return ctl_failed(c, code, &err, target->address);
    if (c->output == OUTPUT_JSON) {
        ctl_print_body(c);
        return EXIT_DONE;
    }
    struct table *t = table_new(2);
    table_cell(t, "endpoint");
    table_cell(t, "%s", target->name);
    code = json_walk(ctl_body(c), put_pair, t, &err);
    if (!target->first)
        putchar('\n');
    table_print(t);
    return code == 0 ? EXIT_DONE : ctl_failed(c, ERR_INTERNAL, &err, target->address);
}

static int run_node(struct ctl *c, int, const char *const *)
{
    return visit_nodes(c, show_node, nullptr);
}

const struct ctl_command node_command = {
    .command =
        {
            .name = "node",
            .usage = "[options]",
            .summary = "show the state and statistics of the node at each endpoint",
            .operands_max = 0,
        },
    .run = run_node,
    .need = NEEDS_ALL_RUNNING,
};

struct health {
    char status[64], leader[LIMIT_NAME_BYTES + 1], fault_tolerance[24];
    char warning[ERR_TEXT_BYTES];
};

static int take_health(void *argument, const char *path, struct slice text)
{
    struct health *h = argument;
    int len = text.len < sizeof(h->status) ? (int)text.len : (int)sizeof(h->status) - 1;
    const char *from = (const char *)text.data;
    if (strcmp(path, "status") == 0)
        snprintf(h->status, sizeof(h->status), "%.*s", len, from);
    else if (strcmp(path, "leader") == 0)
        snprintf(h->leader, sizeof(h->leader), "%.*s", len, from);
    else if (strcmp(path, "fault_tolerance") == 0)
        snprintf(h->fault_tolerance, sizeof(h->fault_tolerance), "%.*s", len, from);
    else if (strcmp(path, "warnings[0]") == 0)
        snprintf(h->warning, sizeof(h->warning), "%.*s", (int)text.len, from);
    return 0;
}

static int check_health(struct ctl *c, const struct target *target, struct table *t)
{
    struct err err;
    struct health h = {.status = "-", .leader = "-", .fault_tolerance = "-"};
    int code = client_read_from(c->client, target->endpoint, "/health", &c->reply, &err);
    if (code == 0 && json_walk(ctl_body(c), take_health, &h, &err) != 0)
        code = ERR_INTERNAL;
    table_cell(t, "%s", target->name);
    table_cell(t, "%s", code == 0 ? h.status : c->reply.shut_out ? "refused" : "no answer");
    table_cell(t, "%s", strcmp(h.leader, "null") == 0 ? "none" : h.leader);
    table_cell(t, "%s", h.fault_tolerance);
    if (code != 0)
        return ctl_failed(c, code, &err, target->address);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else if (h.warning[0])
        ctl_note("%s: warning: %s (%s)", c->command->name, h.warning, target->name);
    if (c->reply.status == 200)
        return EXIT_DONE;
    ctl_note("%s: not healthy: %s (%s)", c->command->name, h.status, target->name);
    return EXIT_UNAVAILABLE;
}

static int run_health(struct ctl *c, int, const char *const *)
{
    static const char *const heads[] = {"ENDPOINT", "HEALTH", "LEADER", "FAULT TOLERANCE"};
    struct table *t = table_new(4);
    for (size_t i = 0; i < 4; i++)
        table_cell(t, "%s", heads[i]);
    int status = visit_nodes(c, check_health, t);
    if (c->output == OUTPUT_TEXT)
        table_print(t);
    else
        table_free(t);
    return status;
}

const struct ctl_command health_command = {
    .command =
        {
            .name = "health",
            .usage = "[options]",
            .summary = "show the health of each endpoint",
            .footer = "The exit status is 4 if an endpoint is unavailable or does not answer.\n",
            .operands_max = 0,
        },
    .run = run_health,
    .need = NEEDS_ALL_READY,
};
