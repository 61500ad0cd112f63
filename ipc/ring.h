/*
 * A libqb 2.0.6 ring buffer: a header file and a data file in shared memory, and a process-shared semaphore
 * that counts the chunks.  The data is mapped twice, back to back.  The daemon creates rings, and client
 * libraries open them.
 *
 * One process writes a ring and one process reads it.  A handle keeps a private copy of its own position and
 * range-checks the peer's, so a hostile peer can corrupt only its own connection.  If the peer truncates the
 * files, the resulting SIGBUS is caught and reported as IPC_RING_GONE.
 *
 * All functions return 0, a count, or a negative errno.  One writer thread and one reader thread may share a
 * ring, but two threads must not use the same end.
 */
#ifndef IPC_RING_H
#define IPC_RING_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

#define IPC_RING_CORRUPT (-EBADMSG) /* pointer, magic, length or semaphore out of range */
#define IPC_RING_GONE (-EIDRM)      /* the files were truncated or the semaphore was removed */

typedef struct ipc_ring ipc_ring;

/* Computes the sizes that <base>-header and <base>-data must be created with.  Fails unless base is an
 * absolute path of less than 248 bytes and max_msg_size is in range. */
int ipc_ring_file_sizes(const char *base, uint32_t max_msg_size, size_t *header_bytes, size_t *data_bytes);

/* Maps two newly created files and initialises an empty ring in them.  sysv_set is -1 for a sem_t in the
 * header, or the id of a System V semaphore, which libqb clients cannot use.  The caller keeps ownership of
 * the descriptors and the semaphore. */
int ipc_ring_init(ipc_ring **out, const char *base, uint32_t max_msg_size, uint32_t user_data,
                  int header_fd, int data_fd, int sysv_set);

/* Opens an existing ring and adds one to its ref_count.  The files are not resized. */
int ipc_ring_open(ipc_ring **out, const char *base, uint32_t max_msg_size);

/* Stores ref_count 0, unmaps the ring and frees the handle.
 * unlink_files: also remove both files.  In a forked child it only unmaps and frees. */
void ipc_ring_close(ipc_ring *ring, int unlink_files);

/*
 * Writes the parts as one chunk and posts the semaphore.  Returns -EAGAIN if the ring is full, and -EMSGSIZE
 * if the chunk exceeds max_msg_size.
 */
int ipc_ring_writev(ipc_ring *ring, const struct iovec *parts, int count);

/*
 * Waits for the next chunk and returns its length.  The chunk stays in place until ipc_ring_reclaim() or
 * ipc_ring_unpeek().  timeout_ms: negative waits indefinitely, 0 does not wait.  Returns -ETIMEDOUT on
 * timeout and -EINTR after a signal.  Read in place only if the peer is trusted; otherwise use
 * ipc_ring_take().
 */
ssize_t ipc_ring_peek(ipc_ring *ring, const void **chunk, int timeout_ms);
int ipc_ring_reclaim(ipc_ring *ring);
int ipc_ring_unpeek(ipc_ring *ring); /* undoes the peek, so the same chunk is read next */

/* Copies the peeked chunk out, guarded, and reclaims it; `size` must be what peek returned. */
int ipc_ring_take(ipc_ring *ring, void *buffer, size_t size);

/*
 * Wakes a reader that is blocked in another thread; it returns IPC_RING_CORRUPT.  Use this only just before
 * closing the ring, because it leaves the semaphore's count wrong.
 */
int ipc_ring_wake(ipc_ring *ring);

int64_t ipc_ring_pending(ipc_ring *ring); /* chunks written and not read yet */
int64_t ipc_ring_free(ipc_ring *ring);    /* bytes; a chunk needs its length + 12 */

int ipc_ring_ref_count(ipc_ring *ring, int32_t *value);
int ipc_ring_set_ref_count(ipc_ring *ring, int32_t value);
/* The header's 32-bit user data.  In a request ring it holds the flow-control level. */
int ipc_ring_user_data(ipc_ring *ring, int32_t *value);
int ipc_ring_set_user_data(ipc_ring *ring, int32_t value);

uint32_t ipc_ring_max_msg_size(const ipc_ring *ring);
int ipc_ring_is_sysv(const ipc_ring *ring);
const char *ipc_ring_path(const ipc_ring *ring); /* the path of the header file */

/* Returns the System V semaphore id recorded in a header file, or a negative number if there is none. */
int ipc_ring_sysv_set_of(int header_fd);

#endif
