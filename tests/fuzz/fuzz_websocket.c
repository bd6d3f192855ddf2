/* The input of a WebSocket, and the headers that open one. The first byte is the size of the pieces in
 * which the rest arrives, which must not change the result. */
#include "lib/base/mem.h"
#include "lib/net/http/websocket.h"
#include "tests/fuzz/fuzz.h"

enum { MESSAGE_BYTES = 300, RESULT_BYTES = 1 << 24 };

static void receive(void *messages, struct slice message)
{
    FUZZ_CHECK(message.len <= MESSAGE_BYTES);
    buf_printf(messages, "%zu:", message.len);
    buf_append(messages, message.data, message.len);
}

/* Appends the messages, and what the server has sent. A frame that is cut short may be refused sooner if more of it has
 * arrived, and for another of its faults, so the close frame is left out. */
static void read_frames(struct slice input, size_t step, struct buf *result)
{
    struct websocket *w = websocket_new(MESSAGE_BYTES, receive, result);
    struct buf out;
    buf_init(&out, RESULT_BYTES);
    while (input.len > 0) {
        struct slice piece = slice_of(input.data, step < input.len ? step : input.len);
        websocket_read(w, &piece, &out);
        FUZZ_CHECK(piece.data > input.data && websocket_pending(w) <= MESSAGE_BYTES);
        input = slice_of(piece.data, input.len - (size_t)(piece.data - input.data));
    }
    websocket_close(w, &out);
    websocket_send(w, slice_str("too late"), &out);
    size_t at = 0;
    while (out.data[at] == 0x8a) /* a pong */
        at += 2U + out.data[at + 1];
    FUZZ_CHECK(websocket_closed(w) && out.data[at] == 0x88 && at + 2 + out.data[at + 1] == out.len);
    buf_append(result, out.data, at);
    buf_release(&out);
    websocket_free(w);
}

static void read_header(const char *text)
{
    char accept[WEBSOCKET_ACCEPT_BYTES];
    if (websocket_accept(text, accept))
        FUZZ_CHECK(strlen(accept) == WEBSOCKET_ACCEPT_BYTES - 1);
    for (int as_cookie = 0; as_cookie < 2; as_cookie++) {
        const struct slice token =
            websocket_token(as_cookie ? nullptr : text, as_cookie ? text : nullptr);
        FUZZ_CHECK(!token.data || (memmem(text, strlen(text), token.data, token.len) &&
                                   !memchr(token.data, ' ', token.len)));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const size_t steps[] = {SIZE_MAX, fuzz_choose(&data, &size)};
    struct buf results[2];
    if (steps[1] == 0)
        return -1;
    for (int i = 0; i < 2; i++) {
        buf_init(&results[i], RESULT_BYTES);
        read_frames(slice_of(data, size), steps[i], &results[i]);
    }
    fuzz_check_same(&results[0], &results[1]);
    buf_release(&results[0]);
    buf_release(&results[1]);
    char *text = mem_zalloc(size + 1);
    read_header(memcpy(text, data, size));
    mem_free(text);
    return 0;
}
