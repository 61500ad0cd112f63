#define _GNU_SOURCE
#include "guard.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>

#define INITIAL_EXEC __attribute__((tls_model("initial-exec")))
#define PREVIOUS_MAX 8

__thread struct ipc_guard *volatile ipc_guard_top INITIAL_EXEC;

/*
 * The previous SIGBUS handlers; the newest is tried first.  There can be several, because each copy of this
 * file in the process (aisexec_ipc._ring, libais.so) may take the signal from the other.
 */
static struct sigaction guard_previous[PREVIOUS_MAX];
static int guard_previous_count;
static pthread_mutex_t guard_lock = PTHREAD_MUTEX_INITIALIZER;

/* The fault that this thread last forwarded.  A previous handler may forward it back, or never return. */
struct forwarded {
    const void *context;
    const char *frame;
    int times;
};
static __thread struct forwarded guard_forwarded INITIAL_EXEC;

static int guard_covers(const struct ipc_guard *g, const char *address)
{
    for (int i = 0; i < 2; i++)
        if (address >= g->map[i] && address < g->map[i] + g->map_bytes[i])
            return 1;
    return 0;
}

static void guard_default(int signo, const siginfo_t *info)
{
    signal(signo, SIG_DFL);
    if (info->si_code <= 0) /* sent with kill(): no instruction will fault again */
        raise(signo);
}

/*
 * Returns how often this same fault has already reached this handler, in frames higher up the stack. `raised`
 * means that the signal is not a fault but was re-raised by a handler such as faulthandler.
 */
static int times_seen(const void *context, const char *frame, int raised)
{
    struct forwarded *last = &guard_forwarded;
    int same = last->context == context || (raised && last->context != NULL);
    int again = same && frame < last->frame;

    *last = (struct forwarded){context, frame, again ? last->times + 1 : 0};
    return last->times;
}

static void guard_handler(int signo, siginfo_t *info, void *context)
{
    struct ipc_guard *g = ipc_guard_top;
    const struct sigaction *previous;
    int seen, count;

    if (g != NULL && info->si_code > 0 && guard_covers(g, info->si_addr))
        siglongjmp(g->jump, 1);
    seen = times_seen(context, __builtin_frame_address(0), info->si_code <= 0);
    count = __atomic_load_n(&guard_previous_count, __ATOMIC_ACQUIRE);
    previous = seen < count ? &guard_previous[count - 1 - seen] : NULL;
    if (previous == NULL || previous->sa_handler == SIG_DFL) {
        guard_default(signo, info);
    } else if (previous->sa_handler == SIG_IGN) {
        if (info->si_code > 0)
            guard_default(signo, info);
    } else if (previous->sa_flags & SA_SIGINFO) {
        previous->sa_sigaction(signo, info, context);
    } else {
        previous->sa_handler(signo);
    }
    /* This store also prevents tail calls above, which would defeat the stack-depth check. */
    __atomic_store_n(&guard_forwarded.context, NULL, __ATOMIC_RELAXED);
}

/* The caller must hold guard_lock. */
static void remember(const struct sigaction *previous)
{
    int count = guard_previous_count;

    if (count == PREVIOUS_MAX || (count > 0 && guard_previous[count - 1].sa_handler == previous->sa_handler))
        return;
    guard_previous[count] = *previous;
    __atomic_store_n(&guard_previous_count, count + 1, __ATOMIC_RELEASE);
}

int ipc_guard_install(void)
{
    struct sigaction now, ours;
    int result = 0;

    pthread_mutex_lock(&guard_lock);
    if (sigaction(SIGBUS, NULL, &now) != 0) {
        result = -errno;
    } else if (!(now.sa_flags & SA_SIGINFO) || now.sa_sigaction != guard_handler) {
        memset(&ours, 0, sizeof ours);
        ours.sa_sigaction = guard_handler;
        /* NODEFER: siglongjmp leaves without unblocking, and saving the mask costs a system call. */
        ours.sa_flags = SA_SIGINFO | SA_NODEFER | SA_ONSTACK;
        sigemptyset(&ours.sa_mask);
        remember(&now);
        if (sigaction(SIGBUS, &ours, NULL) != 0)
            result = -errno;
    }
    pthread_mutex_unlock(&guard_lock);
    return result;
}

static __attribute__((noinline)) void copy_bytes(void *to, const void *from, size_t size)
{
    memcpy(to, from, size);
}

int ipc_guarded_copy(const void *map, size_t map_size, void *to, const void *from, size_t size)
{
    GUARD_BEGIN(map, map_size, NULL, 0);
    copy_bytes(to, from, size);
    GUARD_END();
    return 0;
}
