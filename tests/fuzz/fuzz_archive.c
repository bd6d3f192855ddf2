/* What a reader finds in an archive. The first byte chooses: an envelope, an authentic envelope around any frame, the
 * contents of a log object, a listing, or a key file. */
#include "lib/archive/envelope.h"
#include "lib/archive/log_object.h"
#include "lib/archive/retention.h"
#include "lib/base/mem.h"
#include "tests/fuzz/fuzz.h"

static void check_envelope(struct slice in, bool authentic)
{
    static const struct archive_key key;
    struct buf sealed, contents;
    struct err err;
    const uint32_t declared = authentic ? fuzz_choose(&in.data, &in.len) : 0;
    buf_init(&sealed, ENVELOPE_BYTES_MAX);
    buf_init(&contents, ENVELOPE_CONTENTS_MAX);
    if (authentic)
        envelope_seal_frame(&key, "name", in, declared, &sealed);
    else
        buf_append(&sealed, in.data, in.len);
    const int code = envelope_open(&key, "name", &sealed, &contents, &err);
    if (code != 0)
        fuzz_check_error(code, ERR_CORRUPT, &err);
    FUZZ_CHECK(code != 0 || (authentic && contents.len == declared));
    buf_release(&sealed);
    buf_release(&contents);
}

static void check_log(struct slice in)
{
    struct object o = {.kind = OBJECT_LOG, .index = 1, .last = 3};
    struct log_reader reader = {};
    struct buf contents;
    struct entry *e;
    struct err err;
    buf_init(&contents, ENVELOPE_CONTENTS_MAX);
    buf_append(&contents, in.data, in.len);
    int code = log_reader_take(&reader, &o, &contents, &err);
    while (code == 0 && (code = log_reader_next(&reader, &e, &err)) == 0 && e)
        FUZZ_CHECK(entry_intact(e) && e->index <= o.last);
    if (code != 0)
        fuzz_check_error(code, ERR_CORRUPT, &err);
    FUZZ_CHECK(code != 0 ? o.unusable : reader.position.index == o.last);
    log_reader_release(&reader);
}

static void check_branch(const struct inventory *v, const struct line *l)
{
    const struct branch b = {l->cluster, l->number};
    struct retention_request q = {b, {10, 1}, branch_border(v, b, nullptr), 100, 50};
    struct err err;
    const struct retention_plan plan = retention_decide(v, &q);
    const struct object *last = line_last_base(l);
    FUZZ_CHECK(plan.kept[last - v->objects.at]);
    mem_free(plan.kept);
    if (branch_next_border(v, b, &q.border))
        FUZZ_CHECK(branch_judge(v, b, &q.border, &err) == 0);
}

static void check_listing(struct slice in)
{
    struct inventory v = {};
    struct buf names;
    buf_init(&names, in.len + 1);
    buf_append(&names, in.data, in.len);
    for (char *rest = (char *)names.data, *name; (name = strsep(&rest, "\n"));)
        inventory_add(&v, name, ENVELOPE_BYTES_MAX, nullptr);
    inventory_finish(&v);
    faults_mark(&v, nullptr);
    for (size_t i = 0; i < v.line_count; i++)
        for (size_t k = 0; k < v.lines[i].window_count; k++)
            FUZZ_CHECK(window_base(&v.lines[i].windows[k], v.lines[i].last, UINT64_MAX));
    if (v.line_count > 0 && line_last_base(&v.lines[v.line_count - 1]))
        check_branch(&v, &v.lines[v.line_count - 1]);
    inventory_release(&v);
    buf_release(&names);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct archive_keys keys;
    const uint8_t choice = fuzz_choose(&data, &size) % 5;
    const struct slice in = slice_of(data, size);
    if (choice < 2)
        check_envelope(in, choice == 1);
    else if (choice == 2)
        check_log(in);
    else if (choice == 3)
        check_listing(in);
    else
        FUZZ_CHECK(archive_keys_parse(in, &keys, nullptr) != 0 || keys.list[0].id != 0);
    return 0;
}
