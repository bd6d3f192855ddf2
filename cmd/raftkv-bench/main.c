/*
 * raftkv-bench: measures a cluster's throughput, latency and errors. Without a command, it runs
 * the load.
 */
#include "cmd/raftkv-bench/command.h"

static const struct program_command *const commands[] = {&compare_command, nullptr};

static const char footer[] =
    "Workloads: put, get, delete, scan, conditional, mixed, YCSB's workloads a to f, txn,\n"
    "counter, watch and lock.\n"
    "Exit codes: 0 the measurement finished and every objective was met; 2 usage; 4 the\n"
    "cluster is unavailable, or no request was answered; 6 not authorised; 9 an objective\n"
    "of --slo was violated, or compare --worse found a regression; 10 the result is\n"
    "inconclusive, or the load ended early; 70 internal error.\n";

int main(int argc, char **argv)
{
    static const struct program program = {
        .name = "raftkv-bench",
        .summary = "Puts a cluster under load and reports throughput, latency and errors.",
        .commands = commands,
        .otherwise = &load_command,
        .footer = footer,
    };
    return program_main(&program, argc, argv);
}
