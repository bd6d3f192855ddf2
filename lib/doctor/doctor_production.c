/* The checklist for production, as far as a program can check it. A step that is not done counts as a finding. */
#include <string.h>
#include <strings.h>

#include "lib/base/json_writer.h"
#include "lib/doctor/doctor_internal.h"
#include "lib/net/url.h"

enum { TEXT_BYTES = 4096, VOTERS_MIN = 3, ENDPOINTS_MIN = 2, CLOCK_ERROR_MAX_MS = 1000 };

/* ---- the steps that concern the cluster ---- */

static bool has_enough_voters(struct doctor *d)
{
    return doctor_voters(d) >= VOTERS_MIN;
}

/* Returns whether the endpoints lead to at least ENDPOINTS_MIN members. Members are counted,
 * because two names of one member survive no failure. */
static bool has_several_endpoints(struct doctor *d)
{
    unsigned reached = 0;
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        bool named = doctor_endpoint_at(d, doctor_address_of(d, i)) != nullptr;
        for (size_t k = 0; k < d->endpoint_count; k++)
            named |= doctor_is_member(d, &d->endpoints[k], i);
        reached += named;
    }
    return reached >= ENDPOINTS_MIN;
}

/* Returns whether the cluster has an archive. An archiver follows only the primary of a mirror, so
 * a standby passes if an endpoint leads to its primary, which doctor then examines too. */
static bool is_archived(struct doctor *d)
{
    if (!mirror_owns(d->mirror.side.role))
        return d->partner != nullptr;
    return d->leader && d->leader->node.setup.archived;
}

static bool knows_all_shards(struct doctor *d)
{
    for (size_t i = 0; d->shards && i < d->shards->count; i++) {
        const struct shard *s = d->shards->list[i];
        bool known = !shard_is_serving(s);
        for (size_t k = 0; k < d->topology.count; k++)
            known |= strcmp(d->topology.clusters[k].id, s->name) == 0;
        if (!known)
            return false;
    }
    return true;
}

static bool finds_nothing(struct doctor *d)
{
    return d->count == 0;
}

/* ---- the steps that concern each member ---- */

static const struct api_setup *setup_of(const struct doctor *d, uint32_t member)
{
    return &d->members[member].node.setup;
}

static bool is_unchecked(const struct doctor *d, uint32_t member)
{
    return !doctor_is_member(d, &d->members[member], member) || setup_of(d, member)->time_ms == 0;
}

static bool is_voter(const struct doctor *d, uint32_t member)
{
    return strcmp(d->status.members[member].role, "learner") != 0;
}

static bool shares_host(const struct doctor *d, uint32_t member)
{
    char own[LIMIT_URL_BYTES + 1] = "", other[sizeof(own)];
    url_host(d->status.members[member].url, own);
    bool shares = url_host_is_loopback(own);
    for (uint32_t i = 0; i < d->status.member_count; i++)
        shares |= i != member && is_voter(d, i) && url_host(d->status.members[i].url, other) &&
                  strcasecmp(own, other) == 0;
    return shares && is_voter(d, member);
}

static bool lacks_tls(const struct doctor *d, uint32_t member)
{
    return !url_is_tls(d->status.members[member].url) || d->unsecured[member];
}

static bool is_insecure(const struct doctor *d, uint32_t member)
{
    return setup_of(d, member)->insecure || d->members[member].node.open_to_network;
}

/* Returns whether the member's trust differs from the leader's. A revocation that one member lacks
 * does not keep anybody out. */
static bool trusts_others(const struct doctor *d, uint32_t member)
{
    return d->leader && setup_of(d, member)->trust != d->leader->node.setup.trust;
}

/* Returns whether the member's trust differs from the expected one. A comparison with the leader is
 * not enough, because the members also agree while none of them has installed a revocation. */
static bool lacks_folder(const struct doctor *d, uint32_t member)
{
    return d->options.trust != 0 && setup_of(d, member)->trust != d->options.trust;
}

static bool bootstraps(const struct doctor *d, uint32_t member)
{
    return setup_of(d, member)->bootstraps;
}

static bool expects_no_archive(const struct doctor *d, uint32_t member)
{
    return !setup_of(d, member)->expects_archive;
}

static bool is_not_scraped(const struct doctor *d, uint32_t member)
{
    return !setup_of(d, member)->scraped;
}

/* Returns whether the member's clock differs from this machine's by more than CLOCK_ERROR_MAX_MS.
 * The member has read its clock at some moment of the request, so a slow answer is no error. */
static bool has_wrong_clock(const struct doctor *d, uint32_t member)
{
    const struct sighting *s = &d->members[member];
    return s->node.setup.time_ms + CLOCK_ERROR_MAX_MS < s->asked_ms ||
           s->node.setup.time_ms > s->answered_ms + CLOCK_ERROR_MAX_MS;
}

/* ---- the checklist ---- */

static const struct step {
    const char *name;
    bool (*holds)(struct doctor *d); /* either this or the next is set */
    bool (*fails_at)(const struct doctor *d, uint32_t member);
    const char *ok;   /* NULL: the step is shown only if it is not done */
    const char *todo; /* with `fails_at`, the members' names follow */
    const char *remedy;
} steps[] = {
    {"members", nullptr, is_unchecked, nullptr, "these members could not be checked",
     "make sure that they answer, and run this release"},
    {"shards", knows_all_shards, nullptr, nullptr, "some shards could not be checked",
     "run doctor with the endpoints of all shards"},
    {"voters", has_enough_voters, nullptr, "at least three members vote",
     "fewer than three members vote", "{add}"},
    {"hosts", nullptr, shares_host, "each voter has a host of its own",
     "these voters have no host of their own",
     "add voters on other machines, and then remove these with raftkv-ctl member remove"},
    {"bootstrap", nullptr, bootstraps, "no member would found another cluster",
     "these members would found another cluster if they lost their data", "{no bootstrap}"},
    {"tls", nullptr, lacks_tls, "all members use TLS", "these members lack TLS",
     "restart them with {enable tls}; see raftkv-security(7)"},
    {"trust", nullptr, trusts_others, nullptr,
     "these members have other authorities or revocation lists than the leader",
     "install the present files on all members; see raftkv-production(7)"},
    {"installed", nullptr, lacks_folder, nullptr,
     "these members have other authorities or revocation lists than the directory of init",
     "install their folders from the latest directory; see raftkv-production(7)"},
    {"authentication", doctor_authenticates, nullptr, "authentication is enabled",
     "authentication is disabled", "give each application a user of its own; then {enable auth}"},
    {"insecure", nullptr, is_insecure, nullptr, "these members are set up to serve strangers",
     "{close}"},
    {"endpoints", has_several_endpoints, nullptr, "the endpoints lead to several members",
     "the endpoints lead to only one member",
     "give this and every other client the endpoints of several members"},
    {"archive", is_archived, nullptr, "an archive is up to date",
     "no archive is known to be up to date",
     "keep raftkv-ctl archive run running, and read its log; see raftkv-archive(7). For a standby, "
     "add the primary to the endpoints"},
    {"expect_archive", nullptr, expects_no_archive, "all members expect an archive",
     "these members would not report a missing archive", "restart them with {expect archive}"},
    {"monitoring", nullptr, is_not_scraped, "the metrics of all members are scraped",
     "the metrics of these members were not scraped in the last five minutes",
     "add them to the targets of Prometheus, and load the alert rules; see raftkv-production(7)"},
    {"clocks", nullptr, has_wrong_clock, "the clocks agree",
     "the clocks of these members differ from this machine's by more than a second",
     "synchronize the clocks of all machines with NTP"},
    {"findings", finds_nothing, nullptr, "nothing else is wrong", "doctor has found problems",
     "follow the advice above"},
};

enum verdict { STEP_DONE, STEP_TODO, STEP_UNKNOWN };

/* Judges one step of the checklist, and describes in `todo` what is missing. */
static enum verdict judge(struct doctor *d, const struct step *step, struct buf *todo)
{
    unsigned failing = 0, unchecked = 0;
    buf_append_str(todo, step->todo);
    if (step->holds)
        return step->holds(d) ? STEP_DONE : STEP_TODO;
    for (uint32_t i = 0; i < d->status.member_count; i++) {
        if (step->fails_at != is_unchecked && is_unchecked(d, i))
            unchecked++;
        else if (step->fails_at(d, i))
            buf_printf(todo, "%s%s", failing++ > 0 ? ", " : ": ", d->status.members[i].name);
    }
    if (failing > 0)
        return STEP_TODO;
    return unchecked > 0 ? STEP_UNKNOWN : STEP_DONE;
}

static void write_step(struct doctor *d, struct json_writer *w, const struct step *step,
                       const char *todo)
{
    struct buf remedy;
    buf_init(&remedy, TEXT_BYTES);
    doctor_put_advice(d, "", step->remedy, &remedy);
    if (d->options.json) {
        json_write_object(w, "step", step->name, "done", (bool)!todo, "what",
                          todo ? todo : step->ok, "do", todo ? (const char *)remedy.data : "");
    } else if (todo) {
        buf_printf(d->report, "todo  %s\n      %s\n", todo, (const char *)remedy.data);
    } else {
        buf_printf(d->report, "ok    %s\n", step->ok);
    }
    buf_release(&remedy);
}

/* A step that is unknown is left out, because another one fails for the members that could not be checked. Without any
 * members, a finding has given the reason. */
void doctor_examine_production(struct doctor *d)
{
    struct json_writer *w = JSON_INSIDE(d->report, "");
    unsigned missing = 0;
    if (d->options.json)
        json_fields(w, "checklist", JSON_OPEN_ARRAY);
    for (size_t i = 0; d->status.member_count > 0 && i < sizeof(steps) / sizeof(steps[0]); i++) {
        struct buf todo;
        buf_init(&todo, TEXT_BYTES);
        const enum verdict verdict = judge(d, &steps[i], &todo);
        if (verdict == STEP_TODO)
            write_step(d, w, &steps[i], (const char *)todo.data);
        else if (verdict == STEP_DONE && steps[i].ok)
            write_step(d, w, &steps[i], nullptr);
        missing += verdict == STEP_TODO;
        buf_release(&todo);
    }
    if (d->options.json)
        json_end(w);
    d->count += missing;
}
