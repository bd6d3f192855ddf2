/*
 * The JSON of /faults, which injects faults into a node that runs with --enable-faults. Two
 * tables define the faults: one lists the fields of each kind, and the other the allowed values
 * of each field. The node uses them to parse requests, and raftkv-ctl to parse its arguments.
 */
#ifndef RAFTKV_JSON_API_FAULTS_H
#define RAFTKV_JSON_API_FAULTS_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"

enum api_fault_kind {
    API_FAULT_DROP,
    API_FAULT_DELAY,
    API_FAULT_FSYNC_DELAY,
    API_FAULT_FSYNC_ERROR,
    API_FAULT_DISK_ERROR,
    API_FAULT_DISK_FULL,
    API_FAULT_DISK_STALL,
    API_FAULT_CLOCK_OFFSET,
    API_FAULT_CLOCK_RATE,
    API_FAULT_CRASH,
    API_FAULT_NAMES,
    API_FAULT_ISOLATE,
    API_FAULT_PAUSE,
    API_FAULT_KINDS
};

enum api_fault_field {
    API_FAULT_PEER,
    API_FAULT_PER_MILLE,
    API_FAULT_DELAY_MS,
    API_FAULT_FILE,
    API_FAULT_OFFSET_MS,
    API_FAULT_PPM,
    API_FAULT_POINT,
    API_FAULT_AFTER,
    API_FAULT_STEP, /* its value is an enum mirror_step_kind, minus 1 */
    API_FAULT_FIELDS
};

/* Values of `file` and `point`. */
enum api_fault_file { API_FAULT_RAFT_DB, API_FAULT_KV_DB };
enum api_fault_point {
    API_FAULT_BEFORE_PERSIST,
    API_FAULT_AFTER_PERSIST,
    API_FAULT_BEFORE_APPLY,
    API_FAULT_AFTER_APPLY,
    API_FAULT_BEFORE_INSTALL,
    API_FAULT_AFTER_INSTALL,
    API_FAULT_BEFORE_COMPACTION,
    API_FAULT_AFTER_COMPACTION,
};

struct api_fault {
    uint64_t id; /* 0 in a request */
    enum api_fault_kind kind;
    unsigned given;                  /* the fields that were given: 1 << enum api_fault_field */
    char peer[LIMIT_NAME_BYTES + 1]; /* API_FAULT_PEER; "*": all peers */
    /* The other fields. Those that were not given have their defaults: 1000 for per_mille, 1 for
     * after. */
    int64_t value[API_FAULT_FIELDS];
};

const char *api_fault_kind_name(enum api_fault_kind kind);
/* Returns the field's name, or NULL if this kind has no such field. Sets `words` to the
 * NULL-terminated list of the field's values, or to NULL if they are not enumerated. */
const char *api_fault_field_name(enum api_fault_kind kind, enum api_fault_field field,
                                 const char *const **words);
bool api_fault_has(const struct api_fault *f, enum api_fault_field field);

/* To build a fault from text, call api_fault_begin with its kind, api_fault_set for each field,
 * and api_fault_check to verify that no required field is missing. On ERR_BAD_REQUEST, the
 * message says what is wrong and what is allowed. */
int api_fault_begin(struct api_fault *f, const char *kind, struct err *err);
int api_fault_set(struct api_fault *f, const char *name, const char *text, struct err *err);
int api_fault_check(const struct api_fault *f, struct err *err);

/* Decodes the body of POST /faults: {"kind":…}. The response has the same form, with an id
 * added. */
int api_fault_decode(struct slice body, struct api_fault *f, struct err *err);
int api_fault_reply_decode(struct slice body, struct api_fault *f, struct err *err);
int api_fault_encode(const struct api_fault *f, struct buf *out);
/* {"faults":[…]} */
int api_faults_encode(const struct api_fault *faults, size_t count, struct buf *out);
/* On entry, *count is the capacity of `faults`. A kind or field that only a newer release knows
 * is an error. */
int api_faults_decode(struct slice body, struct api_fault *faults, size_t *count, struct err *err);

/* Appends the fault as text, without its id: "delay peer=node2 delay_ms=100". */
int api_fault_text(const struct api_fault *f, struct buf *out);

#endif
