/* Decides which hosts are members' for the TLS layer. member_internal.h has the two functions that report changes. */
#ifndef RAFTKV_MEMBER_TLS_NAMES_H
#define RAFTKV_MEMBER_TLS_NAMES_H

#include "lib/member/member.h"

/* The values of these headers are lists in the format of host_list.h. */
#define MEMBER_HOSTS_HEADER  "RaftKV-Hosts"   /* in the refusal of a hello from an unknown host */
#define REMOVED_HOSTS_HEADER "RaftKV-Removed" /* in a hello that claims an address */

struct tls_names *tls_names_new(struct member *me);
void tls_names_iterate(struct member *me);
void tls_names_close(struct member *me); /* the member's done queue must be run afterwards */
void tls_names_free(struct tls_names *n);

/* These two accept the hosts of members that only another node has named, until this node is a member and knows
 * the leader. `text` may be NULL. */
void tls_names_report(struct member *me, const struct member_address *a);
void tls_names_report_list(struct member *me, const char *text);
bool tls_names_any_reported(const struct member *me);
/* Returns the value of MEMBER_HOSTS_HEADER, which is valid until the next call. */
const char *tls_names_members_text(struct member *me);

/* Lets this node connect to a URL whose host has no rights, until the call is undone with the second function. */
void tls_names_visit(struct member *me, const char *url);
void tls_names_end_visit(struct member *me, const char *url);

const char *tls_names_removed_text(const struct member *me); /* NULL if there is none */
void tls_names_removed_told(struct member *me, const char *text);

#endif
