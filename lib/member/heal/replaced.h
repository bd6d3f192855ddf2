/* The state of replaced.c and former.c, and their hooks in the life cycle of self-healing. */
#ifndef RAFTKV_MEMBER_HEAL_REPLACED_H
#define RAFTKV_MEMBER_HEAL_REPLACED_H

#include "lib/member/members_file.h"
#include "lib/policy/replacement_table.h"

struct healing;

struct replaced {
    struct replacement_table table;
    char text[REPLACEMENT_TABLE_BYTES]; /* of the table; "" while that is empty */
    struct members_file *file;
    bool asks;    /* a request of former.c is in flight */
    bool said;    /* why the node keeps the files of a former member has been logged */
    bool retired; /* this start has set such files aside */
};

/* ---- replaced.c ---- */
void replaced_init(struct healing *h);
void replaced_recall(struct healing *h); /* once the cluster is known */
void replaced_store(struct healing *h);  /* also repeats a write that has failed */
void replaced_describe(const struct healing *h, struct problems *checks);
uint32_t replaced_today(const struct healing *h, const char *name); /* NULL: of all members */

/* ---- former.c ---- */
int former_resume(struct healing *h, struct err *err); /* before lost_log_resume */

#endif
