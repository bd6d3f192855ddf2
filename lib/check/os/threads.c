/* Threads as coroutines, and the scheduler that runs them in the order of their times to wake. */
#include <errno.h>
#include <link.h>
#include <stddef.h>
#include <sys/mman.h>

#include "lib/base/check.h"
#include "lib/check/os/os_internal.h"

enum { THREADS_MAX = 4096, STACK_BYTES = 4 << 20, GUARD_BYTES = 64 << 10, PREEMPT_ODDS = 200 };

/* AddressSanitizer must be told of each change of the stack. */
[[gnu::weak]] void fiber_leave(void **saved, const void *stack,
                               size_t size) __asm__("__sanitizer_start_switch_fiber");
[[gnu::weak]] void fiber_arrive(void *saved, const void **stack,
                                size_t *size) __asm__("__sanitizer_finish_switch_fiber");

struct os_state os;

static struct os_thread *heap[THREADS_MAX + 1]; /* from 1 */
static size_t heap_count;
static ucontext_t outside;
static const void *outside_stack;
static size_t outside_bytes;
/* The thread-local variables of this program. Those of libraries are shared, because no thread yields in a library
 * while it needs them. */
static char *locals, *initial_locals;
static size_t locals_bytes;

/* ---- the heap ---- */

static bool precedes(const struct os_thread *a, const struct os_thread *b)
{
    return a->wake_at != b->wake_at ? a->wake_at < b->wake_at : a->number < b->number;
}

static void put(struct os_thread *t, size_t place)
{
    heap[place] = t;
    t->place = place;
}

static void settle(struct os_thread *t, size_t place)
{
    for (; place > 1 && precedes(t, heap[place / 2]); place /= 2)
        put(heap[place / 2], place);
    for (size_t child; (child = 2 * place) <= heap_count; place = child) {
        child += child < heap_count && precedes(heap[child + 1], heap[child]);
        if (!precedes(heap[child], t))
            break;
        put(heap[child], place);
    }
    put(t, place);
}

static void unschedule(struct os_thread *t)
{
    size_t place = t->place;
    if (place > 0 && place <= --heap_count)
        settle(heap[heap_count + 1], place);
    t->place = 0;
}

void thread_wake(struct os_thread *t, uint64_t at)
{
    if (!t || t->ended || t == os.current || at == OS_NEVER || (t->place && t->wake_at <= at))
        return;
    bool rare = prng_chance(&t->prng, 1, PREEMPT_ODDS);
    at = os_later(at, os.now) + 1 +
         prng_below(&t->prng, 1 + (rare ? os.options.preempt_us : os.options.wake_us));
    if (t->place && t->wake_at <= at)
        return;
    ASSERT(heap_count < THREADS_MAX);
    t->wake_at = at;
    settle(t, t->place ? t->place : ++heap_count);
}

/* ---- switching ---- */

void trace_add(uint64_t number)
{
    os.trace = (os.trace ^ number) * UINT64_C(0x9e3779b97f4a7c15);
    os.trace ^= os.trace >> 29;
}

static struct os_thread *take_next(void)
{
    for (;;) {
        ASSERT(heap_count > 0); /* a thread of the supervisor always has a deadline */
        struct os_thread *t = heap[1];
        unschedule(t);
        os.now = os_later(os.now, t->wake_at);
        if (t->process->paused_until <= os.now)
            return t;
        thread_wake(t, t->process->paused_until);
    }
}

static void switch_to_next(struct os_thread *from, ucontext_t *context)
{
    int errnum = errno;
    void *saved = nullptr;
    struct os_thread *to = take_next();
    trace_add(os.now << 16 ^ to->number);
    os.current = to;
    if (to == from)
        return;
    if (from)
        os_copy(from->locals, locals, locals_bytes);
    os_copy(locals, to->locals, locals_bytes);
    process_enter(to->process);
    if (fiber_leave)
        fiber_leave(from && from->ended ? nullptr : &saved, to->stack, STACK_BYTES);
    swapcontext(context, &to->context);
    if (fiber_arrive)
        fiber_arrive(saved, nullptr, nullptr);
    errno = errnum;
}

void thread_block(uint64_t until)
{
    struct os_thread *t = os.current;
    os.current = nullptr;
    thread_wake(t, until);
    switch_to_next(t, &t->context);
}

/* ---- the life of a thread ---- */

void thread_abandon(struct os_thread *t)
{
    t->ended = true;
    unschedule(t);
    LIST_REMOVE(t, link);
}

static void thread_main(void)
{
    struct os_thread *t = os.current;
    if (fiber_arrive)
        fiber_arrive(nullptr, outside_stack ? nullptr : &outside_stack,
                     outside_stack ? nullptr : &outside_bytes);
    t->run(t->argument);
    thread_abandon(t);
    os_notify(t);
    thread_block(OS_NEVER);
}

struct os_thread *thread_start(struct os_process *p, void *(*run)(void *), void *argument)
{
    static uint64_t count;
    struct os_thread *t = os_alloc(sizeof(*t));
    t->process = p;
    t->number = ++count;
    t->run = run;
    t->argument = argument;
    prng_seed(&t->prng, os.current ? prng_next(&os.current->prng) : os.options.seed);
    t->locals = os_alloc(locals_bytes);
    os_copy(t->locals, initial_locals, locals_bytes);
    t->stack = mmap(nullptr, STACK_BYTES, PROT_READ | PROT_WRITE,
                    MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_STACK, -1, 0);
    ASSERT(t->stack != MAP_FAILED && mprotect(t->stack, GUARD_BYTES, PROT_NONE) == 0);
    getcontext(&t->context);
    t->context.uc_stack = (stack_t){.ss_sp = t->stack, .ss_size = STACK_BYTES};
    makecontext(&t->context, thread_main, 0);
    LIST_INSERT_HEAD(&p->threads, t, link);
    thread_wake(t, os.now);
    return t;
}

struct start {
    void (*run)(void *);
    void *argument;
};

static void *run_start(void *argument)
{
    const struct start *s = argument;
    s->run(s->argument);
    return nullptr;
}

void os_thread(void (*run)(void *), void *argument)
{
    struct start *s = os_alloc(sizeof(*s));
    *s = (struct start){run, argument};
    thread_start(os_process(), run_start, s);
}

/* ---- waiting ---- */

uint64_t os_now(void)
{
    return os.now;
}

uint64_t os_trace(void)
{
    return os.trace;
}

void os_sleep_until(uint64_t at)
{
    while (os.now < at)
        thread_block(at);
}

void os_sleep(uint64_t us)
{
    os_sleep_until(os.now + us);
}

void os_preempt(void)
{
    if (os.options.preempt_us > 0 && prng_chance(&os.current->prng, 1, PREEMPT_ODDS))
        os_sleep(os_draw(os.options.preempt_us));
}

bool os_await(const void *address, uint64_t until)
{
    struct os_thread *t = os.current;
    t->awaited = address;
    while (t->awaited && os.now < until)
        thread_block(until);
    bool notified = !t->awaited;
    t->awaited = nullptr;
    return notified;
}

void thread_notify(const struct os_process *p, const void *address, bool all)
{
    struct os_thread *t;
    LIST_FOREACH(t, &p->threads, link)
    {
        if (t->awaited != address)
            continue;
        t->awaited = nullptr;
        thread_wake(t, os.now);
        if (!all)
            return;
    }
}

void os_notify(const void *address)
{
    thread_notify(os_process(), address, true);
}

void os_notify_supervisor(const void *address)
{
    thread_notify(process_supervisor(), address, true);
}

/* ---- the whole run ---- */

/* The first object is the program itself. */
static int find_locals(struct dl_phdr_info *object, size_t, void *)
{
    locals = object->dlpi_tls_data;
    for (size_t i = 0; i < object->dlpi_phnum; i++)
        if (object->dlpi_phdr[i].p_type == PT_TLS)
            locals_bytes = object->dlpi_phdr[i].p_memsz;
    return 1;
}

static void *run_first(void *first)
{
    (*(void (**)(void))first)();
    os_halt();
}

void os_run(const struct os_options *options, struct os_program *libraries, void (*first)(void))
{
    os.options = *options;
    os.libraries = libraries;
    dl_iterate_phdr(find_locals, nullptr);
    initial_locals = os_alloc(locals_bytes);
    os_copy(initial_locals, locals, locals_bytes);
    clocks_start();
    thread_start(process_supervisor(), run_first, &first);
    switch_to_next(nullptr, &outside);
}

void os_halt(void)
{
    process_enter(process_supervisor());
    os.current = nullptr;
    if (fiber_leave)
        fiber_leave(nullptr, outside_stack, outside_bytes);
    setcontext(&outside);
    unreachable();
}
