/* The text output of the commands for users, roles and tokens. */
#include "cmd/raftkv-ctl/auth/auth_print.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "cmd/raftkv-ctl/ctl.h"

static const char *yes_or_no(bool yes)
{
    return yes ? "yes" : "no";
}

/* The lists of roles and the bounds of rights are longer than the cells of a table. */
static void print_roles(const struct reply_subject *s)
{
    for (size_t i = 0; i < s->role_count; i++) {
        printf("%s", i > 0 ? ", " : "");
        print_escaped(slice_str(s->roles[i]));
    }
    printf("%s\n", s->role_count > 0 ? "" : "-");
}

static void print_bound(const char *lead, const struct buf *bound)
{
    printf("%s\"", lead);
    print_escaped(slice_of(bound->data, bound->len));
    putchar('"');
}

static void print_rights(const struct reply_subject *s)
{
    static const char *const leads[] = {
        [REPLY_PREFIX] = "prefix ", [REPLY_KEY] = "key ", [REPLY_RANGE] = "start "};
    if (s->right_count > 0)
        printf("\nACCESS     KEYS\n");
    for (size_t i = 0; i < s->right_count; i++) {
        const struct reply_right *r = &s->rights[i];
        printf("%-9s  ", r->access);
        if (r->keys == REPLY_PREFIX && r->first.len == 0)
            printf("all");
        else
            print_bound(leads[r->keys], &r->first);
        if (r->end.len > 0)
            print_bound(", end ", &r->end);
        putchar('\n');
    }
}

static void print_name(const char *lead, const char *name)
{
    printf("%s", lead);
    print_escaped(slice_str(name));
    putchar('\n');
}

static void print_caller(const struct reply_subject *s)
{
    printf("authentication  %s\n", s->enabled ? "enabled" : "disabled");
    print_name("user            ", s->member    ? "(a member's certificate)"
                                   : s->name[0] ? s->name
                                                : "-");
    printf("roles           ");
    print_roles(s);
    print_rights(s);
}

static void print_user(const struct reply_subject *s)
{
    print_name("user      ", s->name);
    printf("password  %s\nroles     ", yes_or_no(s->password));
    print_roles(s);
}

static void print_role(const struct reply_subject *s)
{
    print_name("role      ", s->name);
    printf("built in  %s\n", yes_or_no(s->built_in));
    print_rights(s);
}

static struct table *table_of(const char *const *heads, size_t count)
{
    struct table *t = table_new(count);
    for (size_t i = 0; i < count; i++)
        table_cell(t, "%s", heads[i]);
    return t;
}

static void list_users(const struct reply_auth *a)
{
    struct table *t = table_of((const char *const[]){"USER", "PASSWORD", "ROLES"}, 3);
    struct buf roles;
    buf_init(&roles, (size_t)AUTH_USER_ROLES_MAX * (AUTH_NAME_BYTES + 2));
    for (size_t i = 0; i < a->count; i++) {
        const struct reply_subject *s = &a->subjects[i];
        size_t shown = 0;
        buf_clear(&roles);
        for (; shown < s->role_count && roles.len < ERR_TEXT_BYTES / 2; shown++)
            buf_printf(&roles, "%s%s", shown > 0 ? ", " : "", s->roles[shown]);
        if (shown < s->role_count)
            buf_printf(&roles, ", and %zu more", s->role_count - shown);
        table_cell(t, "%s", s->name);
        table_cell(t, "%s", yes_or_no(s->password));
        table_cell(t, "%s", shown > 0 ? (const char *)roles.data : "-");
    }
    buf_release(&roles);
    table_print(t);
}

static void list_roles(const struct reply_auth *a)
{
    struct table *t = table_of((const char *const[]){"ROLE", "RIGHTS"}, 2);
    for (size_t i = 0; i < a->count; i++) {
        table_cell(t, "%s", a->subjects[i].name);
        if (a->subjects[i].built_in)
            table_cell(t, "built in");
        else
            table_cell(t, "%zu", a->subjects[i].right_count);
    }
    table_print(t);
}

static void time_cell(struct table *t, uint64_t ms)
{
    const time_t seconds = (time_t)(ms / 1000);
    char text[40] = "never";
    struct tm parts;
    if (ms > 0 && gmtime_r(&seconds, &parts))
        strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", &parts);
    table_cell(t, "%s", text);
}

static void list_tokens(const struct reply_auth *a)
{
    struct table *t =
        table_of((const char *const[]){"ID", "USER", "CREATED", "EXPIRES", "LOGIN"}, 5);
    for (size_t i = 0; i < a->count; i++) {
        const struct reply_subject *s = &a->subjects[i];
        table_cell(t, "%" PRIu64, s->id);
        table_cell(t, "%s", s->name);
        time_cell(t, s->created_ms);
        time_cell(t, s->expires_ms);
        table_cell(t, "%s", yes_or_no(s->login));
    }
    table_print(t);
}

void print_auth(enum reply_auth_kind kind, const struct reply_auth *a)
{
    switch (kind) {
    case REPLY_CALLER: print_caller(a->subjects); break;
    case REPLY_USER: print_user(a->subjects); break;
    case REPLY_ROLE: print_role(a->subjects); break;
    case REPLY_USER_IDS:
    case REPLY_USERS: list_users(a); break;
    case REPLY_ROLES: list_roles(a); break;
    case REPLY_TOKENS: list_tokens(a); break;
    }
}
