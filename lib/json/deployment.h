/* The file cluster.json of `raftkv-ctl init`, from which all files of a cluster's machines are derived. Operators may edit it. */
#ifndef RAFTKV_JSON_DEPLOYMENT_H
#define RAFTKV_JSON_DEPLOYMENT_H

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"

enum {
    DEPLOYMENT_NODES_MAX = 16, /* as many as --join takes */
    DEPLOYMENT_VARIABLES_MAX = 32,
    DEPLOYMENT_TEXT_BYTES = 1024,
    DEPLOYMENT_FILE_BYTES = 1 << 20,
};

struct deployment_node {
    char name[LIMIT_NAME_BYTES + 1];
    char address[DEPLOYMENT_TEXT_BYTES]; /* HOST[:PORT], and further hosts after commas */
    bool founder;  /* it is to bootstrap the cluster, which has not formed yet */
    char *options; /* a JSON object for its node.json, or nullptr */
};

struct deployment {
    char name[LIMIT_NAME_BYTES + 1];
    uint64_t id;             /* tells two clusters of one name apart */
    uint64_t authority_step; /* the steps of all replacements of the authority so far */
    char *options;           /* a JSON object for every node.json, or nullptr */
    char *revoked;           /* NAME:ID of each revocation, separated by spaces, or nullptr */
    size_t node_count, variable_count;
    struct deployment_node nodes[DEPLOYMENT_NODES_MAX];
    char variables[DEPLOYMENT_VARIABLES_MAX][DEPLOYMENT_TEXT_BYTES]; /* the archiver's NAME=VALUE */
};

/* Decodes the file. `d` must be zeroed, and must be released even after an error. */
[[nodiscard]] int deployment_decode(struct slice text, struct deployment *d, struct err *err);
[[nodiscard]] int deployment_encode(const struct deployment *d, struct buf *out, struct err *err);
void deployment_release(struct deployment *d);

/* Writes a node.json. `fields` has names and values in turn, and ends with nullptr. A field without a value is left out. The
 * options of the deployment override these, and those of the node override both. */
[[nodiscard]] int deployment_node_config(const struct deployment *d,
                                         const struct deployment_node *node,
                                         const char *const *fields, struct buf *out,
                                         struct err *err);

#endif
