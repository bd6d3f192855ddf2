#include "cmd/raftkv-ctl/undo/shell_command.h"

#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/ctl.h"

static void print_word(const char *word)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789%+,-./:=@_";
    bool is_text = printable_is_text(slice_str(word));
    if (*word && word[strspn(word, plain)] == '\0') {
        fputs(word, stderr);
        return;
    }
    for (const char *at = word; *at; at++)
        is_text &= (uint8_t)*at >= ' ' && *at != 0x7f;
    fputs(is_text ? "'" : "$'", stderr);
    for (const char *at = word; *at; at++)
        if (is_text && *at == '\'')
            fputs("'\\''", stderr);
        else
            fprintf(stderr, is_text || strchr(plain, *at) ? "%c" : "\\x%02x", (uint8_t)*at);
    fputc('\'', stderr);
}

void shell_command_add(const char *word)
{
    fputc(' ', stderr);
    print_word(word);
}

void shell_command_begin(void)
{
    const bool names_cluster = program_option_given("context") || program_option_given("endpoints");
    /* The option --context would also override the credentials of the environment. */
    if (!names_cluster && confirm_context)
        fprintf(stderr, "RAFTKV_CONTEXT=%s ", confirm_context);
    print_word(*program_arguments());
    if (!names_cluster && !confirm_context) {
        shell_command_add("--endpoints");
        shell_command_add(confirm_endpoints);
    }
}

static bool is_connection_option(const char *word)
{
    static const char *const names[] = {"--context",       "--endpoints",  "--user",
                                        "--password-file", "--token-file", "--tls-ca",
                                        "--tls-cert",      "--tls-key"};
    const struct slice name = slice_of(word, strcspn(word, "="));
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (slice_compare(name, slice_str(names[i])) == 0)
            return program_option_given(names[i] + 2) && !operand_is_literal(word);
    return false;
}

void shell_command_add_connection(void)
{
    for (char *const *word = program_arguments() + 1; *word; word++) {
        if (!is_connection_option(*word))
            continue;
        shell_command_add(*word);
        if (!strchr(*word, '=') && word[1])
            shell_command_add(*++word);
    }
}
