/*
 * slow_sync FILE COMMAND...: run COMMAND, and give each of its fsync and fdatasync calls a duration.
 *
 * FILE holds a `struct shared`. The calls only wait, and sync nothing, so the machine's disk does not matter.
 * A seccomp filter intercepts them, because Go programs bypass the C library. COMMAND keeps this process's id.
 * It needs root and Linux 5.19.
 *
 * Libraries:
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sched.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define CALLS_MAX 256   /* Further calls wait in the kernel. */
#define SLEEP_MAX 50000 /* A changed duration applies after at most this many microseconds. */

struct shared {
    uint32_t microseconds;
    uint32_t calls;
};

struct call {
    uint64_t id;
    int64_t began;
};

static int64_t now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * INT64_C(1000000) + time.tv_nsec / 1000;
}

/* Return a descriptor that reports the syncs of this process and of its future children. */
static int intercept_syncs(void)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = { sizeof code / sizeof *code, code };
    /* As with a real disk, only a fatal signal ends the wait. */
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
    if (listener < 0)
        err(1, "cannot intercept fsync, which needs root and Linux 5.19");
    return listener;
}

/* Complete each call when its time is over, until the command has exited. */
static void serve(int listener, pid_t command, volatile struct shared *shared)
{
    struct call calls[CALLS_MAX];
    unsigned completed = 0, received = 0;
    while (getppid() == command) {
        struct call *oldest = &calls[completed % CALLS_MAX];
        int64_t left = completed == received ? SLEEP_MAX : oldest->began + shared->microseconds - now();
        if (left <= 0) {
            ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &(struct seccomp_notif_resp){ .id = oldest->id });
            completed++;
            continue;
        }
        struct pollfd ready = { .fd = listener, .events = received - completed < CALLS_MAX ? POLLIN : 0 };
        struct timespec timeout = { .tv_nsec = 1000 * (left < SLEEP_MAX ? left : SLEEP_MAX) };
        struct seccomp_notif call = { 0 };
        if (ppoll(&ready, 1, &timeout, NULL) > 0 && ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0) {
            calls[received++ % CALLS_MAX] = (struct call){ call.id, now() };
            __atomic_add_fetch(&shared->calls, 1, __ATOMIC_RELAXED);
        }
    }
}

int main(int argc, char **argv)
{
    if (argc < 3)
        errx(2, "usage: slow_sync FILE COMMAND...");
    int file = open(argv[1], O_RDWR | O_CLOEXEC);
    if (file < 0)
        err(1, "cannot open %s", argv[1]);
    struct shared *shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED)
        err(1, "cannot map %s", argv[1]);

    int listener = intercept_syncs();
    pid_t command = getpid();
    pid_t server = fork();
    if (server < 0)
        err(1, "cannot fork");
    if (server > 0) {
        execvp(argv[2], argv + 2);
        err(1, "cannot run %s", argv[2]);
    }
    /* A disk does not wait for a CPU. Without this priority, the durations are only less exact. */
    sched_setscheduler(0, SCHED_RR, &(struct sched_param){ .sched_priority = sched_get_priority_max(SCHED_RR) });
    serve(listener, command, shared);
    return 0;
}
