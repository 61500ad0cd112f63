/* Zero-copy buffers, mapped by both the program and the daemon. */
#define _GNU_SOURCE
#include "cpg_handle.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "ipc_protocol.h"

#define FOLDER "/dev/shm/"

/* A mapped file that holds a zc_header, a mcast_request and then the program's data. */
struct cpg_buffer {
    struct cpg_buffer *next;
    char *map;
    size_t map_size;
    uint64_t server_address; /* the daemon's id for it; 0 if the daemon lacks zero copy */
};

static void release(struct cpg_buffer *buffer)
{
    munmap(buffer->map, buffer->map_size);
    free(buffer);
}

void cpg_free_buffers(struct cpg_handle *h)
{
    while (h->buffers != NULL) {
        struct cpg_buffer *next = h->buffers->next;

        release(h->buffers);
        h->buffers = next;
    }
}

/* Create and map the file. Space is reserved now, so a full /dev/shm causes an error instead of a SIGBUS. */
static cs_error_t map_file(struct cpg_buffer *buffer, char *path)
{
    int fd = mkostemp(path, O_CLOEXEC);

    if (fd < 0)
        return CS_ERR_NO_SPACE;
    buffer->map = MAP_FAILED;
    if (posix_fallocate(fd, 0, (off_t)buffer->map_size) == 0)
        buffer->map = mmap(NULL, buffer->map_size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    if (buffer->map != MAP_FAILED)
        return CS_OK;
    unlink(path);
    return CS_ERR_NO_SPACE;
}

/* Register the buffer with the daemon, which maps and unlinks the file. */
static cs_error_t register_buffer(struct cpg_handle *h, struct cpg_buffer *buffer, const char *path)
{
    struct zc_alloc_request request = {.id = CPG_REQUEST_ZC_ALLOC, .map_size = buffer->map_size};
    struct response_header response = {0};
    struct zc_header *head = (struct zc_header *)buffer->map;
    cs_error_t result;

    memcpy(request.path_to_file, path, strlen(path));
    result = cpg_call(h, &request, sizeof request, &response, sizeof response);
    unlink(path);
    if (result == CS_ERR_NOT_SUPPORTED && response.id == CPG_RESPONSE_NONE)
        return CS_OK;
    if (result == CS_OK && head->server_address == 0)
        result = CS_ERR_LIBRARY;
    buffer->server_address = head->server_address;
    head->map_size = (int32_t)buffer->map_size;
    return result;
}

static cs_error_t allocate(cpg_handle_t handle, size_t size, void **buffer)
{
    char path[] = FOLDER CPG_ZERO_COPY_PREFIX "XXXXXX";
    struct cpg_handle *h = cpg_handle_get(handle);
    struct cpg_buffer *b = NULL;
    cs_error_t result = CS_OK;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    if (buffer == NULL || size > INT32_MAX - CPG_ZC_PAYLOAD_OFFSET)
        result = CS_ERR_INVALID_PARAM;
    else if ((b = calloc(1, sizeof *b)) == NULL)
        result = CS_ERR_NO_MEMORY;
    if (result == CS_OK) {
        b->map_size = size + CPG_ZC_PAYLOAD_OFFSET;
        result = map_file(b, path);
        if (result != CS_OK)
            free(b);
    }
    if (result == CS_OK) {
        result = register_buffer(h, b, path);
        if (result != CS_OK)
            release(b);
    }
    if (result == CS_OK) {
        *buffer = b->map + CPG_ZC_PAYLOAD_OFFSET;
        pthread_mutex_lock(&h->buffer_lock);
        b->next = h->buffers;
        h->buffers = b;
        pthread_mutex_unlock(&h->buffer_lock);
    }
    cpg_handle_put(h);
    return result;
}

/* The thread cannot be cancelled meanwhile, because the file in /dev/shm would outlive the program. */
cs_error_t cpg_zcb_alloc(cpg_handle_t handle, size_t size, void **buffer)
{
    cs_error_t result;
    int cancel_state;

    pthread_testcancel();
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    result = allocate(handle, size, buffer);
    pthread_setcancelstate(cancel_state, NULL);
    return result;
}

static struct cpg_buffer **find(struct cpg_handle *h, const void *data)
{
    struct cpg_buffer **at = &h->buffers;

    while (*at != NULL && (*at)->map + CPG_ZC_PAYLOAD_OFFSET != data)
        at = &(*at)->next;
    return at;
}

cs_error_t cpg_zcb_free(cpg_handle_t handle, void *buffer)
{
    struct zc_free_request request = {.id = CPG_REQUEST_ZC_FREE};
    struct cpg_handle *h = cpg_handle_get(handle);
    struct response_header response;
    struct cpg_buffer *b, **at;
    cs_error_t result;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    pthread_mutex_lock(&h->buffer_lock);
    at = find(h, buffer);
    b = *at;
    if (b != NULL)
        *at = b->next;
    pthread_mutex_unlock(&h->buffer_lock);
    result = CS_ERR_INVALID_PARAM;
    if (b != NULL) {
        request.map_size = b->map_size;
        request.server_address = b->server_address;
        result = CS_OK;
        if (b->server_address != 0)
            result = cpg_call(h, &request, sizeof request, &response, sizeof response);
        release(b);
    }
    cpg_handle_put(h);
    return result;
}

cs_error_t cpg_zcb_mcast_joined(cpg_handle_t handle, cpg_guarantee_t guarantee, void *msg, size_t msg_len)
{
    struct zc_execute_request request = {.id = CPG_REQUEST_ZC_EXECUTE};
    const struct iovec part = {msg, msg_len};
    struct cpg_handle *h = cpg_handle_get(handle);
    struct response_header response;
    cs_error_t result = CS_OK;
    struct cpg_buffer *b;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    /* libcpg allows 1 MiB here, but an event of that size stalls receivers that use libcpg. */
    if (msg_len > CPG_ATOMIC_MESSAGE_MAX)
        result = CS_ERR_TOO_BIG;
    pthread_mutex_lock(&h->buffer_lock);
    b = *find(h, msg);
    if (result == CS_OK && (b == NULL || msg_len > b->map_size - CPG_ZC_PAYLOAD_OFFSET))
        result = CS_ERR_INVALID_PARAM;
    if (result == CS_OK) {
        struct mcast_request *head = (struct mcast_request *)(b->map + CPG_ZC_MCAST_OFFSET);

        *head = (struct mcast_request){.id = CPG_REQUEST_MCAST,
                                       .size = (int32_t)(sizeof *head + msg_len),
                                       .guarantee = (uint32_t)guarantee,
                                       .msglen = (uint32_t)msg_len};
        request.server_address = b->server_address;
    }
    pthread_mutex_unlock(&h->buffer_lock);
    if (result == CS_OK && request.server_address != 0)
        result = cpg_call(h, &request, sizeof request, &response, sizeof response);
    else if (result == CS_OK)
        result = cpg_mcast_joined(handle, guarantee, &part, 1);
    cpg_handle_put(h);
    return result;
}
