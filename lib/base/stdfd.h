/*
 * Ensures that standard input, output and error are open descriptors. Otherwise, a program that
 * was started with one of them closed (`>&-`) would get that number for the next file or socket
 * that it opens, and would write its messages there.
 */
#ifndef RAFTKV_BASE_STDFD_H
#define RAFTKV_BASE_STDFD_H

#include "lib/base/err.h"

/* Call this first in main. Using a descriptor that was closed still fails with EBADF. */
int stdfd_open(struct err *err);

#endif
