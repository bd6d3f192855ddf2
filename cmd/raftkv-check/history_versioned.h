/* The part of raftkv-check history that judges versioned records (see lib/check/history/ledger/ledger.h). */
#ifndef RAFTKV_CMD_CHECK_HISTORY_VERSIONED_H
#define RAFTKV_CMD_CHECK_HISTORY_VERSIONED_H

#include <stdio.h>

#include "lib/check/history/ledger/ledger.h"

void versioned_print(const char *path, const struct history *h, const struct ledger_report *r);
/* Writes the members of the JSON report that follow "file". */
void versioned_write_json(FILE *out, const struct history *h, const struct ledger_report *r);
void history_json_string(FILE *out, const char *s);

#endif
