/*
 * Guards accesses to memory that a peer can truncate, by turning SIGBUS into an error return. Faults at other
 * addresses go to the previous signal handler.
 */
#ifndef IPC_GUARD_H
#define IPC_GUARD_H

#include <setjmp.h>
#include <stddef.h>

/* What a guarded function returns after a fault. */
#define IPC_GUARD_FAULT (-EIDRM)

struct ipc_guard {
    sigjmp_buf jump;
    const char *map[2];
    size_t map_bytes[2];
    struct ipc_guard *outer;
};

/* initial-exec: the handler must not be the first to allocate thread-local storage. */
extern __thread struct ipc_guard *volatile ipc_guard_top __attribute__((tls_model("initial-exec")));

/*
 * Between GUARD_BEGIN and GUARD_END, a fault in either range makes the enclosing function return
 * IPC_GUARD_FAULT.  That function must not change its locals in between, so put the work in a separate
 * function.
 */
#define GUARD_BEGIN(map0, bytes0, map1, bytes1)                                                        \
    struct ipc_guard guard_frame;                                                                      \
    guard_frame.map[0] = (const char *)(map0);                                                         \
    guard_frame.map_bytes[0] = (bytes0);                                                               \
    guard_frame.map[1] = (const char *)(map1);                                                         \
    guard_frame.map_bytes[1] = (bytes1);                                                               \
    guard_frame.outer = ipc_guard_top;                                                                 \
    if (sigsetjmp(guard_frame.jump, 0)) {                                                              \
        ipc_guard_top = guard_frame.outer;                                                             \
        return IPC_GUARD_FAULT;                                                                        \
    }                                                                                                  \
    ipc_guard_top = &guard_frame;                                                                      \
    __atomic_signal_fence(__ATOMIC_SEQ_CST)

#define GUARD_END()                                                                                    \
    __atomic_signal_fence(__ATOMIC_SEQ_CST);                                                           \
    ipc_guard_top = guard_frame.outer

/* memcpy to or from the shared range [map, map + map_size).  Returns IPC_GUARD_FAULT if it was truncated. */
int ipc_guarded_copy(const void *map, size_t map_size, void *to, const void *from, size_t size);

/*
 * Installs the SIGBUS handler unless it is current.  Call this before each mapping, because another library
 * may have replaced the handler.
 */
int ipc_guard_install(void);

#endif
