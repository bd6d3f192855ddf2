/* The keys, the envelope and the names of an archive's objects. */
#include <stdio.h>
#include <string.h>
#include <zstd.h>

#include "lib/archive/envelope.h"
#include "lib/archive/object.h"
#include "lib/base/mem.h"
#include "tests/unit/tap.h"

#define CLUSTER "0123456789abcdef0123456789abcdef"

static struct archive_keys keys;
static struct buf sealed, opened;
static struct err err;

static void test_keys(void)
{
    char one[ARCHIVE_KEY_TEXT_BYTES], other[ARCHIVE_KEY_TEXT_BYTES], text[256];
    size_t accepted = 0;
    archive_key_generate(one);
    archive_key_generate(other);
    for (size_t i = 0; one[i]; i++) {
        memcpy(text, one, sizeof(one));
        text[i] = text[i] == '3' ? '5' : '3';
        accepted += archive_keys_parse(slice_str(text), &keys, &err) == 0;
    }
    is_u64(accepted, 0, "a key with a mistyped character is refused");
    is_i64(archive_keys_parse(slice_str("# none\n"), &keys, &err), ERR_USAGE, "so is no key");
    snprintf(text, sizeof(text), " %s # new\n\n%s", one, other);
    must(archive_keys_parse(slice_str(text), &keys, &err) == 0);
    ok(keys.count == 2 && keys.list[0].id != keys.list[1].id, "comments and blanks are skipped");
}

static int open_sealed(size_t key, const char *name)
{
    return envelope_open(&keys.list[key], name, &sealed, &opened, &err);
}

static size_t seal(void)
{
    envelope_seal(keys.list, "name", slice_str("contents"), &sealed);
    return sealed.len;
}

static void test_envelope(void)
{
    size_t accepted = 0;
    const size_t len = seal();
    must(open_sealed(0, "name") == 0);
    is_str((const char *)opened.data, "contents", "an envelope gives back its contents");
    seal();
    is_i64(open_sealed(0, "other"), ERR_CORRUPT, "another name is refused");
    seal();
    is_i64(open_sealed(1, "name"), ERR_CORRUPT, "another key is refused");
    for (size_t i = 0; i < len; i++) {
        seal();
        sealed.data[i] ^= 1;
        accepted += open_sealed(0, "name") == 0;
        seal();
        sealed.len = i;
        accepted += open_sealed(0, "name") == 0;
    }
    is_u64(accepted, 0, "every changed byte and every truncation is refused");
}

static void test_bounds(void)
{
    uint8_t *zeros = mem_zalloc(ENVELOPE_CONTENTS_MAX + 1), frame[8192];
    const size_t len = ZSTD_compress(frame, sizeof(frame), zeros, ENVELOPE_CONTENTS_MAX + 1, 1);
    must(!ZSTD_isError(len));
    envelope_seal_frame(keys.list, "name", slice_of(frame, len), ENVELOPE_CONTENTS_MAX + 1,
                        &sealed);
    is_i64(open_sealed(0, "name"), ERR_CORRUPT, "contents beyond the limit are refused");
    envelope_seal_frame(keys.list, "name", slice_of(frame, len), 100, &sealed);
    is_i64(open_sealed(0, "name"), ERR_CORRUPT, "so are more than the header declares");
    ok(opened.cap < sizeof(frame), "neither takes memory");
    envelope_seal(keys.list, "name", slice_of(zeros, ENVELOPE_CONTENTS_MAX), &sealed);
    is_i64(open_sealed(0, "name"), 0, "contents at the limit are read");
    mem_free(zeros);
}

static void test_names(void)
{
    static const char *const foreign[] = {
        "",
        CLUSTER "/",
        CLUSTER "/0/part-0000000000000007-8-1.0000000b",
        CLUSTER "/1/part-7-8-1.0000000b",
        CLUSTER "/1/part-0000000000000007-8-1.0000000b.tmp",
        CLUSTER "/1/log-0000000000000007-6-0-0-0.0000000b",
        CLUSTER "/1/base-0000000000000007-8-1-7-5-4.0000000b",
    };
    struct object o;
    ok(object_parse(CLUSTER "/2/log-0000000000000007-9-4-50-60.0000000b", &o) && o.line == 2 &&
           o.kind == OBJECT_LOG && o.index == 7 && o.last == 9 && o.version == 4 &&
           o.earliest_ms == 50 && o.latest_ms == 60 && o.key == 11,
       "the name of a log object has its fields in the stored order");
    ok(object_parse(CLUSTER "/2/base-0000000000000007-8-3-4-60-1.00000000", &o) && o.id == 8 &&
           o.parts == 3 && o.version == 4 && o.latest_ms == 60 && o.verdict == BASE_VERIFIED,
       "so has that of a base");
    ok(object_parse(CLUSTER "/2/terms/term-0000000000000007-3-99.00000000", &o) &&
           o.kind == OBJECT_TERM && o.term == 3 && o.nonce == 99,
       "and that of a term");
    ok(object_parse(CLUSTER "/2/border-0000000000000007-60-5-30.00000000", &o) &&
           o.kind == OBJECT_BORDER && o.latest_ms == 60 && o.id == 5 && o.days == 30,
       "and that of a border");
    ok(object_parse("settings/settings-0000000000000001-8-1000-30.00000000", &o) &&
           o.kind == OBJECT_SETTINGS && o.id == 8 && o.keep_ms == 1000 && o.days == 30,
       "and that of the settings");
    for (size_t i = 0; i < sizeof(foreign) / sizeof(foreign[0]); i++)
        ok(!object_parse(foreign[i], &o), "'%s' is no object", foreign[i]);
}

int main(void)
{
    buf_init(&sealed, ENVELOPE_BYTES_MAX);
    buf_init(&opened, ENVELOPE_CONTENTS_MAX);
    test_keys();
    test_envelope();
    test_bounds();
    test_names();
    buf_release(&sealed);
    buf_release(&opened);
    return done();
}
