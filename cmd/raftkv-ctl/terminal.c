/* Keeps stored bytes from controlling a terminal. Output to a pipe or a file stays exact. */
#include <ctype.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"

/* The control characters U+0080 to U+009F are C1_LEAD and a byte below C1_END in UTF-8. */
enum { DELETE = 0x7f, C1_LEAD = 0xc2, C1_END = 0xa0 };

static FILE *terminal; /* the original standard output, if it is one */
static bool lead_held; /* the last byte was C1_LEAD, and has not been passed on */

static ssize_t write_escaped(void *, const char *data, size_t bytes)
{
    for (size_t i = 0; i < bytes; i++) {
        const uint8_t byte = (uint8_t)data[i];
        const bool c1 = lead_held && byte > DELETE && byte < C1_END;
        if (lead_held && !c1)
            putc(C1_LEAD, terminal);
        lead_held = byte == C1_LEAD;
        if (c1 || byte == DELETE)
            fprintf(terminal, "\\u%04x", byte);
        else if (!lead_held)
            putc(byte, terminal);
    }
    return fflush(terminal) == 0 && !ferror(terminal) ? (ssize_t)bytes : 0;
}

/* Most commands print a node's JSON as it is, so the stream is the one place that all of it passes. The escapes leave
 * its meaning unchanged. */
void terminal_protect(void)
{
    if (!isatty(STDOUT_FILENO))
        return;
    terminal = stdout;
    FILE *filter = fopencookie(nullptr, "w", (cookie_io_functions_t){.write = write_escaped});
    if (filter && setvbuf(filter, nullptr, _IOLBF, BUFSIZ) == 0)
        stdout = filter;
}

void terminal_print(struct slice bytes)
{
    if (!terminal) {
        if (bytes.len > 0)
            fwrite(bytes.data, 1, bytes.len, stdout);
        return;
    }
    const bool text = printable_is_text(bytes);
    for (size_t i = 0; i < bytes.len; i++) {
        const uint8_t byte = bytes.data[i];
        if (byte > DELETE ? text : isprint(byte) || byte == '\n' || byte == '\t')
            putchar(byte);
        else
            printf("\\x%02x", byte);
    }
}
