/* The object behind a cpg_handle_t, shared by the cpg*.c files. */
#ifndef AIS_CPG_HANDLE_H
#define AIS_CPG_HANDLE_H

#include <pthread.h>

#include "client.h"
#include "cpg.h"
#include "cpg_protocol.h"

/* Hide these functions: their names match the exported pattern cpg_*. */
#pragma GCC visibility push(hidden)

struct cpg_fragments;
struct cpg_buffer;

struct cpg_handle {
    struct ais_object object;
    struct ais_connection *connection;
    cpg_model_v1_data_t model;
    void *context;                   /* atomic */
    pthread_mutex_t long_lock;       /* keeps the fragments of two long messages from interleaving */
    pthread_mutex_t buffer_lock;     /* protects `buffers` */
    struct cpg_buffer *buffers;      /* zero-copy buffers */
    struct cpg_fragments *fragments; /* messages being reassembled; protected by the event lock */
};

struct cpg_handle *cpg_handle_get(cpg_handle_t handle);
void cpg_handle_put(struct cpg_handle *handle);

/* Send a request that is a single structure and wait for its fixed-size response. */
cs_error_t cpg_call(struct cpg_handle *handle, void *request, size_t request_size, void *response,
                    size_t response_size);

/* Copy a group name into a request. Return INVALID_PARAM for NULL, or NAME_TOO_LONG. */
cs_error_t cpg_copy_name(const struct cpg_name *from, uint32_t *length, uint8_t *value);

ais_filter_fn cpg_collect_fragments; /* its context is the cpg_handle */
void cpg_free_fragments(struct cpg_handle *handle);
void cpg_free_buffers(struct cpg_handle *handle);

#pragma GCC visibility pop

#endif
