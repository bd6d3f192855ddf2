/* The options of a measurement as they were given. load.c checks and combines them. */
#ifndef RAFTKV_CMD_BENCH_LOAD_OPTIONS_H
#define RAFTKV_CMD_BENCH_LOAD_OPTIONS_H

#include <stdint.h>

enum { RATE_MAX = 10000000, CLIENTS_DEFAULT = 64 };

/* A word is an index into its list. An option without a default is NULL, -1 or 0 if it is absent. */
extern struct load_options {
    const char *endpoints_text, *program_text, *ratio_text, *prefix_text, *keys_file;
    const char *value_text, *seed_text, *slo_text, *history_path;
    const char *csv_path, *hdr_path, *html_path, *clients_text, *rate_text;
    int consistency_word, order_word, target_word, arrivals_word, output_word;
    int workload_word, protocol_word;
    uint64_t local, keys_count, preload, connections, threads, watchers, repeat;
    uint64_t ramp_ms, warmup_ms, time_ms, count, timeout_ms, scan_max;
} given;

extern const char *const consistency_words[], *const workload_words[];

int run_load(int operand_count, const char *const *operands);

#endif
