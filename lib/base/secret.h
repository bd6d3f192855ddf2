/* Tokens, and the handling of secrets in memory. */
#ifndef RAFTKV_BASE_SECRET_H
#define RAFTKV_BASE_SECRET_H

#include <stdbool.h>
#include <stddef.h>

/* Compares in a time that depends only on `len`. */
bool secret_equal(const void *a, const void *b, size_t len);

#endif
