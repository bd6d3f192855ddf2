/* The handshake and the messages of a WebSocket; see websocket.h. */
#include "lib/net/http/websocket.h"

#include <stdio.h>
#include <string.h>
#include <wslay/wslay.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/base/sha1.h"

enum { KEY_BYTES = 16, KEY_TEXT_BYTES = 24 };

struct websocket {
    wslay_event_context_ptr events;
    wslay_frame_context_ptr frames; /* for our messages, which `events` would copy once more */
    websocket_receiver *receive;
    void *self;
    /* wslay would allocate the length that a frame announces, so the message is gathered here. */
    struct buf message;
    bool in_data;  /* the present frame belongs to the message */
    bool refusing; /* the message is too large */
    /* These are set during a call. */
    struct slice input;
    struct buf *out;
};

bool websocket_accept(const char *key, char out[WEBSOCKET_ACCEPT_BYTES])
{
    static const char suffix[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"; /* §1.3 */
    char text[KEY_TEXT_BYTES + sizeof(suffix)];
    uint8_t decoded[KEY_TEXT_BYTES], hash[SHA1_BYTES];
    size_t len;
    if (strlen(key) != KEY_TEXT_BYTES || base64_decode(decoded, &len, key, KEY_TEXT_BYTES) != 0 ||
        len != KEY_BYTES)
        return false;
    snprintf(text, sizeof(text), "%s%s", key, suffix);
    sha1_of(text, sizeof(text) - 1, hash);
    base64_encode(out, hash, sizeof(hash));
    out[WEBSOCKET_ACCEPT_BYTES - 1] = '\0';
    return true;
}

/* Returns what follows `prefix` in the first item that has it, or NULL. */
static const char *item_after(const char *list, const char *separators, const char *prefix)
{
    for (; list && *(list += strspn(list, separators)); list += strcspn(list, separators))
        if (strncmp(list, prefix, strlen(prefix)) == 0)
            return list + strlen(prefix);
    return nullptr;
}

struct slice websocket_token(const char *protocols, const char *cookies)
{
    const char *rest = item_after(protocols, ", \t", WEBSOCKET_BEARER);
    size_t gap = rest ? strspn(rest, ", \t") : 0;
    const char *token = gap > 0 ? rest + gap : item_after(cookies, "; \t", "token=");
    return token ? slice_of(token, strcspn(token, ",; \t")) : (struct slice){};
}

/* ---- wslay's callbacks ---- */

static ssize_t give_input(wslay_event_context_ptr events, uint8_t *to, size_t space, int,
                          void *websocket)
{
    struct websocket *w = websocket;
    size_t len = w->input.len < space ? w->input.len : space;
    if (len == 0) {
        wslay_event_set_error(events, WSLAY_ERR_WOULDBLOCK);
        return -1;
    }
    memcpy(to, w->input.data, len);
    w->input = slice_of(w->input.data + len, w->input.len - len);
    return (ssize_t)len;
}

static ssize_t take_frame(const uint8_t *data, size_t len, int, void *websocket)
{
    ASSERT(buf_append(((struct websocket *)websocket)->out, data, len) == 0);
    return (ssize_t)len;
}

static ssize_t take_control(wslay_event_context_ptr, const uint8_t *data, size_t len, int flags,
                            void *websocket)
{
    return take_frame(data, len, flags, websocket);
}

static void frame_begins(wslay_event_context_ptr events,
                         const struct wslay_event_on_frame_recv_start_arg *frame, void *websocket)
{
    struct websocket *w = websocket;
    char why[64];
    w->in_data = !wslay_is_ctrl_frame(frame->opcode);
    if (!w->in_data || frame->payload_length <= w->message.max - w->message.len)
        return;
    snprintf(why, sizeof(why), "a message may have at most %zu bytes", w->message.max);
    wslay_event_queue_close(events, WSLAY_CODE_MESSAGE_TOO_BIG, (const uint8_t *)why, strlen(why));
    wslay_event_shutdown_read(events);
    w->refusing = true;
}

static void piece_arrives(wslay_event_context_ptr,
                          const struct wslay_event_on_frame_recv_chunk_arg *piece, void *websocket)
{
    struct websocket *w = websocket;
    if (w->in_data && !w->refusing)
        ASSERT(buf_append(&w->message, piece->data, piece->data_length) == 0);
}

/* wslay drops a pong that is still queued when a close is, so each is sent at once. */
static void message_ends(wslay_event_context_ptr events,
                         const struct wslay_event_on_msg_recv_arg *message, void *websocket)
{
    struct websocket *w = websocket;
    if (message->opcode == WSLAY_PING)
        ASSERT(wslay_event_send(events) == 0);
    if (wslay_is_ctrl_frame(message->opcode) || w->refusing)
        return;
    w->receive(w->self, slice_of(w->message.data, w->message.len));
    buf_release(&w->message);
}

/* ---- the socket ---- */

struct websocket *websocket_new(size_t message_max, websocket_receiver *receive, void *self)
{
    static const struct wslay_event_callbacks events = {
        .recv_callback = give_input,
        .send_callback = take_control,
        .on_frame_recv_start_callback = frame_begins,
        .on_frame_recv_chunk_callback = piece_arrives,
        .on_msg_recv_callback = message_ends};
    static const struct wslay_frame_callbacks frames = {.send_callback = take_frame};
    struct websocket *w = mem_zalloc(sizeof(*w));
    w->receive = receive;
    w->self = self;
    buf_init(&w->message, message_max);
    if (wslay_event_context_server_init(&w->events, &events, w) != 0 ||
        wslay_frame_context_init(&w->frames, &frames, w) != 0)
        mem_exhausted();
    wslay_event_config_set_no_buffering(w->events, 1);
    return w;
}

void websocket_free(struct websocket *w)
{
    if (!w)
        return;
    wslay_event_context_free(w->events);
    wslay_frame_context_free(w->frames);
    buf_release(&w->message);
    mem_free(w);
}

/* wslay queues a close frame for every error in the input. */
void websocket_read(struct websocket *w, struct slice *input, struct buf *out)
{
    size_t len = input->len < WEBSOCKET_STEP_BYTES ? input->len : WEBSOCKET_STEP_BYTES;
    w->input = slice_of(input->data, len);
    w->out = out;
    *input = slice_of(input->data + len, input->len - len);
    while (w->input.len > 0 && !websocket_closed(w)) {
        if (wslay_event_recv(w->events) == WSLAY_ERR_NOMEM)
            mem_exhausted();
        ASSERT(wslay_event_send(w->events) == 0);
    }
}

void websocket_send(struct websocket *w, struct slice text, struct buf *out)
{
    struct wslay_frame_iocb frame = {.fin = 1,
                                     .opcode = WSLAY_TEXT_FRAME,
                                     .payload_length = text.len,
                                     .data = text.data,
                                     .data_length = text.len};
    w->out = out;
    if (!websocket_closed(w))
        ASSERT(wslay_frame_send(w->frames, &frame) == (ssize_t)text.len);
}

void websocket_close(struct websocket *w, struct buf *out)
{
    w->out = out;
    if (wslay_event_queue_close(w->events, WSLAY_CODE_NORMAL_CLOSURE, nullptr, 0) ==
        WSLAY_ERR_NOMEM)
        mem_exhausted();
    ASSERT(wslay_event_send(w->events) == 0);
}

bool websocket_closed(const struct websocket *w)
{
    return wslay_event_get_close_sent(w->events);
}

size_t websocket_pending(const struct websocket *w)
{
    return w->message.len;
}
