/*
 * Turns a file of settings into keys: a tree in JSON or YAML, whose names are joined by slashes, or an .env file. Scalars are
 * kept as they were typed, and whatever has two plausible meanings is refused.
 */
#ifndef RAFTKV_CMD_CTL_SETTINGS_FILE_H
#define RAFTKV_CMD_CTL_SETTINGS_FILE_H

#include "cmd/raftkv-ctl/sync/key_set.h"

enum settings_format : uint8_t { SETTINGS_JSON, SETTINGS_YAML, SETTINGS_ENV };

/* Adds the keys of a text with LF line ends. Returns ERR_USAGE or ERR_TOO_LARGE, with a message that begins with the line. */
[[nodiscard]] int settings_file_read(enum settings_format format, struct slice text,
                                     struct key_set *out, struct err *err);

#endif
