/* Answers of name servers, revocation lists, and names with their constraints: any bytes are refused or understood. */
#include "lib/net/resolver.h"
#include "lib/net/tls/tls_etcd_names.h"
#include "lib/net/tls/tls_inputs.h"
#include "tests/fuzz/fuzz.h"

static void read_pointers(struct slice message)
{
    struct buf names;
    buf_init(&names, 1024);
    resolver_read_pointers(message, &names);
    for (const char *rest = names.len > 0 ? (const char *)names.data : ""; *rest;)
        FUZZ_CHECK(resolver_next_item(&rest).len > 0);
    buf_release(&names);
}

static GENERAL_NAME *name_of(int type, const uint8_t *data, size_t size)
{
    GENERAL_NAME *name = GENERAL_NAME_new();
    ASN1_STRING *text =
        ASN1_STRING_type_new(type == GEN_IPADD ? V_ASN1_OCTET_STRING : V_ASN1_IA5STRING);
    FUZZ_CHECK(name && text &&
               ASN1_STRING_set(text, size > 0 ? (const void *)data : "", (int)size) == 1);
    GENERAL_NAME_set0_value(name, type, text);
    return name;
}

static int verdict(GENERAL_NAMES *names, NAME_CONSTRAINTS *constraints)
{
    STACK_OF(X509) *path = sk_X509_new_null();
    for (int count = 1; count <= 2; count++)
        FUZZ_CHECK(sk_X509_push(path, X509_new()) == count);
    FUZZ_CHECK(X509_add1_ext_i2d(sk_X509_value(path, 0), NID_subject_alt_name, names, 0, 0) == 1);
    FUZZ_CHECK(X509_add1_ext_i2d(sk_X509_value(path, 1), NID_name_constraints, constraints, 0, 0) ==
               1);
    const int result = tls_etcd_judge_constraints(path, 1);
    sk_X509_pop_free(path, X509_free);
    return result;
}

/* A name that a subtree permits is refused if the same subtree is excluded, and conversely. */
static void constrain(const uint8_t *data, size_t size)
{
    static const int types[] = {GEN_DNS, GEN_EMAIL, GEN_URI, GEN_IPADD};
    const int type = types[fuzz_choose(&data, &size) % 4];
    const size_t choice = fuzz_choose(&data, &size), split = choice % (size + 1);
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    GENERAL_SUBTREE *subtree = GENERAL_SUBTREE_new();
    NAME_CONSTRAINTS c = {.permittedSubtrees = sk_GENERAL_SUBTREE_new_null()};
    sk_GENERAL_NAME_push(names, name_of(type, data, split));
    GENERAL_NAME_free(subtree->base);
    subtree->base = name_of(type, data + split, size - split);
    sk_GENERAL_SUBTREE_push(c.permittedSubtrees, subtree);
    if (tls_etcd_parses_names(names) && tls_etcd_parses_constraints(&c)) {
        const int excluded =
            verdict(names, &(NAME_CONSTRAINTS){.excludedSubtrees = c.permittedSubtrees});
        FUZZ_CHECK((verdict(names, &c) == X509_V_OK) ==
                   (excluded == X509_V_ERR_EXCLUDED_VIOLATION));
    }
    sk_GENERAL_SUBTREE_pop_free(c.permittedSubtrees, GENERAL_SUBTREE_free);
    GENERAL_NAMES_free(names);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    switch (fuzz_choose(&data, &size) % 3) {
    case 0: read_pointers(slice_of(data, size)); break;
    case 1: tls_revoked_free(tls_revoked_parse(slice_of(data, size))); break;
    default: constrain(data, size);
    }
    return 0;
}
