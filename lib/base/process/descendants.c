/* Finds the descendants of a process in /proc, and signals them; see guard.h. */
#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/base/process/guard.h"

struct process {
    pid_t pid, parent, group;
    bool is_zombie, is_guard;
};

/* The file begins with "PID (NAME) STATE PARENT GROUP", and NAME may contain any character. */
static bool read_process(pid_t pid, struct process *out)
{
    char path[32], text[256] = "";
    snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    char *at = read(fd, text, sizeof(text) - 1) > 0 ? strrchr(text, ')') : nullptr;
    close(fd);
    if (!at || strlen(at) < 4)
        return false;
    *out = (struct process){.pid = pid,
                            .is_zombie = at[2] == 'Z',
                            .is_guard = strstr(text, "(" GUARD_NAME ")") != nullptr};
    out->parent = (pid_t)strtol(at + 3, &at, 10);
    out->group = (pid_t)strtol(at, nullptr, 10);
    return true;
}

/* The numbers in a /proc of another PID namespace would name the wrong processes. */
static bool proc_is_ours(void)
{
    char self[16] = "";
    return readlink("/proc/self", self, sizeof(self) - 1) > 0 &&
           strtol(self, nullptr, 10) == getpid();
}

static size_t list_processes(struct process **out)
{
    size_t count = 0, space = 256;
    DIR *proc = proc_is_ours() ? opendir("/proc") : nullptr;
    *out = mem_calloc(space, sizeof(**out));
    if (!proc)
        return 0;
    for (const struct dirent *entry; (entry = readdir(proc)) != nullptr;) {
        pid_t pid = (pid_t)strtol(entry->d_name, nullptr, 10);
        count += pid > 0 && read_process(pid, &(*out)[count]);
        if (count == space) {
            space *= 2;
            *out = mem_realloc(*out, space * sizeof(**out));
        }
    }
    closedir(proc);
    return count;
}

/* Moves the descendants to the front, parents before their children, and returns their number. */
static size_t select_descendants(struct process *all, size_t count, pid_t ancestor,
                                 bool with_guards)
{
    size_t found = 0;
    for (size_t next = 0; next <= found; next++) {
        pid_t parent = next == 0 ? ancestor : all[next - 1].pid;
        for (size_t i = found; i < count; i++) {
            const struct process p = all[i];
            if (p.parent == parent && (with_guards || !p.is_guard)) {
                all[i] = all[found];
                all[found++] = p;
            }
        }
    }
    return found;
}

/* A process that is stopped acts on a signal only when it is continued. */
static bool deliver(pid_t target, int signal_number)
{
    bool sent = kill(target, signal_number) == 0;
    if (sent && signal_number != SIGKILL)
        kill(target, SIGCONT);
    return sent;
}

void descendants_signal_outside(pid_t ancestor, pid_t group, int signal_number)
{
    struct process *all;
    size_t count = list_processes(&all);
    count = select_descendants(all, count, ancestor, false);
    for (const struct process *p = all; p < all + count; p++)
        if (p->group != group)
            deliver(p->pid, signal_number);
    mem_free(all);
}

size_t descendants_signal(pid_t ancestor, pid_t known, int signal_number)
{
    struct process *all;
    const bool kills = signal_number == SIGKILL;
    if (known != 0 && kills)
        deliver(known, SIGKILL);
    size_t count = list_processes(&all), living = 0;
    count = select_descendants(all, count, ancestor, kills);
    /* A handler runs only after the search, so the processes with which it cleans up are spared. */
    if (known != 0 && !kills)
        deliver(known, signal_number);
    for (const struct process *p = all; p < all + count; p++)
        if (kills || known == 0 || (p->pid != known && p->group != -known))
            living += deliver(p->pid, signal_number) && !p->is_zombie;
    mem_free(all);
    return living;
}
