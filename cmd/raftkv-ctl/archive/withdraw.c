/* archive withdraw. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "cmd/raftkv-ctl/mirror/mirror.h"
#include "lib/archive/settings.h"
#include "lib/base/json_writer.h"
#include "lib/client/log_read.h"
#include "lib/doctor/survey.h"

static int find_id(struct archive_access *a, uint64_t *id, struct err *err)
{
    struct inventory v = {};
    int code = archive_open(&a->archive, &a->options, err);
    code = code ? code : archive_list(&a->archive, SETTINGS_FOLDER, inventory_add, &v, err);
    inventory_finish(&v);
    const struct archive_settings stored = settings_listed(&v);
    inventory_release(&v);
    *id = stored.number > 0 ? stored.id : settings_former_id(a->options.bucket.location);
    return code;
}

static int parse_id(const char *text, uint64_t *id, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    if (strlen(text) == HEX64_BYTES - 1 && strspn(text, "0123456789abcdefABCDEF") == strlen(text) &&
        (*id = strtoull(text, nullptr, 16)) != 0)
        return 0;
    return err_set(err, ERR_USAGE,
                   "%s is not an archive's id of 16 hexadecimal digits, as doctor shows it",
                   shown_key(text, shown));
}

/* Each site of a mirror keeps its own record, also after a switch. If only one site answers, a silent endpoint may belong to the
 * other. */
static int withdraw_at_sites(const struct ctl *c, uint64_t id, struct client_reply *reply,
                             struct err *err)
{
    struct sites sites;
    bool withdrawn = false;
    int code = sites_find(c, &sites, err);
    if (code == 0 && sites.count == 1 && sites.trouble.code != 0)
        code = err_reword(
            err, sites.trouble.code, &sites.trouble,
            "nothing was withdrawn, because a silent endpoint may belong to the mirror's other "
            "site; to withdraw at one site only, give only the endpoints that answer (%.200s): %s",
            (const char *)sites.list[0].endpoints.data, sites.trouble.text);
    for (size_t i = 0; (code == 0 || code == ERR_NOT_FOUND) && i < sites.count; i++) {
        code = client_archive_withdraw(sites.list[i].client, id, reply, err);
        withdrawn |= code == 0;
    }
    code = code == ERR_NOT_FOUND && withdrawn ? 0 : code;
    if (code == 0 && sites.count == 1)
        ctl_note("archive: the mirror's other site keeps its own record; repeat this at %.200s",
                 sites.list[0].mirror.urls);
    sites_release(&sites);
    return code;
}

/* Each shard keeps its own record. */
static int withdraw_at_other_shards(const struct client_options *how, struct client *first,
                                    uint64_t id, struct client_reply *reply, struct err *err)
{
    err->code = 0;
    struct survey *store = survey_of_store(how, first, err);
    int code = err->code;
    for (size_t i = 1; store && i < store->count; i++) {
        const struct shard *s = store->list[i];
        struct err why;
        const int failed = s->answers ? client_archive_withdraw(s->client, id, reply, &why)
                                      : shard_silent(s, &why);
        if (failed != 0 && failed != ERR_NOT_FOUND && code == 0)
            code = err_reword(err, failed, &why, "shard %s still expects the archive: %s", s->name,
                              why.text);
    }
    survey_free(store);
    return code;
}

int archive_withdraw(struct archive_access *a, struct err *err)
{
    const struct client_options how = {.endpoints = a->ctl->endpoints,
                                       .consistency = "linearizable",
                                       .timeout_ms = (uint32_t)a->ctl->timeout_ms};
    struct client *client = nullptr;
    struct client_reply reply;
    uint64_t id = 0;
    client_reply_init(&reply);
    int code =
        reading_options.path ? parse_id(reading_options.path, &id, err) : find_id(a, &id, err);
    code = code ? code : client_new(&how, &client, err);
    code = code ? code : client_read(client, "/status", &reply, err);
    if (code == 0 && reply.partner[0]) {
        code = withdraw_at_sites(a->ctl, id, &reply, err);
    } else if (code == 0) {
        code = withdraw_at_other_shards(&how, client, id, &reply, err);
        code = code ? code : client_archive_withdraw(client, id, &reply, err);
    }
    if (code == 0 && a->ctl->output == OUTPUT_JSON)
        json_line(stdout, "id", json_hex64(id), "withdrawn", true);
    else if (code == 0)
        printf("archive %016" PRIx64 " is withdrawn until its archiver runs again\n", id);
    client_free(client);
    client_reply_release(&reply);
    return code;
}
