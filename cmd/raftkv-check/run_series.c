/* The progress, the reports and the exit status of raftkv-check run; see run_series.h. */
#include "cmd/raftkv-check/run_series.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "lib/base/check.h"
#include "lib/base/json_writer.h"

enum { PATH_BYTES = 4096 };

struct series {
    struct run_options options[RUN_SERIES_MAX];
    struct run_report reports[RUN_SERIES_MAX];
    char dirs[RUN_SERIES_MAX][PATH_BYTES];
    unsigned count, begun;
    bool quiet; /* standard output is for the JSON object */
};

/* The series ends at the first run that does not pass, so this has the verdict of all. */
static const struct run_report *latest(const struct series *s)
{
    return &s->reports[s->begun - 1];
}

/* ---- text ---- */

static void print_beginning(const struct run_options *o)
{
    printf("seed %" PRIu64 ": workload %s, ", o->seed, o->workload->name);
    if (o->endpoints)
        printf("nodes at %s", o->endpoints);
    else if (o->shards)
        printf("%" PRIu32 " shards of %" PRIu32 " nodes", o->shards, o->nodes);
    else
        printf("%s%" PRIu32 " nodes%s", o->mirror ? "two sites of " : "", o->nodes,
               o->runs_etcd ? " of etcd" : "");
    if (o->protocol != CLIENT_HTTP)
        printf(" by %s", o->protocol == CLIENT_ETCD ? "etcd's API" : "gRPC");
    printf(", %" PRIu32 " clients, %" PRIu32 " keys, faults:", o->clients, o->keys);
    for (unsigned i = 0; i < o->set_count; i++)
        printf(" %s", o->sets[i].name);
    if (o->hand_overs)
        printf(" kill and pause leaders during %" PRIu32 " %s\n", o->hand_overs,
               run_hand_overs_word(o));
    else
        printf("%s\n", o->set_count ? "" : " none");
    fflush(stdout);
}

static void show(void *options, const struct run_progress *p)
{
    const struct run_options *o = options;
    if (o->hand_overs)
        fprintf(stderr, "\r%" PRIu64 " of %" PRIu32 " %s", p->hand_overs, o->hand_overs,
                run_hand_overs_word(o));
    else
        fprintf(stderr, "\r%.1f of %.0f s", (double)p->elapsed_ms / 1000,
                (double)p->time_ms / 1000);
    fprintf(stderr,
            ", %" PRIu64 " operations, %" PRIu64 "/s, %" PRIu64 " unknown, %s leads term %" PRIu64
            "%s%s\x1b[K",
            p->answered, p->answered_a_s, p->unknown, p->leader[0] ? p->leader : "no node", p->term,
            *p->fault ? ", " : "", p->fault);
    fflush(stderr);
}

static void print_overall(const struct series *s)
{
    printf("overall        %s after", run_verdict_text(latest(s)->verdict));
    for (unsigned i = 0; i < s->count; i++)
        printf("%s %" PRIu64 " of %" PRIu32 " %s", i > 0 ? " and" : "",
               s->reports[i].hand_overs.done, s->options[i].hand_overs,
               run_hand_overs_word(&s->options[i]));
    putchar('\n');
}

/* ---- files ---- */

static void put_latest_page(FILE *out, const struct series *s)
{
    run_print_page(out, &s->options[s->begun - 1], latest(s));
}

static void put_latest_json(FILE *out, const struct series *s)
{
    run_print_json(JSON_TO(out), &s->options[s->begun - 1], latest(s));
}

static void put_overall_json(FILE *out, const struct series *s)
{
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "result", run_verdict_word(latest(s)->verdict), "runs", JSON_OPEN_ARRAY);
    for (unsigned i = 0; i < s->begun; i++)
        run_print_json(w, &s->options[i], &s->reports[i]);
    json_finish_line(w);
}

static int file_failed(const char *path)
{
    struct err err;
    err_errno(&err, ERR_IO, errno, "%s", path);
    return command_failed(&run_command, &err);
}

static int write_file(const char *path, void (*put)(FILE *out, const struct series *s),
                      const struct series *s)
{
    if (strcmp(path, "-") == 0) {
        put(stdout, s);
        return EXIT_DONE;
    }
    FILE *file = fopen(path, "we");
    if (!file)
        return file_failed(path);
    put(file, s);
    return fclose(file) == 0 ? EXIT_DONE : file_failed(path);
}

static int write_reports(const struct series *s, const char *dir)
{
    char path[PATH_BYTES + sizeof("/report.html")];
    snprintf(path, sizeof(path), "%s/report.html", dir);
    int status = write_file(path, put_latest_page, s);
    snprintf(path, sizeof(path), "%s/report.json", dir);
    return status == EXIT_DONE ? write_file(path, put_latest_json, s) : status;
}

/* ---- running ---- */

/* Executes the next run of the series. Returns EXIT_DONE if the run has reported any verdict. */
static int execute_next(struct series *s)
{
    struct run_options *o = &s->options[s->begun];
    struct run_report *report = &s->reports[s->begun];
    struct err err;
    if (o->report && s->count > 1) {
        snprintf(s->dirs[s->begun], PATH_BYTES, "%s/%s", o->report, run_hand_overs_word(o));
        o->report = s->dirs[s->begun];
        if (mkdir(o->report, 0777) != 0)
            return file_failed(o->report);
    }
    if (!s->quiet)
        print_beginning(o);
    o->show = isatty(STDERR_FILENO) ? show : nullptr;
    o->argument = o;
    s->begun++;
    int code = run_execute(o, report, &err);
    if (o->show)
        fprintf(stderr, "\r\x1b[K");
    if (code != 0)
        return command_failed(&run_command, &err);
    if (!s->quiet)
        run_print_text(stdout, o, report);
    if (!s->quiet && s->count > 1)
        putchar('\n');
    if (report->interrupted)
        fprintf(stderr, "raftkv-check: run: interrupted; all nodes were stopped%s\n",
                report->dir[0] ? "" : " and the directory removed");
    return o->report ? write_reports(s, o->report) : EXIT_DONE;
}

int run_series(const struct run_options *runs, unsigned count, const char *json_path)
{
    static const int exits[] = {EXIT_DONE, EXIT_VIOLATED, EXIT_INCONCLUSIVE};
    struct series s = {.count = count, .quiet = json_path && strcmp(json_path, "-") == 0};
    int status;
    ASSERT(count > 0 && count <= RUN_SERIES_MAX);
    memcpy(s.options, runs, count * sizeof(runs[0]));
    do
        status = execute_next(&s);
    while (status == EXIT_DONE && s.begun < count && latest(&s)->verdict == RUN_HOLDS);
    if (status == EXIT_DONE && count > 1 && !s.quiet)
        print_overall(&s);
    if (status == EXIT_DONE && json_path)
        status = write_file(json_path, count > 1 ? put_overall_json : put_latest_json, &s);
    if (status == EXIT_DONE)
        status = exits[latest(&s)->verdict];
    for (unsigned i = 0; i < s.begun; i++)
        run_report_release(&s.reports[i]);
    return status;
}
