/*
 * Writes a random history of a linearizable store to stdout, or one with a reply that cannot be, to
 * try out, test and measure `raftkv-check history`.
 *
 *     history-make OPERATIONS [KEYS [MIX [SEED [FORM [SPOIL]]]]]
 *
 * MIX: `values` (put and get, each value once, no indexes), `indexes` (put, get, delete, cas,
 * append, replies bear indexes), `scans` (those, scan and batch; 16 keys at most), `repeated` (few
 * values, no indexes), `register` (put, get and cas, each value once), `appends` (put, get, append
 * and delete).
 *
 * FORM: `json` (lines, as raftkv-bench writes them), or what others write: `kv` (porcupine: an EDN
 * map a line), `edn` (Knossos: a vector of maps), `objects` (Jepsen's operations as JSON),
 * `log` and `dated` (Jepsen's logs, older and
 * newer), `columns` (its history.txt). The last four tell of one register, or of many if there are
 * several KEYS, and of a nemesis.
 *
 * To the OPERATIONS come puts and gets that fail, about one in thirty.
 *
 * SPOIL changes one reply, from the middle of the history on, to one that no order of operations
 * explains, since each value is written once:
 *
 *     stale     a get returns a value that was overwritten before it was called
 *     failed    a get returns the value of a put that failed
 *     unmet     a cas succeeds, and nobody writes what it expects
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "tests/support/history_maker.h"

struct mix {
    const char *name;
    bool indexes;
    uint32_t values;
    uint32_t weights[HISTORY_KINDS];
};

static const struct mix mixes[] = {
    {"values", false, 0, {[HISTORY_GET] = 1, [HISTORY_PUT] = 1}},
    {"indexes",
     true,
     0,
     {[HISTORY_GET] = 8,
      [HISTORY_PUT] = 5,
      [HISTORY_DELETE] = 1,
      [HISTORY_CAS] = 1,
      [HISTORY_APPEND] = 1}},
    {"scans",
     true,
     0,
     {[HISTORY_GET] = 4,
      [HISTORY_PUT] = 4,
      [HISTORY_DELETE] = 1,
      [HISTORY_CAS] = 1,
      [HISTORY_SCAN] = 1,
      [HISTORY_BATCH] = 1}},
    {"repeated", false, 8, {[HISTORY_GET] = 2, [HISTORY_PUT] = 1, [HISTORY_CAS] = 1}},
    {"register", false, 0, {[HISTORY_GET] = 2, [HISTORY_PUT] = 1, [HISTORY_CAS] = 1}},
    {"appends",
     false,
     0,
     {[HISTORY_GET] = 6, [HISTORY_PUT] = 4, [HISTORY_APPEND] = 2, [HISTORY_DELETE] = 1}},
};

/* ---- one reply that cannot be ---- */

enum spoil { SPOIL_NOTHING, SPOIL_STALE, SPOIL_FAILED, SPOIL_UNMET, SPOIL_COUNT };

static const char *const spoil_names[] = {"nothing", "stale", "failed", "unmet"};

enum { NOBODY = UINT32_MAX, PATIENCE = 200 };

struct spoiler_key {
    struct maker_value read;   /* by a get that has returned */
    struct maker_value failed; /* of a put */
    uint32_t writer;           /* the process that began to write after that get; or NOBODY */
    bool overwritten;          /* it has returned: nobody may read `read` from now on */
};

struct spoiler {
    enum spoil spoil;
    uint64_t from; /* the first event that may choose a victim */
    struct spoiler_key *keys;
    int64_t newest;          /* number of the newest value that a call was to write */
    uint32_t victim;         /* the process whose next reply is changed; or NOBODY */
    struct maker_value told; /* what a get will be told */
    bool done;
};

static int64_t value_number(const struct maker_value *v)
{
    return v->present ? strtoll(v->text + 1, nullptr, 10) : 0;
}

/* The maker numbers values in the order of the calls that bring them up: what a cas expects is newer
 * than all that was to be written only if it was made up for this cas. */
static bool suits(const struct spoiler *s, const struct maker_operation *op)
{
    if (s->spoil == SPOIL_STALE)
        return op->kind == HISTORY_GET && s->keys[op->key].overwritten;
    if (s->spoil == SPOIL_FAILED)
        return op->kind == HISTORY_GET && s->keys[op->key].failed.present;
    return op->kind == HISTORY_CAS && value_number(&op->expect) > s->newest;
}

static void note_call(struct spoiler *s, uint64_t event, const struct maker_event *e)
{
    const struct maker_operation *op = e->op;
    struct spoiler_key *key = &s->keys[op->key];
    if (event >= s->from && suits(s, op)) {
        s->victim = e->process;
        s->told = s->spoil == SPOIL_STALE ? key->read : key->failed;
        s->from = event + PATIENCE; /* it may never return */
    }
    if (op->kind == HISTORY_PUT && !key->overwritten && key->read.present)
        key->writer = e->process;
    if (op->kind != HISTORY_GET && value_number(&op->value) > s->newest)
        s->newest = value_number(&op->value);
}

static void note_return(struct spoiler *s, const struct maker_event *e)
{
    const struct maker_operation *op = e->op;
    struct spoiler_key *key = &s->keys[op->key];
    if (e->type == HISTORY_RETURN_FAIL && op->kind == HISTORY_PUT)
        key->failed = op->value;
    if (e->type != HISTORY_RETURN_OK || key->overwritten)
        return;
    if (op->kind == HISTORY_GET && op->value.present) {
        key->read = op->value;
        key->writer = NOBODY;
    }
    key->overwritten = key->read.present && e->process == key->writer;
}

static void spoil(struct spoiler *s, uint64_t event, struct maker_event *e,
                  struct maker_operation *op)
{
    if (e->type == HISTORY_INVOKE) {
        note_call(s, event, e);
        return;
    }
    note_return(s, e);
    if (s->done || e->process != s->victim || e->type == HISTORY_INFO)
        return;
    s->done = true;
    e->type = HISTORY_RETURN_OK;
    if (op->kind == HISTORY_GET) {
        op->value = s->told;
        op->version = s->told.version;
    }
}

/* ---- as JSON ---- */

struct output {
    const struct mix *mix;
    const struct form *form;
    uint32_t keys;
    uint64_t events;
    struct spoiler spoiler;
};

static const char *const types[] = {"invoke", "ok", "fail", "info"};

static void write_value(const char *name, const struct maker_value *v)
{
    if (v->present)
        printf(",\"%s\":\"%s\"", name, v->text);
    else
        printf(",\"%s\":null", name);
}

static void write_items(const struct maker_operation *op, bool batch)
{
    printf(",\"%s\":[", batch ? "ops" : "items");
    for (uint32_t i = 0; i < op->item_count; i++) {
        const struct maker_item *item = &op->items[i];
        printf("%s{", i > 0 ? "," : "");
        if (batch)
            printf("\"op\":\"%s\",", item->value.present ? "put" : "delete");
        printf("\"key\":\"k%02" PRIu32 "\"", item->key);
        if (item->value.present)
            printf(",\"value\":\"%s\"", item->value.text);
        if (!batch)
            printf(",\"version\":%" PRIu64, item->value.version);
        printf("}");
    }
    printf("]");
}

static void write_json(const struct output *out, const struct maker_event *e)
{
    const struct maker_operation *op = e->op;
    bool call = e->type == HISTORY_INVOKE, ok = e->type == HISTORY_RETURN_OK;
    bool batch = op->kind == HISTORY_BATCH, scan = op->kind == HISTORY_SCAN;
    printf("{\"process\":%" PRIu32 ",\"type\":\"%s\",\"op\":\"%s\"", e->process, types[e->type],
           history_kind_name((uint32_t)op->kind));
    if (scan)
        printf(",\"prefix\":\"\"");
    else if (!batch)
        printf(",\"key\":\"k%02" PRIu32 "\"", op->key);
    if ((batch && call) || (scan && ok))
        write_items(op, batch);
    if (call && op->kind == HISTORY_CAS)
        write_value("expect", &op->expect);
    if (op->kind == HISTORY_GET ? ok : call && !batch && !scan && op->kind != HISTORY_DELETE)
        write_value("value", &op->value);
    if (ok && out->mix->indexes && !scan && op->version)
        printf(",\"version\":%" PRIu64, op->version);
    if (ok && out->mix->indexes && scan)
        printf(",\"index\":%" PRIu64, op->index);
    printf(",\"time\":%" PRIu64 "}\n", e->ns);
}

/* ---- as others write ---- */

static const char *number_or(const struct maker_value *v, const char *nil)
{
    return v->present ? v->text + 1 : nil; /* "v12" is 12 */
}

/* With several keys the value is [KEY VALUE]. */
static void write_register(const struct output *out, const struct maker_event *e, bool json)
{
    const struct maker_operation *op = e->op;
    const char *nil = json ? "null" : "nil", *gap = json ? "," : " ";
    if (out->keys > 1)
        printf("[%" PRIu32 "%s", op->key, gap);
    if (op->kind == HISTORY_CAS)
        printf("[%s%s%s]", number_or(&op->expect, nil), gap, number_or(&op->value, nil));
    else if (op->kind == HISTORY_GET && e->type != HISTORY_RETURN_OK)
        printf("%s", nil);
    else
        printf("%s", number_or(&op->value, nil));
    if (out->keys > 1)
        printf("]");
}

static const char *function_of(const struct maker_operation *op)
{
    return op->kind == HISTORY_GET ? "read" : op->kind == HISTORY_PUT ? "write" : "cas";
}

static void write_kv(const struct output *, const struct maker_event *e)
{
    const struct maker_operation *op = e->op;
    printf("{:process %" PRIu32 ", :type :%s, :f :%s, :key \"%" PRIu32 "\", :value ", e->process,
           types[e->type], history_kind_name((uint32_t)op->kind), op->key);
    if (op->kind == HISTORY_DELETE || (op->kind == HISTORY_GET && e->type != HISTORY_RETURN_OK))
        printf("nil}\n");
    else
        printf("\"%s\"}\n", op->value.present ? op->value.text : "");
}

static void write_edn(const struct output *out, const struct maker_event *e)
{
    printf(" {:process %" PRIu32 ", :type :%s, :f :%s, :value ", e->process, types[e->type],
           function_of(e->op));
    write_register(out, e, false);
    printf(", :time %" PRIu64 "%s}\n", e->ns, e->type == HISTORY_INFO ? ", :error :timed-out" : "");
}

static void write_object(const struct output *out, const struct maker_event *e)
{
    printf("{\"process\":%" PRIu32 ",\"type\":\"%s\",\"f\":\"%s\",\"value\":", e->process,
           types[e->type], function_of(e->op));
    write_register(out, e, true);
    printf(",\"index\":%" PRIu64 ",\"time\":%" PRIu64 "}\n", out->events, e->ns);
}

static void write_columns(const struct output *out, const struct maker_event *e)
{
    printf("%" PRIu32 "\t:%s\t:%s\t", e->process, types[e->type], function_of(e->op));
    if (e->type == HISTORY_INFO)
        printf(":timed-out");
    else
        write_register(out, e, false);
    printf("\n");
}

enum {
    KINDS_ALL = (1 << HISTORY_KINDS) - 1,
    KINDS_KV = 1 << HISTORY_GET | 1 << HISTORY_PUT | 1 << HISTORY_APPEND | 1 << HISTORY_DELETE,
    KINDS_REGISTER = 1 << HISTORY_GET | 1 << HISTORY_PUT | 1 << HISTORY_CAS,
};

#define DATED "2020-03-03 13:46:42,041{GMT}\tINFO\t[jepsen worker 0] jepsen.util: "

static const struct form {
    const char *name;
    void (*write)(const struct output *out, const struct maker_event *e);
    uint32_t kinds;
    const char *head, *front, *nemesis, *tail; /* `front`: of each event */
} forms[] = {
    {"json", write_json, KINDS_ALL, "", "", "", ""},
    {"kv", write_kv, KINDS_KV, "", "", "", ""},
    {"edn", write_edn, KINDS_REGISTER, "; registers\n[", "",
     " {:process :nemesis,\n  :type :info, :f :start, :value \"Cut off {:n1 #{:n2}}\"}\n", "]\n"},
    {"objects", write_object, KINDS_REGISTER, "", "",
     "{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"start\",\"value\":{\"n1\":[\"n2\"]}}\n",
     ""},
    {"log", write_columns, KINDS_REGISTER, "INFO  jepsen.core - Running test\n",
     "INFO  jepsen.util - ",
     "INFO  jepsen.util - :nemesis\t:info\t:start\t\"Cut off {:n1 #{:n2}}\"\n"
     "WARN  jepsen.core - Process :nemesis crashed\njava.lang.Error: [\n",
     ""},
    {"dated", write_columns, KINDS_REGISTER, "", DATED, DATED ":nemesis\t:info\t:stop\tnil\n", ""},
    {"columns", write_columns, KINDS_REGISTER, "", "", ":nemesis  :info   :start\n", ""},
};

/* ---- events ---- */

enum { SMALL = 10000, FAILS_EVERY = 64, FAILING_PROCESS = 1000000000 };

static void write_event(struct output *out, const struct maker_event *given)
{
    struct maker_event e = *given;
    struct maker_operation op;
    if (out->spoiler.spoil != SPOIL_NOTHING) {
        op = *given->op;
        e.op = &op;
        spoil(&out->spoiler, out->events, &e, &op);
    }
    fputs(out->form->front, stdout);
    out->form->write(out, &e);
}

/* Puts and gets in turn, by a process of their own; the values are negative numbers. */
static void write_failure(struct output *out, uint64_t which, uint64_t ns)
{
    struct maker_operation op = {.kind = which % 2 ? HISTORY_PUT : HISTORY_GET,
                                 .key = (uint32_t)(which / 2 % out->keys)};
    if (op.kind == HISTORY_PUT) {
        op.value.present = true;
        snprintf(op.value.text, sizeof(op.value.text), "v-%" PRIu64, which);
    }
    write_event(out, &(struct maker_event){HISTORY_INVOKE, FAILING_PROCESS, ns, &op});
    write_event(out, &(struct maker_event){HISTORY_RETURN_FAIL, FAILING_PROCESS, ns, &op});
}

static void take_event(void *argument, const struct maker_event *e)
{
    struct output *out = argument;
    write_event(out, e);
    if (++out->events % FAILS_EVERY == 0) {
        fputs(out->form->nemesis, stdout);
        write_failure(out, out->events / FAILS_EVERY, e->ns);
    }
}

/* ---- arguments ---- */

[[noreturn]] static void usage(void)
{
    fprintf(stderr, "usage: history-make OPERATIONS [KEYS [values|indexes|scans|repeated|register|"
                    "appends [SEED [json|kv|edn|objects|log|dated|columns "
                    "[stale|failed|unmet]]]]]\n");
    exit(2);
}

static uint64_t number(int argc, char **argv, int which, uint64_t fallback, uint64_t max)
{
    uint64_t n = fallback;
    if (argc > which && (opt_parse_uint(argv[which], &n) != 0 || n == 0 || n > max)) {
        fprintf(stderr, "history-make: %s must be a number from 1 to %" PRIu64 "\n", argv[which],
                max);
        exit(2);
    }
    return n;
}

static const struct mix *find_mix(const char *name)
{
    for (size_t i = 0; i < sizeof(mixes) / sizeof(mixes[0]); i++)
        if (strcmp(mixes[i].name, name) == 0)
            return &mixes[i];
    usage();
}

static const struct form *find_form(const char *name, const struct mix *mix)
{
    const struct form *form = nullptr;
    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++)
        if (strcmp(forms[i].name, name) == 0)
            form = &forms[i];
    if (!form)
        usage();
    for (uint32_t kind = 0; kind < HISTORY_KINDS; kind++)
        if (mix->weights[kind] > 0 && !(form->kinds & 1U << kind)) {
            fprintf(stderr, "history-make: %s has no %s\n", name, history_kind_name(kind));
            exit(2);
        }
    return form;
}

static enum spoil find_spoil(const char *name, const struct mix *mix)
{
    for (uint32_t i = SPOIL_STALE; i < SPOIL_COUNT; i++)
        if (strcmp(spoil_names[i], name) == 0) {
            if (mix->values == 0 && mix->weights[HISTORY_BATCH] == 0)
                return (enum spoil)i;
            fprintf(stderr, "history-make: %s cannot be spoilt for certain\n", mix->name);
            exit(2);
        }
    usage();
}

int main(int argc, char **argv)
{
    if (argc < 2 || argc > 7)
        usage();
    const struct mix *mix = find_mix(argc > 3 ? argv[3] : "indexes");
    const struct form *form = find_form(argc > 5 ? argv[5] : "json", mix);
    bool scans = mix->weights[HISTORY_SCAN] > 0;
    uint32_t operations = (uint32_t)number(argc, argv, 1, 1000, UINT32_MAX / 8);
    bool small = operations < SMALL; /* the search can tell, also with what is unanswered */
    struct maker_options options = {
        .operations = operations,
        .keys = (uint32_t)number(argc, argv, 2, scans ? MAKER_ITEMS_MAX : 100,
                                 scans ? MAKER_ITEMS_MAX : 1000000),
        .seed = number(argc, argv, 4, 1, UINT64_MAX / 16),
        .processes = small ? 8 : 64,
        .unknown = small ? 30 : 10,
        .values = mix->values,
    };
    memcpy(options.weights, mix->weights, sizeof(options.weights));
    struct output out = {
        .mix = mix,
        .form = form,
        .keys = options.keys,
        .spoiler = {.spoil = argc > 6 ? find_spoil(argv[6], mix) : SPOIL_NOTHING,
                    .from = operations, /* of about twice as many events */
                    .keys = mem_calloc(options.keys, sizeof(struct spoiler_key)),
                    .victim = NOBODY},
    };
    fputs(form->head, stdout);
    history_make(&options, take_event, &out);
    fputs(form->tail, stdout);
    mem_free(out.spoiler.keys);
    if (out.spoiler.spoil != SPOIL_NOTHING && !out.spoiler.done) {
        fprintf(stderr, "history-make: no reply could be spoilt: try another SEED\n");
        return 1;
    }
    return fflush(stdout) == 0 && !ferror(stdout) ? 0 : 1;
}
