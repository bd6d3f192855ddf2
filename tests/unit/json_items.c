/* The replies with items, the input of load, and the escapes of long strings. json_api.c has single items and pages. */
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/json_writer.h"
#include "lib/base/prng.h"
#include "lib/json/client_items.h"
#include "lib/json/item_stream.h"
#include "tests/unit/tap.h"

static struct err err;
static size_t jansson_allocations;

static void *count_allocation(size_t size)
{
    jansson_allocations++;
    return malloc(size);
}

/* Lets the texts below have ' in place of ". The result is valid until the next call. */
static struct slice json(const char *text)
{
    static char copy[512];
    const size_t len = strlen(text);
    must(len < sizeof(copy));
    for (size_t i = 0; i < len; i++)
        copy[i] = (char)(text[i] == '\'' ? '"' : text[i]);
    return slice_of(copy, len);
}

static const char *text_of(const struct buf *b)
{
    return (const char *)b->data;
}

static int decode_events(struct slice text)
{
    return reply_events_decode(text, &(struct reply_events){}, &err);
}

static int decode_txn(struct slice text)
{
    return reply_txn_decode(text, &(struct reply_txn){}, &err);
}

static int decode_lost(struct slice text)
{
    return reply_lost_decode(text, &(struct reply_lost){}, &err);
}

static int decode_dump_line(struct slice text, struct reply_item *item)
{
    struct item_fields fields;
    if (item_stream_parse(text, &fields, &err) != 0)
        return err.code;
    const int code = item_stream_decode(&fields, ITEM_OF_DUMP, item, &err);
    item_fields_release(&fields);
    return code;
}

static int decode_line(struct slice text)
{
    return decode_dump_line(text, &(struct reply_item){});
}

static void test_events(void)
{
    struct reply_events line;
    must(reply_events_decode(json("{'events':[{'op':'put','key':'a','value_base64':'/"
                                  "w==','lease':'7','new':{'key':1},"
                                  "'before':{'key':'a','value':'x\\n','version':3}},"
                                  "{'key':'b','op':'delete','expired':true,'before':null}],"
                                  "'next':10,'timestamp':5,'version':9}"),
                             &line, &err) == 0);
    must(line.count == 2);
    const struct reply_event *put = &line.events[0], *gone = &line.events[1];
    ok(line.next == 10 && !line.ended && !line.initial, "a line has its position");
    ok(put->item.version == 9 && gone->item.timestamp_ms == 5,
       "its events have its version and time");
    is_str(text_of(&put->item.value), "\xff", "a value in base64 is decoded");
    ok(!put->deleted && put->item.lease == 7 && put->has_before && put->before.version == 3,
       "a put has its lease and its former item");
    is_str(text_of(&put->before.value), "x\n", "the former item has its own value");
    ok(gone->deleted && gone->expired && !gone->has_before && !gone->item.has_value,
       "an expiry has neither");
    reply_events_release(&line);
}

static void test_txn(void)
{
    struct reply_txn txn;
    must(reply_txn_decode(json("{'succeeded':true,'version':4,'results':["
                               "{'op':'get','key':'a','found':true,'value':'1'},"
                               "{'op':'get','key':'b','found':false},"
                               "{'op':'delete','key':'c','deleted':true}]}"),
                          &txn, &err) == 0);
    must(txn.count == 3);
    ok(txn.succeeded && txn.version == 4 && txn.results[0].existed && !txn.results[1].existed &&
           txn.results[2].existed && txn.results[2].op == REPLY_DELETE,
       "each result of a transaction says whether its key existed");
    reply_txn_release(&txn);
    ok(decode_txn(json("{'succeeded':false,'version':4,'results_gone':true}")) == 0,
       "a late retry needs no results");
}

static void test_page_and_dump_line(void)
{
    struct api_page page;
    struct reply_events state;
    struct reply_item item = {};
    must(
        api_page_decode(json("{'items':[{'key':'a','version':2,'writes':3}],'next':'c','index':8}"),
                        &page, &err) == 0);
    reply_events_take_page(&state, &page);
    ok(state.initial && state.index == 8 && state.count == 1 && state.events->item.writes == 3,
       "a page becomes initial events");
    is_str(page.next, "c", "the page keeps its cursor");
    reply_events_release(&state);
    api_page_release(&page);
    must(decode_dump_line(json("{'k\\u0065y':'a\\t','ttl':5,'value':''}"), &item) == 0);
    ok(strcmp(text_of(&item.key), "a\t") == 0 && item.has_value,
       "a line of a dump needs no version");
    reply_item_release(&item);
}

static void test_refusals(void)
{
    static const struct {
        int (*decode)(struct slice text);
        const char *text, *message;
    } rows[] = {
        {decode_events, "{'index':1}", "field 'next' is missing"},
        {decode_events, "{'events':[{'op':'put','key':'a'}],'next':2}",
         "field 'version' is missing"},
        {decode_events, "{'events':[{'key':'a'}]}", "field 'events[0].op' is missing"},
        {decode_events, "{'events':[{'op':'get','key':'a'}]}", "'events[0].op' is not a known"},
        {decode_events,
         "{'events':[{'op':'put','key':'a'},{'op':'put','key':'b','before':{'key':1}}]}",
         "field 'events[1].before.key' must be a string"},
        {decode_events, "{'version':1,'events':[{'op':'put','key':'a','value':'cu", "bad JSON"},
        {decode_events, "{'next':2,'new':[01]}", "bad JSON"},
        {decode_txn, "{'succeeded':true,'version':1}", "field 'results' is missing"},
        {decode_txn, "{'results':[{'op':'get','key':'a'}]}", "'results[0].found' is missing"},
        {decode_txn, "{'results':[{'op':'swap','key':'a'}]}", "'results[0].op' is not a known"},
        {decode_lost, "{'events':[],'next':'c'}", "field 'complete' is missing"},
        {decode_line, "{'key':'','value':'v'}", "field 'key' must not be empty"},
        {decode_line, "{'key':'a'}", "field 'value' is missing"},
        {decode_line, "{'key':'a','value':'v','lease':'7\\u0000'}", "'lease' must be the id"},
        {decode_line, "{'key':'a','value':'v','value':'w'}", "field 'value' has a duplicate"},
        {decode_line, "{'key':'a','value':'v','ttl':1,'ttl':2}", "field 'ttl' has a duplicate"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        err = (struct err){};
        must(rows[i].decode(json(rows[i].text)) == ERR_BAD_REQUEST);
        has_str(err.text, rows[i].message, "%s is refused", rows[i].text);
    }
}

/* Each text has an escape or a long character at random places, also across words and pieces. */
static void test_strings(struct prng *p)
{
    static const char *const rare[] = {"\"",   "\\", "\n", "\x01", "\x1f",
                                       "\x7f", "é",  "😀", "]",    "#"};
    struct buf value, text;
    bool held = true;
    buf_init(&value, 1 << 16);
    buf_init(&text, 1 << 20);
    for (int round = 0; held && round < 300; round++) {
        struct reply_item item = {};
        struct item_stream stream;
        struct slice split;
        const uint64_t spacing = 1 + prng_below(p, 40);
        buf_clear(&value);
        buf_clear(&text);
        for (uint64_t left = prng_below(p, 1200); left > 0; left--)
            buf_append_str(&value, prng_below(p, spacing) > 0
                                       ? " "
                                       : rare[prng_below(p, sizeof(rare) / sizeof(rare[0]))]);
        must(buf_append_str(&text, "{\"key\":\"k\",\"value\":") == 0 &&
             json_write(JSON_TO(&text), json_contents(&value)) == 0 &&
             buf_append_str(&text, "}\n") == 0);
        json_t *tree = json_loadb(text_of(&text), text.len, 0, nullptr);
        struct slice rest = slice_of(text.data, text.len);
        item_stream_init(&stream, text.len);
        held = tree &&
               strcmp(json_string_value(json_object_get(tree, "value")), text_of(&value)) == 0 &&
               item_stream_next(&stream, &rest, &split, &err) == 0 && rest.len == 1 &&
               decode_dump_line(split, &item) == 0 &&
               strcmp(text_of(&item.value), text_of(&value)) == 0;
        reply_item_release(&item);
        item_stream_release(&stream);
        json_decref(tree);
    }
    ok(held, "jansson and load read each string as it was written");
    buf_release(&value);
    buf_release(&text);
}

int main(void)
{
    struct prng p;
    prng_seed(&p, test_seed());
    json_set_alloc_funcs(count_allocation, free);
    test_events();
    test_txn();
    test_page_and_dump_line();
    test_refusals();
    is_u64(jansson_allocations, 0, "no item is parsed into a tree");
    test_strings(&p);
    return done();
}
