#include "cmd/raftkv-ctl/spool.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/queue.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/mem.h"

/* The limit of the waiting output. The output stays in memory, because values may be secrets that
 * must not reach a disk. */
constexpr size_t SPOOL_BYTES_MAX = 256 << 20;

struct chunk {
    STAILQ_ENTRY(chunk) link;
    size_t len;
    char bytes[];
};

static struct {
    /* The former `stdout`, which only the writer uses; NULL unless the spool has begun. */
    FILE *out;
    bool is_direct; /* the output has no reader, and `stdout` has got `buffer` */
    pthread_t writer;
    pthread_mutex_t lock; /* protects the following fields */
    pthread_cond_t changed;
    STAILQ_HEAD(, chunk) chunks;
    size_t bytes;
    bool ended, failed;
    char buffer[64 << 10]; /* of the new `stdout` */
} spool = {.lock = PTHREAD_MUTEX_INITIALIZER,
           .changed = PTHREAD_COND_INITIALIZER,
           .chunks = STAILQ_HEAD_INITIALIZER(spool.chunks)};

static ssize_t add_chunk(void *, const char *data, size_t len)
{
    struct chunk *chunk = mem_alloc(sizeof(*chunk) + len);
    chunk->len = len;
    memcpy(chunk->bytes, data, len);
    pthread_mutex_lock(&spool.lock);
    while (spool.bytes >= SPOOL_BYTES_MAX)
        pthread_cond_wait(&spool.changed, &spool.lock);
    STAILQ_INSERT_TAIL(&spool.chunks, chunk, link);
    spool.bytes += len;
    const bool failed = spool.failed;
    pthread_cond_signal(&spool.changed);
    pthread_mutex_unlock(&spool.lock);
    return failed ? 0 : (ssize_t)len;
}

static void *write_chunks(void *)
{
    pthread_mutex_lock(&spool.lock);
    while (!spool.ended || !STAILQ_EMPTY(&spool.chunks)) {
        struct chunk *chunk = STAILQ_FIRST(&spool.chunks);
        if (!chunk) {
            pthread_cond_wait(&spool.changed, &spool.lock);
            continue;
        }
        STAILQ_REMOVE_HEAD(&spool.chunks, link);
        pthread_mutex_unlock(&spool.lock);
        const bool failed = ferror(spool.out) ||
                            fwrite(chunk->bytes, 1, chunk->len, spool.out) < chunk->len ||
                            fflush(spool.out) != 0;
        pthread_mutex_lock(&spool.lock);
        spool.failed = failed;
        spool.bytes -= chunk->len;
        mem_free(chunk);
        pthread_cond_signal(&spool.changed);
    }
    pthread_mutex_unlock(&spool.lock);
    return nullptr;
}

static bool has_reader(void)
{
    struct stat status;
    return isatty(STDOUT_FILENO) || (fstat(STDOUT_FILENO, &status) == 0 &&
                                     (S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode)));
}

/* If the stream or the thread cannot be created, the command writes directly. Its result is the
 * same, but a slow reader can make it fail. */
void spool_begin(void)
{
    if (spool.out || spool.is_direct)
        return;
    spool.is_direct = !has_reader();
    if (spool.is_direct) {
        setvbuf(stdout, spool.buffer, _IOFBF, sizeof(spool.buffer));
        return;
    }
    FILE *in = fopencookie(nullptr, "w", (cookie_io_functions_t){.write = add_chunk});
    if (!in)
        return;
    setvbuf(in, spool.buffer, isatty(STDOUT_FILENO) ? _IOLBF : _IOFBF, sizeof(spool.buffer));
    spool.out = stdout;
    spool.ended = false;
    if (pthread_create(&spool.writer, nullptr, write_chunks, nullptr) == 0) {
        stdout = in;
    } else {
        spool.out = nullptr;
        fclose(in);
    }
}

void spool_end(void)
{
    if (!spool.out)
        return;
    fclose(stdout);
    pthread_mutex_lock(&spool.lock);
    spool.ended = true;
    pthread_cond_signal(&spool.changed);
    pthread_mutex_unlock(&spool.lock);
    pthread_join(spool.writer, nullptr);
    stdout = spool.out;
    spool.out = nullptr;
}
