/* Derives the folder of each machine from the plan and the authorities. install.sh says where its files go. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/init/init.h"
#include "lib/archive/keys.h"
#include "lib/base/durable_file.h"
#include "lib/base/json_writer.h"
#include "lib/json/config.h"
#include "lib/net/tls/certs.h"
#include "lib/net/url.h"

static const unsigned char installer[] = {
#embed "install.sh"
};
static const unsigned char alerts[] = {
#embed "../../../examples/deploy/chart/files/alerts.yml"
};

static constexpr unsigned CERTIFICATE_DAYS = 365;

/* The state of writing one folder. It keeps the first error, so that the code for a folder is a
 * plain list of files. */
struct folder {
    struct init *in;
    const char *name;
    struct buf text; /* the next file */
    int code;
    struct err *err;
};

static struct folder folder_begin(struct init *in, const char *name, struct err *err)
{
    struct folder f = {.in = in, .name = name, .err = err};
    buf_init(&f.text, DEPLOYMENT_FILE_BYTES);
    return f;
}

static int folder_end(struct folder *f)
{
    buf_release(&f->text);
    return f->code;
}

static void put(struct folder *f, const char *file)
{
    if (f->code == 0)
        f->code = init_put(f->in, f->name, file, slice_of(f->text.data, f->text.len), f->err);
    buf_clear(&f->text);
}

static void read_file(struct folder *f, const char *path)
{
    if (f->code == 0)
        f->code = init_read(path, &f->text, f->err);
}

/* Writes `file` as the concatenation of the files of that name of all trusted authorities. */
static void put_trusted(struct folder *f, const char *file)
{
    char path[PATH_MAX];
    read_file(f, init_authority_path(f->in, INIT_OLDEST, file, "", path));
    if (init_generation(f->in, INIT_NEWEST) != init_generation(f->in, INIT_OLDEST))
        read_file(f, init_authority_path(f->in, INIT_NEWEST, file, "", path));
    put(f, file);
}

/* Writes the installer, its settings and ca.crt. Whatever f->text has already becomes the beginning
 * of the settings. */
static void put_installer(struct folder *f, const char *role, const char *directory)
{
    buf_printf(&f->text, "role=%s\nname=%s\ncluster=%s\nid=%016" PRIx64 "\ndirectory='%s'\n", role,
               f->name, f->in->plan.name, f->in->plan.id, directory);
    buf_printf(&f->text, "authority_step=%" PRIu64 "\nrevoked='%s'\n", f->in->plan.authority_step,
               f->in->plan.revoked ? f->in->plan.revoked : "");
    put(f, "settings");
    put_trusted(f, "ca.crt");
    buf_append(&f->text, installer, sizeof(installer));
    put(f, "install");
}

/* ---- nodes ---- */

static bool is_list(const char *)
{
    return true;
}

static int find_data_dir(void *out, const char *name, const char *text, struct err *err)
{
    static const char *const fixed[] = {"cluster", "waiting", "insecure"};
    for (size_t i = 0; i < sizeof(fixed) / sizeof(fixed[0]); i++)
        if (strcmp(name, fixed[i]) == 0)
            return err_set(err, ERR_USAGE, "cluster.json cannot set the option \"%s\"", name);
    if (strcmp(name, "data-dir") != 0 || !text)
        return 0;
    snprintf(out, PATH_MAX, "%s", text);
    return init_path_check("\"data-dir\"", text, err);
}

/* Returns the node's further hosts that are names, separated by commas, or NULL if there are none.
 * A node serves a request only for an address or a name that it knows. */
static const char *further_names(const struct deployment_node *n, char out[DEPLOYMENT_TEXT_BYTES])
{
    char hosts[DEPLOYMENT_TEXT_BYTES];
    memcpy(hosts, n->address, sizeof(hosts));
    char *rest = strchr(hosts, ',');
    size_t len = 0;
    for (const char *host; (host = strsep(&rest, ",")) != nullptr;)
        if (!strchr(host, ':') && host[strspn(host, "0123456789.")])
            len += (size_t)snprintf(out + len, DEPLOYMENT_TEXT_BYTES - len, "%s%s",
                                    len > 0 ? "," : "", host);
    return len > 0 ? out : nullptr;
}

static void put_node_config(struct folder *f, const struct deployment_node *n,
                            char data_dir[PATH_MAX])
{
    const struct deployment *plan = &f->in->plan;
    char url[LIMIT_URL_BYTES + 1];
    char names[DEPLOYMENT_TEXT_BYTES];
    struct buf endpoints;
    const char *port = strrchr(init_node_url(n, url), ':') + 1;
    const bool is_ipv4 =
        url[strlen(URL_PREFIX_TLS) + strspn(url + strlen(URL_PREFIX_TLS), "0123456789.")] == ':';
    /* clang-format off */
    const char *const fields[] = {
        "node-id", n->name,
        "host", is_ipv4 ? "0.0.0.0" : "::",
        "port", strchr(port, '/') || strchr(port, ']') ? "443" : port,
        "advertise", url,
        "allowed-hosts", further_names(n, names),
        "join", init_endpoints(plan, 0, &endpoints),
        "heal", "all",
        "tls-cert", "/etc/raftkv/node.crt",
        "tls-key", "/etc/raftkv/node.key",
        "tls-ca", "/etc/raftkv/ca.crt",
        "tls-crl", "/etc/raftkv/" CERTS_REVOKED,
        "expect-archive", init_variable(plan, INIT_ARCHIVE) ? "10m" : nullptr,
        nullptr};
    /* clang-format on */
    snprintf(data_dir, PATH_MAX, "/var/lib/raftkv/%s.raftkv", n->name);
    f->code = deployment_node_config(plan, n, fields, &f->text, f->err);
    if (f->code == 0)
        f->code = json_config_object(slice_of(f->text.data, f->text.len), is_list, find_data_dir,
                                     data_dir, f->err);
    put(f, "node.json");
    buf_release(&endpoints);
}

static void print_founders(const struct deployment *plan, struct buf *out)
{
    char url[LIMIT_URL_BYTES + 1];
    const char *before = "founders='";
    for (const struct deployment_node *n = plan->nodes; n < plan->nodes + plan->node_count; n++) {
        if (!n->founder)
            continue;
        buf_printf(out, "%s%s=%s", before, n->name, init_node_url(n, url));
        before = ",";
    }
    buf_append_str(out, "'\n");
}

static int write_node(struct init *in, size_t index, struct err *err)
{
    const struct deployment_node *n = &in->plan.nodes[index];
    struct folder f = folder_begin(in, n->name, err);
    char path[PATH_MAX];
    char data_dir[PATH_MAX];
    struct buf endpoints;
    put_node_config(&f, n, data_dir);
    read_file(&f, init_authority_path(in, INIT_ISSUING, n->name, ".key", path));
    put(&f, "node.key");
    read_file(&f, init_authority_path(in, INIT_ISSUING, n->name, ".crt", path));
    put(&f, "node.crt");
    put_trusted(&f, CERTS_REVOKED);
    buf_printf(&f.text, "endpoints='%s'\n", init_endpoints(&in->plan, index, &endpoints));
    if (n->founder)
        print_founders(&in->plan, &f.text);
    put_installer(&f, "node", data_dir);
    buf_release(&endpoints);
    return folder_end(&f);
}

int init_delete_folder(struct init *in, const char *name, struct err *err)
{
    static const char *const files[] = {"install",  "settings", "node.json",  "node.key",
                                        "node.crt", "ca.crt",   CERTS_REVOKED};
    char path[PATH_MAX];
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++)
        if (unlink(init_path(in, path, "%s/%s", name, files[i])) != 0 && errno != ENOENT)
            return err_errno(err, ERR_IO, errno, "cannot delete %s", path);
    rmdir(init_path(in, path, "%s", name)); /* it stays if it has files of the operator */
    return 0;
}

/* ---- the archiver and Prometheus ---- */

/* Sets `path` to the archive's key, and creates the key unless the archiver's folder has been
 * written before. A new key would then hide the loss of the former one, without which the archive
 * cannot be read. */
static int provide_archive_key(struct init *in, char path[PATH_MAX], struct err *err)
{
    char key[ARCHIVE_KEY_TEXT_BYTES];
    char line[ARCHIVE_KEY_TEXT_BYTES + 1];
    char copy[PATH_MAX];
    if (access(init_path(in, path, "archive.key"), F_OK) == 0)
        return 0;
    if (access(init_path(in, copy, INIT_ARCHIVER "/settings"), F_OK) == 0)
        return err_set(err, ERR_USAGE, "%s is missing; put it back, because the archive needs it",
                       path);
    archive_key_generate(key);
    snprintf(line, sizeof(line), "%s\n", key);
    return init_put(in, ".", "archive.key", slice_str(line), err);
}

static int write_archiver(struct init *in, const char *archive, struct err *err)
{
    static const struct {
        const char *variable, *file;
    } files[] = {{"RAFTKV_TLS_CA", "ca.crt"},
                 {"RAFTKV_TOKEN_FILE", "token"},
                 {"RAFTKV_ARCHIVE_KEY", "archive.key"},
                 {"AWS_SHARED_CREDENTIALS_FILE", "credentials"}};
    struct folder f = folder_begin(in, INIT_ARCHIVER, err);
    char path[PATH_MAX];
    struct buf endpoints;
    f.code = provide_archive_key(in, path, err);
    read_file(&f, path);
    put(&f, "archive.key");
    buf_printf(&f.text, "RAFTKV_ENDPOINTS=\"%s\"\n", init_endpoints(&in->plan, 0, &endpoints));
    const bool has_credentials =
        access(init_path(in, path, INIT_ARCHIVER "/credentials"), F_OK) == 0;
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]) - (has_credentials ? 0 : 1); i++)
        buf_printf(&f.text, "%s=/etc/raftkv/archiver-%016" PRIx64 "/%s\n", files[i].variable,
                   in->plan.id, files[i].file);
    for (size_t i = 0; i < in->plan.variable_count; i++) {
        const char *variable = in->plan.variables[i];
        const char *value = strchr(variable, '=') + 1;
        buf_printf(&f.text, "%.*s\"%s\"\n", (int)(value - variable), variable, value);
    }
    put(&f, "archive.env");
    put_installer(&f, INIT_ARCHIVER, archive[0] == '/' ? archive : "");
    buf_release(&endpoints);
    return folder_end(&f);
}

static int write_prometheus(struct init *in, struct err *err)
{
    struct folder f = folder_begin(in, INIT_PROMETHEUS, err);
    char url[LIMIT_URL_BYTES + 1];
    char own[2 * LIMIT_NAME_BYTES];
    snprintf(own, sizeof(own), "/etc/prometheus/raftkv-%s", in->plan.name);
    buf_printf(&f.text,
               "rule_files:\n"
               "  - %s/alerts.yml\n\n"
               "scrape_configs:\n"
               "  - job_name: raftkv-%s\n"
               "    scrape_interval: 15s\n"
               "    scheme: https\n"
               "    tls_config: {ca_file: %s/ca.crt}\n"
               "    authorization: {credentials_file: %s/token}\n"
               "    file_sd_configs:\n"
               "      - files: [%s/targets.json]\n",
               own, in->plan.name, own, own, own);
    put(&f, "prometheus.yml");
    struct json_writer *w = JSON_TO(&f.text, .spaced = true);
    json_write(w, JSON_OPEN_ARRAY);
    json_begin(w, "targets", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < in->plan.node_count; i++)
        json_write(w, init_node_url(&in->plan.nodes[i], url) + strlen(URL_PREFIX_TLS));
    json_finish_line(w);
    put(&f, "targets.json");
    buf_append(&f.text, alerts, sizeof(alerts));
    put(&f, "alerts.yml");
    put_installer(&f, INIT_PROMETHEUS, "");
    return folder_end(&f);
}

/* ---- all folders ---- */

/* Makes one authority issue the nodes' certificates. The newest authority issues them before they
 * are installed, so that they can be used to test whether the members trust that authority. */
static int issue(const struct init *in, enum init_authority which, bool renew, struct err *err)
{
    static char hosts[DEPLOYMENT_NODES_MAX][DEPLOYMENT_TEXT_BYTES];
    struct certs_subject subjects[DEPLOYMENT_NODES_MAX];
    struct certs_result result;
    char path[PATH_MAX];
    size_t found;
    for (size_t i = 0; i < in->plan.node_count; i++)
        subjects[i] = (struct certs_subject){
            .name = in->plan.nodes[i].name, .hosts = init_node_hosts(&in->plan.nodes[i], hosts[i])};
    if (!durable_mkdir_all(init_authority_path(in, which, "", "", path)))
        return err_errno(err, ERR_IO, errno, "cannot create %s", path);
    const struct certs_options options = {.dir = path,
                                          .subjects = subjects,
                                          .subject_count = in->plan.node_count,
                                          .days = CERTIFICATE_DAYS,
                                          .replace = true,
                                          .keep_usable = !renew};
    const int code = certs_write(&options, &result, err);
    return code ? code : certs_revoke(path, nullptr, &found, err);
}

/* Fails if the files of the issuing authority have been lost. A second authority in place of a lost
 * one would give the machines certificates that the others refuse. */
static int check_authority_kept(const struct init *in, struct err *err)
{
    char bundle[PATH_MAX];
    char path[PATH_MAX];
    if (access(init_path(in, bundle, "ca.crt"), F_OK) != 0)
        return 0;
    return access(init_authority_path(in, INIT_ISSUING, "ca.key", "", path), F_OK) == 0 &&
                   access(init_authority_path(in, INIT_ISSUING, CERTS_REVOKED, "", path), F_OK) == 0
               ? 0
               : err_errno(err, ERR_USAGE, errno, "cannot use the authority's file %s", path);
}

int init_write_folders(struct init *in, bool renew, struct err *err)
{
    const char *archive = init_variable(&in->plan, INIT_ARCHIVE);
    struct folder top = folder_begin(in, ".", err);
    top.code = check_authority_kept(in, err);
    top.code = top.code ? top.code : issue(in, INIT_ISSUING, renew, err);
    top.code = top.code ? top.code : issue(in, INIT_NEWEST, false, err);
    put_trusted(&top, "ca.crt");
    int code = folder_end(&top);
    for (size_t i = 0; code == 0 && i < in->plan.node_count; i++)
        code = write_node(in, i, err);
    if (code == 0 && archive)
        code = write_archiver(in, archive, err);
    return code ? code : write_prometheus(in, err);
}
