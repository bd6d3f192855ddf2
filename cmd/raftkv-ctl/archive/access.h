/* The options that name an archive, and its opening, for all commands that use one. */
#ifndef RAFTKV_CMD_CTL_ARCHIVE_ACCESS_H
#define RAFTKV_CMD_CTL_ARCHIVE_ACCESS_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/archive/archive.h"

struct access_options {
    const char *location, *key_file, *lines, *temp_dir;
    bool or_earlier, accepts_disproved;
};
extern struct access_options access_options;

/* clang-format off */
#define ARCHIVE_OPTIONS                                                                            \
    {.name = "archive", .type = OPT_STRING, .value = &access_options.location, .argument = "DIR",  \
     .help = "the archive's directory, or s3://BUCKET/PREFIX", .fallback = "RAFTKV_ARCHIVE"},      \
    {.name = "archive-key", .type = OPT_STRING, .value = &access_options.key_file,                 \
     .argument = "FILE", .help = "the file with the archive's keys",                               \
     .fallback = "RAFTKV_ARCHIVE_KEY"},                                                            \
    {.name = "line", .type = OPT_STRING, .value = &access_options.lines, .argument = "LINE,…",     \
     .help = "use only these clusters or lines of the archive"},                                   \
    {.name = "or-earlier", .type = OPT_FLAG, .value = &access_options.or_earlier,                  \
     .help = "if the archive lacks the state, take the last one before it"}
/* clang-format on */
#define ARCHIVE_OPTIONS_UNUSED                                                                     \
    "--archive, --archive-key, --line and --or-earlier need --from-archive"

struct archive_access {
    const struct ctl *ctl;
    const char *key_file; /* NULL if there is none */
    struct archive_keys keys;
    struct archive_options options;
    struct archive archive;
    const char *step; /* that the progress line shows; NULL if there is no such line */
    uint64_t shown_us;
};

/* Returns whether the command line has one of ARCHIVE_OPTIONS. */
bool access_options_given(void);
/* Reads the keys and sets `options`. From then on, a signal makes the archive's calls fail, so that temporary files
 * are deleted. Call access_end also after an error. */
int access_begin(struct archive_access *a, const struct ctl *c, struct err *err);
/* Clears the progress line, which must precede any output. */
void access_clear(struct archive_access *a);
/* With `resignals`, a signal that has come meanwhile now ends the process. */
void access_end(struct archive_access *a, bool resignals);

#endif
