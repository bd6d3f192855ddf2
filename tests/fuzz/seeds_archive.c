/* The first inputs of fuzz_archive. */
#include <zstd.h>

#include "lib/archive/envelope.h"
#include "lib/archive/log_object.h"
#include "tests/fuzz/seeds.h"

#define LINE "0123456789abcdef0123456789abcdef/1/"

static void log_seed(struct buf *b)
{
    struct log_writer w;
    log_writer_init(&w, (struct digest){}, 1, (struct log_position){.index = 1, .term = 1});
    for (raft_index index = 2; index <= 3; index++) {
        struct entry *e = entry_new(RAFT_NORMAL, "payload", 7);
        entry_place(e, index, 1);
        entries_encode(b, &e, 1);
        const struct log_page page = {.entries = slice_of(b->data, b->len)};
        seeds_failed |= log_writer_add(&w, &page, nullptr) != 0;
        entry_unref(e);
        buf_clear(b);
    }
    seed_buf(2, &w.contents);
    buf_release(&w.contents);
}

void archive_seeds(struct buf *b)
{
    static const char text[] = "contents, contents, contents, contents";
    uint8_t frame[128] = {sizeof(text)};
    char key[ARCHIVE_KEY_TEXT_BYTES];
    seeds_begin("fuzz_archive");
    envelope_seal(&(struct archive_key){}, "another name", slice_str(text), b);
    seed_buf(0, b);
    seed(1, frame, 1 + ZSTD_compress(frame + 1, sizeof(frame) - 1, text, sizeof(text), 1));
    log_seed(b);
    seed_text(3, LINE "base-0000000000000002-8-1-2-10-0.00000000\n" LINE
                      "part-0000000000000002-8-1.00000000\n" LINE
                      "log-0000000000000002-5-5-11-60.00000000\n" LINE
                      "base-0000000000000005-9-1-5-59-1.00000000\n" LINE
                      "part-0000000000000005-9-1.00000000\n" LINE
                      "terms/term-0000000000000003-2-77.00000000\n" LINE
                      "border-0000000000000002-10-1-0.00000000\n" LINE
                      "fault-0000000000000002-5-2.00000000\n"
                      "settings/settings-0000000000000001-8-10-1.00000000\n" LINE
                      "log-0000000000000005-7-0-61-95.00000000\n");
    archive_key_generate(key);
    seed_text(4, key);
}
