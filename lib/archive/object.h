/*
 * The names of an archive's objects. They say what each object holds, so that a listing shows what can be restored.
 *
 *   CLUSTER/LINE/base-INDEX-ID-PARTS-VERSION-LATEST-VERDICT.KEY   the manifest of a base (base.h)
 *   CLUSTER/LINE/part-INDEX-ID-PARTS.KEY                          one of its parts
 *   CLUSTER/LINE/log-INDEX-LAST-VERSION-EARLIEST-LATEST.KEY       log entries (log_object.h)
 *
 * These objects have data. The following ones are records, whose names say everything:
 *
 *   CLUSTER/LINE/terms/term-INDEX-TERM-NONCE.KEY      the line has entries of this leader, who made the entry INDEX
 *   CLUSTER/LINE/border-INDEX-LATEST-ID-DAYS.KEY      the promised period begins with this base (health.h)
 *   CLUSTER/LINE/fault-INDEX-ID-KIND.KEY              the object of kind KIND whose name has the hash ID could not be read
 *   CLUSTER/LINE/end-INDEX-LATEST.KEY                 the archiver has left the cluster on purpose when the line ended there
 *   CLUSTER/LINE/fork-INDEX-ID.KEY                    two clusters wrote the entry INDEX; the retention border had the id ID at that time
 *   settings/settings-INDEX-ID-KEEP-DAYS.KEY          the archive's id and retention (settings.h); INDEX counts the changes
 *
 * CLUSTER has 32 hexadecimal digits, and KEY has 8. The other fields are decimal, and INDEX is padded to 16 digits.
 * Readers ignore all other names, so a later format must use new ones.
 */
#ifndef RAFTKV_ARCHIVE_OBJECT_H
#define RAFTKV_ARCHIVE_OBJECT_H

#include "lib/archive/bucket/bucket.h"
#include "lib/base/hash.h"
#include "lib/kv/command.h"

#define TERMS_FOLDER    "terms/"
#define SETTINGS_FOLDER "settings/"

enum object_kind {
    OBJECT_BASE,
    OBJECT_PART,
    OBJECT_LOG,
    OBJECT_TERM, /* the first kind of record */
    OBJECT_BORDER,
    OBJECT_FAULT,
    OBJECT_END,
    OBJECT_FORK,
    OBJECT_SETTINGS,
    OBJECT_KINDS
};

/* The step between the KINDs of successive fault records of one object. A record that cannot be
 * deleted is replaced by one whose KIND is higher by this step. The first, third and so on say that
 * the object could not be read, and the others that it has been read again. Release 0.5.0 ignores
 * all but the first. */
enum { FAULT_KIND_STEP = OBJECT_LOG + 1 };

/* What the replay from the previous base has shown. The numbers are stored. */
enum base_verdict {
    BASE_FIRST = 0, /* there is no previous base, or the bucket has not let it be read */
    BASE_VERIFIED = 1,
    BASE_FAILED = 2,    /* the replay was impossible; 0.4.0 also stored this in place of the next */
    BASE_DISPROVED = 3, /* it has led to another state */
};

/* Why an object is unusable. */
enum object_flaw {
    FLAW_NONE,
    FLAW_UNREADABLE,
    FLAW_CUT,
    FLAW_PART,
    FLAW_KEY,
    FLAW_DISPROVED,
    FLAWS
};

/* The id of a base is the time at which it was taken, in milliseconds, times this, plus a random number below it. */
enum { BASE_IDS_PER_MS = 1000000 };

/* A line that begins at a fork gets the next number that is 1 above a multiple of this. The lines in between form a
 * branch, in which each continues the history of the one before. */
enum { LINES_PER_BRANCH = 1000 };

/* The fields that a kind's name lacks are 0. */
struct object {
    struct digest cluster;
    uint64_t line; /* from 1 */
    enum object_kind kind;
    uint32_t key;
    raft_index index;   /* that of the base, or of the entry before a log object's first one */
    raft_index last;    /* equals `index` if the log object has no entry */
    kv_version version; /* of the base, or at `last`; 0 if that is not known */
    /* The range of the times in a log object, or 0 if it has none. No entry in a base is later than `latest_ms`. */
    uint64_t earliest_ms;
    union {
        uint64_t latest_ms, keep_ms;
    };
    union {
        uint64_t id, nonce;
    };
    union {
        uint64_t parts; /* how many the base has, or the part's number, from 1 */
        uint64_t term, days, faulty_kind;
    };
    uint64_t verdict; /* enum base_verdict */

    uint64_t bytes; /* as stored; this and the next field are not in the name */
    enum object_flaw unusable;
};

const char *object_name(const struct object *o, char out[BUCKET_NAME_BYTES]);
/* Accepts only what object_name writes. */
bool object_parse(const char *name, struct object *out);
/* For qsort: orders by cluster, line and kind, and then along the log. Equal objects have the same name. */
int object_compare(const void *one, const void *other);
uint64_t object_hash(const struct object *o); /* of its name */
/* Sets `err` to a sentence that names an unusable object and its flaw, and returns its code. */
int object_describe_flaw(const struct object *o, struct err *err);
struct object object_part(const struct object *base, uint64_t number);

#endif
