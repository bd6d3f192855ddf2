/* The writing of the inputs with which the fuzzers begin. */
#ifndef RAFTKV_TESTS_FUZZ_SEEDS_H
#define RAFTKV_TESTS_FUZZ_SEEDS_H

#include "lib/base/buf.h"

extern const char *seeds_directory;
extern bool seeds_failed;

/* The following seeds belong to the fuzzer of this name. */
void seeds_begin(const char *name);
/* Each writes one input, whose first byte is `choice`. seed_buf also clears the buffer. */
void seed(char choice, const void *bytes, size_t len);
void seed_text(char choice, const char *text);
void seed_buf(char choice, struct buf *b);

void archive_seeds(struct buf *b);
void etcd_seeds(struct buf *b);

#endif
