/* The progress line, the verdict and the reports of a measurement; see outputs.h. */
#include "cmd/raftkv-bench/outputs.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-bench/command.h"
#include "lib/base/text_file.h"
#include "lib/bench/text.h"
#include "lib/client/auth_options.h"

enum { PATH_BYTES = 4096 };

const char *const outputs_formats[] = {"text", "json", nullptr};

/* ---- before the load ---- */

int outputs_check_file(const struct program_command *command, const char *option, const char *path)
{
    if (path && text_file_is_pipe(path) && access(path, W_OK) == 0)
        return 0; /* opening and closing the pipe would give its reader an end of file */
    FILE *file = path ? fopen(path, "ae") : nullptr;
    if (path && !file)
        return command_usage(command, "--%s: %s: %s", option, path, strerror(errno));
    if (file)
        fclose(file);
    return 0;
}

/* Refuses two options that name the same file. Must be called after outputs_check_file, which
 * creates the report files. */
static int check_files_differ(const struct outputs *o)
{
    const char *const names[] = {"key-file", "history", "csv", "hdr", "html"};
    const char *const paths[] = {o->key_file, o->history, o->csv, o->hdr, o->html};
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        for (size_t k = 0; k < i; k++)
            if (paths[i] && paths[k] && text_file_same(paths[i], paths[k]))
                return command_usage(&load_command, "--%s would overwrite the file of --%s",
                                     names[i], names[k]);
    return 0;
}

int outputs_check(const struct outputs *o)
{
    int status = outputs_check_file(&load_command, "csv", o->csv);
    if (status == 0)
        status = outputs_check_file(&load_command, "hdr", o->hdr);
    if (status == 0)
        status = outputs_check_file(&load_command, "html", o->html);
    return status == 0 ? check_files_differ(o) : status;
}

/* ---- progress and verdict ---- */

static void show(void *name, const struct bench_progress *p)
{
    char p99[TEXT_LATENCY_BYTES];
    text_latency((double)p->p99_us, p99, sizeof(p99));
    fprintf(stderr,
            "\r%s%s%s: %.0f s, %" PRIu64 " answered, %.0f/s, P99 %s, %" PRIu64 " errors, %" PRIu64
            " unknown\x1b[K",
            name ? (const char *)name : "", name ? ", " : "", p->phase, p->elapsed_s, p->answered,
            p->answered_a_s, p99, p->failed, p->unknown);
    fflush(stderr);
}

int outputs_measure(const struct bench_options *o, struct bench_report *report, struct err *err)
{
    struct bench_options shown = *o;
    shown.show = isatty(STDERR_FILENO) ? show : nullptr;
    int code = bench_execute(&shown, report, err);
    if (shown.show)
        fprintf(stderr, "\r\x1b[K");
    if (report->tls_note[0])
        fprintf(stderr, "raftkv-bench: %s\n", report->tls_note);
    if (code == 0)
        return EXIT_DONE;
    auth_options_advise(code, err);
    return command_failed(&load_command, err);
}

/* Returns true if the missing keys make the result inconclusive. YCSB's workloads are defined on
 * existing records, and an objective for reads says nothing if there was nothing to read. */
static bool explain_missed_keys(const struct bench_options *o, const struct slo_set *slo)
{
    const bool ycsb = bench_workload_is_ycsb(&o->workload);
    if (!ycsb && bench_workload_creates_keys(&o->workload))
        return false;
    fprintf(stderr, "raftkv-bench: %s\n", report_missed_keys(o));
    return ycsb || slo->count > 0;
}

static bool anything_answered(const struct bench_report *report)
{
    for (unsigned op = 0; op < BENCH_OPS; op++)
        if (report->stats.ops[op].rated > 0 || report->stats.ops[op].latency.count > 0)
            return true;
    return false;
}

static bool anything_forbidden(const struct bench_report *report)
{
    for (unsigned op = 0; op < BENCH_OPS; op++)
        if (report->stats.ops[op].errors[ERR_FORBIDDEN - ERR_FIRST_] > 0)
            return true;
    return false;
}

int outputs_judge(const struct bench_options *o, struct slo_set *slo,
                  const struct bench_report *report)
{
    enum slo_verdict verdict = slo_judge(slo, &report->stats, report->measured_us);
    if (report->preload_failed > 0)
        fprintf(stderr,
                "raftkv-bench: %" PRIu64 " writes of the preload failed, so the load may have "
                "run without their keys\n",
                report->preload_failed);
    const bool missed = report->keys_missed && explain_missed_keys(o, slo);
    if (verdict == SLO_VIOLATED)
        return EXIT_VIOLATED;
    if (report->why[0]) {
        fprintf(stderr, "raftkv-bench: %s\n", report->why);
        return EXIT_INCONCLUSIVE;
    }
    if (verdict == SLO_INCONCLUSIVE || missed)
        return EXIT_INCONCLUSIVE;
    if (anything_answered(report))
        return report->preload_failed > 0 ? EXIT_INCONCLUSIVE : EXIT_DONE;
    if (anything_forbidden(report)) {
        struct err err;
        err_set(&err, ERR_FORBIDDEN,
                "the user has no right to the keys of this load; choose others with --key-prefix "
                "('raftkv-ctl auth status' shows your rights)");
        return command_failed(&load_command, &err);
    }
    fprintf(stderr, "raftkv-bench: no request was answered during the measurement\n");
    return EXIT_UNAVAILABLE;
}

/* ---- reports ---- */

static int write_failed(const struct program_command *command, const char *path)
{
    struct err err;
    err_errno(&err, ERR_IO, errno, "%s", path);
    return command_failed(command, &err);
}

/* Opens a report file for writing. Opening a named pipe blocks until it has a reader, which may
 * never come. SIGINT and SIGTERM, which the load has blocked, are therefore unblocked first. */
static FILE *open_report(const char *path)
{
    sigset_t none;
    sigemptyset(&none);
    if (text_file_is_pipe(path))
        pthread_sigmask(SIG_SETMASK, &none, nullptr);
    return fopen(path, "we");
}

/* Closes the result of open_report, which may be NULL, and reports any failure to write the file.
 * Returns an exit status. */
static int close_report(const struct program_command *command, FILE *file, const char *path)
{
    if (!file)
        return write_failed(command, path);
    bool broken = ferror(file);
    return fclose(file) != 0 || broken ? write_failed(command, path) : EXIT_DONE;
}

typedef void print(FILE *out, const struct bench_result *r);

static int write_file(const char *path, print *what, const struct bench_result *r)
{
    if (!path)
        return EXIT_DONE;
    FILE *file = open_report(path);
    if (file)
        what(file, r);
    return close_report(&load_command, file, path);
}

static int write_hdr(const char *path, const struct bench_result *r, unsigned op)
{
    FILE *file = open_report(path);
    if (file)
        report_hdr(file, r, op);
    return close_report(&load_command, file, path);
}

int outputs_write_study(const struct program_command *command, const char *path,
                        const struct compare *c, const char *title, const char *text)
{
    if (!path)
        return EXIT_DONE;
    FILE *file = open_report(path);
    if (file)
        compare_html(file, c, title, text);
    return close_report(command, file, path);
}

/* Writes the histogram of all operations to FILE, and that of each operation to FILE.OP. */
static int write_hdrs(const char *hdr_path, const struct bench_result *r)
{
    char path[PATH_BYTES];
    int status = hdr_path ? write_hdr(hdr_path, r, BENCH_STATS_ALL) : EXIT_DONE;
    for (unsigned op = 0; hdr_path && status == EXIT_DONE && op < BENCH_OPS; op++) {
        if (r->report->stats.ops[op].latency.count == 0)
            continue;
        if (snprintf(path, sizeof(path), "%s.%s", hdr_path, bench_stats_op_name(op)) >=
            (int)sizeof(path))
            errno = ENAMETOOLONG, status = write_failed(&load_command, hdr_path);
        else
            status = write_hdr(path, r, op);
    }
    return status;
}

int outputs_write(const struct outputs *o, const struct bench_result *r)
{
    int status = write_file(o->csv, report_csv, r);
    if (status == EXIT_DONE)
        status = write_file(o->html, report_html, r);
    if (status == EXIT_DONE)
        status = write_hdrs(o->hdr, r);
    if (o->json)
        report_json(stdout, r);
    else
        report_text(stdout, r);
    return status;
}
