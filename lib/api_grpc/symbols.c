/* Derives the table of symbols from protoc's descriptors, once; see descriptors.h. */
#include <pthread.h>
#include <stdio.h>

#include "lib/api_grpc/descriptors.h"
#include "lib/base/mem.h"
#include "lib/net/grpc/protobuf.h"

/* The field numbers are those of google/protobuf/descriptor.proto. */
enum { SET_FILE = 1, ANY_NAME = 1, FILE_PACKAGE = 2 };
static const struct {
    enum descriptor_kind parent;
    uint32_t field;
    enum descriptor_kind child;
} nesting[] = {
    {DESCRIPTOR_FILE, 4, DESCRIPTOR_MESSAGE},    {DESCRIPTOR_FILE, 5, DESCRIPTOR_ENUM},
    {DESCRIPTOR_FILE, 6, DESCRIPTOR_SERVICE},    {DESCRIPTOR_MESSAGE, 2, DESCRIPTOR_MEMBER},
    {DESCRIPTOR_MESSAGE, 3, DESCRIPTOR_MESSAGE}, {DESCRIPTOR_MESSAGE, 4, DESCRIPTOR_ENUM},
    {DESCRIPTOR_MESSAGE, 8, DESCRIPTOR_MEMBER},  {DESCRIPTOR_ENUM, 2, DESCRIPTOR_MEMBER},
    {DESCRIPTOR_SERVICE, 2, DESCRIPTOR_MEMBER},
};

static struct descriptor_symbol *symbols;
static size_t count;

static struct slice text_of(struct slice descriptor, uint32_t field)
{
    struct slice text;
    return protobuf_next(&descriptor, field, &text) ? text : slice_str("");
}

static void append(struct descriptor_symbol symbol)
{
    symbols = mem_realloc(symbols, (count + 1) * sizeof(*symbols));
    symbols[count++] = symbol;
}

static void add_tree(struct slice file, struct slice descriptor, enum descriptor_kind kind,
                     struct slice scope)
{
    struct slice own = text_of(descriptor, ANY_NAME), child;
    size_t bytes = scope.len + own.len + sizeof(".");
    char *name = mem_alloc(bytes);
    snprintf(name, bytes, "%.*s%s%.*s", (int)scope.len, (const char *)scope.data,
             scope.len > 0 ? "." : "", (int)own.len, (const char *)own.data);
    append((struct descriptor_symbol){name, kind, file});
    if (kind != DESCRIPTOR_ENUM) /* the values of an enum are its siblings */
        scope = kind == DESCRIPTOR_FILE ? text_of(descriptor, FILE_PACKAGE) : slice_str(name);
    for (size_t i = 0; i < sizeof(nesting) / sizeof(nesting[0]); i++) {
        struct slice rest = descriptor;
        while (nesting[i].parent == kind && protobuf_next(&rest, nesting[i].field, &child))
            add_tree(file, child, nesting[i].child, scope);
    }
}

static void add_all(void)
{
    for (struct slice rest = descriptor_set, file; protobuf_next(&rest, SET_FILE, &file);)
        add_tree(file, file, DESCRIPTOR_FILE, slice_str(""));
    append((struct descriptor_symbol){.name = nullptr});
}

const struct descriptor_symbol *descriptor_symbols(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, add_all);
    return symbols;
}
