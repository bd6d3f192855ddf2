/*
 * Saves all that is readable of one damaged data directory or backup, and reports what is dropped. Both
 * `raftkv-check recover --salvage` and `raftkv-etcd export --salvage` use this.
 */
#ifndef RAFTKV_VERIFY_SALVAGE_H
#define RAFTKV_VERIFY_SALVAGE_H

#include "lib/base/opt.h"
#include "lib/verify/verify.h"

struct salvage_options {
    bool wanted;
    bool without_auth;  /* as in struct repair_plan */
    const char *json;   /* a file for the list of what is dropped; may be NULL */
    bool keeps_history; /* the caller's result would have the history, so its loss counts */
    bool own_data_only; /* what only other voters may have does not count as dropped */
};

#define SALVAGE_OPTIONS(o)                                                                         \
    {.name = "salvage",                                                                            \
     .type = OPT_FLAG,                                                                             \
     .value = &(o).wanted,                                                                         \
     .help = "save all that is readable of damaged data, and list what is dropped"},               \
        {.name = "without-auth",                                                                   \
         .type = OPT_FLAG,                                                                         \
         .value = &(o).without_auth,                                                               \
         .help = "with --salvage: leave authentication disabled if its setting is lost"},          \
        {.name = "json",                                                                           \
         .type = OPT_STRING,                                                                       \
         .value = &(o).json,                                                                       \
         .argument = "FILE",                                                                       \
         .help = "with --salvage: write that list as a JSON object too"}
int salvage_options_check(const struct salvage_options *o, struct err *err); /* 0 or ERR_USAGE */

struct salvaged {
    char *file;      /* a state file without a WAL; the caller frees the name with mem_free */
    bool incomplete; /* something that counts was dropped */
};

/*
 * Builds the latest state that can be had from a copy of `path` in `scratch`, which the caller erases with
 * temp_dir_erase. The sink receives the damage as FINDING_NOTE, and what is dropped as FINDING_FACT.
 * The errors are those of data_dir_copy, ERR_USAGE, and ERR_CORRUPT if nothing can be saved.
 */
int verify_salvage(const char *path, const char *scratch, const struct salvage_options *options,
                   const struct finding_sink *sink, struct salvaged *out, struct err *err);

#endif
