/* Definitions shared by the ring's source files: libqb's header layout, the handle and the semaphore. */
#ifndef IPC_RING_INTERNAL_H
#define IPC_RING_INTERNAL_H

#include "guard.h"
#include "ring.h"

#include <errno.h>
#include <semaphore.h>
#include <stddef.h>
#include <stdint.h>

#define IPC_RING_PATH_BYTES 4096
#define IPC_RING_BASE_BYTES_MAX 248
#define IPC_RING_CHUNK_MARGIN 12u
/*
 * Marks a System V semaphore, at the offset where a sem_t holds 128 or 0.  The preceding word stays 0, so a
 * libqb client sees an empty semaphore.
 */
#define IPC_SYSV_MARK 0x56737953u

union ipc_semaphore {
    sem_t posix;
    struct {
        uint64_t zero;
        uint32_t mark;
        int32_t set;
    } sysv;
};

struct ipc_ring_header {
    uint32_t write_pt;
    uint32_t read_pt;
    uint32_t word_size;
    char hdr_path[IPC_RING_PATH_BYTES];
    char data_path[IPC_RING_PATH_BYTES];
    int32_t ref_count;
    union ipc_semaphore sem;
    int32_t user_data;
} __attribute__((aligned(8)));

#define IPC_RING_HEADER_BYTES (offsetof(struct ipc_ring_header, user_data) + 8)

#if defined(__x86_64__) && defined(__GLIBC__)
_Static_assert(offsetof(struct ipc_ring_header, ref_count) == 8204, "libqb layout");
_Static_assert(offsetof(struct ipc_ring_header, sem) == 8208, "libqb layout");
_Static_assert(offsetof(struct ipc_ring_header, user_data) == 8240, "libqb layout");
_Static_assert(IPC_RING_HEADER_BYTES == 8248, "libqb layout");
#endif

struct ipc_ring {
    struct ipc_ring_header *header;
    uint32_t *words; /* 2 * data_bytes of address space, the second half mirrors the first */
    size_t header_bytes;
    size_t data_bytes;
    uint32_t word_count;
    uint32_t max_msg_size;
    uint32_t write_pt; /* private copies of the positions; the shared ones are for the peer */
    uint32_t read_pt;
    uint32_t peeked;
    int is_peeked;
    pid_t process; /* the owner: a forked child must not close its parent's connection */
    int sysv_set; /* the System V semaphore id, or -1 for a sem_t */
    unsigned misses; /* consecutive spin-waits that found nothing */
    unsigned spins_to_skip; /* waits that skip spinning after the last miss */
    char hdr_path[IPC_RING_BASE_BYTES_MAX + 8];
    char data_path[IPC_RING_PATH_BYTES];
};

#define RING_GUARD_BEGIN(r) GUARD_BEGIN((r)->header, (r)->header_bytes, (r)->words, 2 * (r)->data_bytes)

/*
 * Runs `call` under the SIGBUS guard.  The callee has its own frame, so the jump clobbers none of its locals.
 */
#define GUARDED(type, r, call)                                                                         \
    type guarded_result;                                                                               \
    RING_GUARD_BEGIN(r);                                                                               \
    guarded_result = (call);                                                                           \
    GUARD_END();                                                                                       \
    return guarded_result

/*
 * Operations on a ring's semaphore, which is the sem_t in its header or, unless sysv_set is -1, a System V
 * semaphore.  The caller must provide the SIGBUS guard.
 */
void ipc_semaphore_probe(void);
int ipc_semaphore_init(ipc_ring *ring);
void ipc_semaphore_open(ipc_ring *ring);
int ipc_semaphore_post(ipc_ring *ring); /* -ERANGE: a System V semaphore's maximum is 32767 */
int ipc_semaphore_wait(ipc_ring *ring, int timeout_ms);
int64_t ipc_semaphore_value(ipc_ring *ring);

#endif
