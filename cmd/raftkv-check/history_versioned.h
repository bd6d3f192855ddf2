/* The part of raftkv-check history that judges versioned records (see lib/check/history/ledger/ledger.h). */
#ifndef RAFTKV_CMD_CHECK_HISTORY_VERSIONED_H
#define RAFTKV_CMD_CHECK_HISTORY_VERSIONED_H

#include <stdio.h>

#include "lib/check/history/ledger/ledger.h"

void versioned_print(const char *path, const struct history *h, const struct ledger_report *r);
void versioned_write_json(FILE *out, const char *path, const struct history *h,
                          const struct ledger_report *r);

#endif
