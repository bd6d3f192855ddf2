/*
 * The options --tls-ca, --tls-cert and --tls-key of the programs that contact nodes. A program puts
 * TLS_OPTIONS into its table of options, and then calls one of the functions below, before it
 * creates a client or a thread. The files apply to every connection of the process.
 */
#ifndef RAFTKV_CLIENT_TLS_OPTIONS_H
#define RAFTKV_CLIENT_TLS_OPTIONS_H

#include "lib/base/err.h"
#include "lib/base/opt.h"
#include "lib/net/tls/tls.h"

extern struct tls_files tls_options_files;

#define TLS_OPTION(option, field, text)                                                            \
    {                                                                                              \
        .name = (option),                                                                          \
        .type = OPT_STRING,                                                                        \
        .value = &tls_options_files.field,                                                         \
        .argument = "FILE",                                                                        \
        .help = (text),                                                                            \
    }
#define TLS_OPTIONS                                                                                \
    TLS_OPTION("tls-ca", ca, "trust the authorities in this file instead of the system's"),        \
        TLS_OPTION("tls-cert", cert, "certificate to present to the nodes"),                       \
        TLS_OPTION("tls-key", key, "private key of that certificate")

/* Reads the files that the options or the variables RAFTKV_TLS_CA, RAFTKV_TLS_CERT and
 * RAFTKV_TLS_KEY name. If there are any, an address without a scheme then means https. Fails with
 * ERR_USAGE if a file is unusable, or if an option was given although all `endpoints` are http. */
int tls_options_start(const char *endpoints, struct err *err);

/* For a command that makes no TLS connection: ignores the variables, but fails with ERR_USAGE if an
 * option was given. `because` completes the message. */
int tls_options_refuse(const char *because, struct err *err);

/* Whether each of the comma-separated endpoints begins with http://, so that no TLS file applies. */
bool tls_options_all_plain(const char *endpoints);

#endif
