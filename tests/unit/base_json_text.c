/* Strings of JSON are read eight bytes at a time: jansson says what must come of them. */
#include <jansson.h>
#include <string.h>

#include "lib/base/json_text.h"
#include "tests/unit/tap.h"

enum { LETTERS = 19 }; /* two words, and a rest */

static bool read_alike(struct slice text, struct buf *scratch)
{
    struct json_text t;
    struct slice ours;
    json_text_init(&t, text, scratch);
    bool taken = json_text_string(&t, &ours) && json_text_end(&t);
    json_t *theirs = json_loadb((const char *)text.data, text.len, JSON_DECODE_ANY, nullptr);
    bool alike =
        theirs ? taken && slice_compare(ours, slice_str(json_string_value(theirs))) == 0 : !taken;
    json_decref(theirs);
    return alike;
}

int main(void)
{
    struct buf scratch;
    buf_init(&scratch, 2 * LETTERS);
    for (size_t at = 1; at <= LETTERS; at++) {
        uint8_t text[LETTERS + 2];
        unsigned alike = 0;
        memset(text, 'n', sizeof(text));
        text[0] = text[LETTERS + 1] = '"';
        for (unsigned byte = 0; byte < 256; byte++) {
            text[at] = (uint8_t)byte;
            alike += read_alike(slice_of(text, sizeof(text)), &scratch);
        }
        is_u64(alike, 256, "every byte at place %zu", at);
    }
    buf_release(&scratch);
    return done();
}
