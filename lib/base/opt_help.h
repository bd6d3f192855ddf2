/* A part of opt_help, for a text that has several lists of options. */
#ifndef RAFTKV_BASE_OPT_HELP_H
#define RAFTKV_BASE_OPT_HELP_H

#include "lib/base/buf.h"
#include "lib/base/opt.h"

/* Appends the line of each option. */
void opt_help_list(struct buf *b, const struct opt *options, size_t count);

#endif
