/*
 * Sends one plain HTTP request for the function `http` of tests/e2e/helper.bash. It links only
 * libc, and so starts twenty times as fast as curl, whose headers and options it imitates.
 *
 *     http-send HEADERS_FILE BODY_FILE METHOD URL [-H HEADER]... [--data-binary TEXT | -d TEXT]
 *
 * It writes the reply to the two files, and prints the status and the seconds that the request
 * took. Exit status 2 means that nothing was sent because the request needs curl.
 */
#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* A server may refuse a larger body before it has read it, which only curl handles. */
enum { NEEDS_CURL = 2, BODY_BYTES_MAX = 32768, SECONDS_MAX = 60, UNTIL_CLOSED = -1 };

struct request {
    const char *method, *target, *body;
    unsigned long port;
    char **options; /* pairs of name and value, up to NULL */
};

static bool is_header(const char *line, const char *name)
{
    return strncasecmp(line, name, strlen(name)) == 0 && line[strlen(name)] == ':';
}

static bool request_parse(struct request *r, char **arguments)
{
    static const char origin[] = "http://127.0.0.1:";
    char *target;
    if (strncmp(arguments[1], origin, strlen(origin)) != 0)
        return false;
    r->method = arguments[0];
    r->port = strtoul(arguments[1] + strlen(origin), &target, 10);
    r->target = target;
    r->options = arguments + 2;
    for (const char *c = target; *c; c++)
        if (!isgraph((unsigned char)*c) || *c == '#')
            return false;
    for (char **option = r->options; *option; option += 2) {
        const char *value = option[1];
        bool is_body = strcmp(*option, "--data-binary") == 0 || strcmp(*option, "-d") == 0;
        if (!value || value[0] == '@' || strlen(value) > BODY_BYTES_MAX)
            return false;
        if (is_body && !r->body)
            r->body = value;
        else if (strcmp(*option, "-H") != 0 || !strchr(value, ':') ||
                 is_header(value, "Transfer-Encoding") || is_header(value, "Expect"))
            return false;
    }
    return target[0] == '/';
}

static void write_default(FILE *out, const struct request *r, const char *name, const char *value)
{
    for (char **option = r->options; *option; option += 2)
        if (strcmp(*option, "-H") == 0 && is_header(option[1], name))
            return;
    fprintf(out, "%s: %s\r\n", name, value);
}

static void request_write(FILE *out, const struct request *r)
{
    char text[32];
    fprintf(out, "%s %s HTTP/1.1\r\n", r->method, r->target);
    snprintf(text, sizeof(text), "127.0.0.1:%lu", r->port);
    write_default(out, r, "Host", text);
    write_default(out, r, "User-Agent", "http-send");
    write_default(out, r, "Accept", "*/*");
    for (char **option = r->options; *option; option += 2) {
        const char *value = strchr(option[1], ':');
        /* As in curl, a header without a value only removes the default. */
        if (strcmp(*option, "-H") == 0 && value && value[1 + strspn(value + 1, " \t")])
            fprintf(out, "%s\r\n", option[1]);
    }
    if (r->body) {
        snprintf(text, sizeof(text), "%zu", strlen(r->body));
        write_default(out, r, "Content-Length", text);
        write_default(out, r, "Content-Type", "application/x-www-form-urlencoded");
    }
    fprintf(out, "\r\n%s", r->body ? r->body : "");
}

static bool copy_bytes(FILE *in, FILE *out, long long count)
{
    for (int c; count != 0 && (c = getc_unlocked(in)) != EOF; count -= count > 0)
        putc_unlocked(c, out);
    return count <= 0 && !ferror(in);
}

static bool copy_chunks(FILE *in, FILE *out)
{
    char line[64];
    while (fgets(line, sizeof(line), in) && isxdigit((unsigned char)line[0])) {
        long long count = strtoll(line, nullptr, 16);
        if (!copy_bytes(in, out, count) || !fgets(line, sizeof(line), in) || line[0] != '\r')
            return false;
        if (count == 0)
            return true;
    }
    return false;
}

/* Returns the status, or 0 if the reply is malformed or not whole. */
static long reply_copy(FILE *in, FILE *headers, FILE *body, bool is_head)
{
    static char line[1 << 16];
    long long length = UNTIL_CLOSED;
    bool chunked = false;
    if (!fgets(line, sizeof(line), in) || strncmp(line, "HTTP/1.1 ", 9) != 0)
        return 0;
    long status = strtol(line + 9, nullptr, 10);
    while (fputs(line, headers) >= 0 && strcmp(line, "\r\n") != 0) {
        if (!fgets(line, sizeof(line), in))
            return 0;
        if (is_header(line, "Content-Length")) {
            char *end, *digits = line + strlen("Content-Length:");
            length = strtoll(digits, &end, 10);
            if (end == digits || length < 0 || *end != '\r')
                return 0;
        }
        chunked |= is_header(line, "Transfer-Encoding");
    }
    if (status < 200) /* no request asks for an interim reply */
        return 0;
    if (is_head || status == 204 || status == 304)
        return status;
    return (chunked ? copy_chunks(in, body) : copy_bytes(in, body, length)) ? status : 0;
}

static double now_seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

[[noreturn]] static void fail(const char *url)
{
    fprintf(stderr, "http-send: %s: %s\n", url,
            errno ? strerror(errno) : "malformed or incomplete reply");
    exit(EXIT_FAILURE);
}

int main(int argc, char **argv)
{
    static char buffer[4 * BODY_BYTES_MAX]; /* so that a request is one write */
    struct request request = {};
    if (argc < 5 || !request_parse(&request, argv + 3))
        return NEEDS_CURL;
    signal(SIGPIPE, SIG_IGN);
    alarm(SECONDS_MAX);

    double began = now_seconds();
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)request.port),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof(address)) != 0)
        fail(argv[4]);
    FILE *server = fdopen(fd, "r+"), *headers = fopen(argv[1], "w"), *body = fopen(argv[2], "w");
    if (!server || !headers || !body || setvbuf(server, buffer, _IOFBF, sizeof(buffer)) != 0)
        fail(argv[4]);
    request_write(server, &request);
    if (fflush(server) != 0)
        fail(argv[4]);
    errno = 0;
    long status = reply_copy(server, headers, body, strcmp(request.method, "HEAD") == 0);
    if (status == 0 || fclose(headers) != 0 || fclose(body) != 0 || fclose(server) != 0)
        fail(argv[4]);
    printf("%ld %.6f\n", status, now_seconds() - began);
    return EXIT_SUCCESS;
}
