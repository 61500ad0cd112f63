/*
 * Extended virtual synchrony (EVS): group messages and Totem configuration changes, delivered in the same
 * order on all nodes. This is the interface of corosync 1's libevs.
 */
#ifndef COROSYNC_EVS_H_DEFINED
#define COROSYNC_EVS_H_DEFINED

#include <inttypes.h>
#include <netinet/in.h>
#include <stddef.h>
#include <sys/uio.h>

#include "corosync/corotypes.h"
#include "corosync/hdb.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef uint64_t evs_handle_t;

/* The first three all give total order. A safe message is delivered only after every member has received
 * it. */
typedef enum { EVS_TYPE_UNORDERED, EVS_TYPE_FIFO, EVS_TYPE_AGREED, EVS_TYPE_SAFE } evs_guarantee_t;

#define TOTEMIP_ADDRLEN (sizeof(struct in6_addr))

/* A group name. All 32 bytes are significant. */
struct evs_group {
    char key[32];
};

struct evs_ring_id {
    unsigned int nodeid;
    unsigned long long seq;
};

/* `msg` is valid only until the callback returns. */
typedef void (*evs_deliver_fn_t)(hdb_handle_t handle, unsigned int nodeid, const void *msg, size_t msg_len);

/* Each membership change causes two calls with the same ring id. The first reports the transitional
 * configuration (the members that come from this node's old ring), the second the regular configuration (all
 * members of the new ring). */
typedef void (*evs_confchg_fn_t)(hdb_handle_t handle, const unsigned int *member_list,
                                 size_t member_list_entries, const unsigned int *left_list,
                                 size_t left_list_entries, const unsigned int *joined_list,
                                 size_t joined_list_entries, const struct evs_ring_id *ring_id);

typedef struct {
    evs_deliver_fn_t evs_deliver_fn;
    evs_confchg_fn_t evs_confchg_fn;
} evs_callbacks_t;

/* Connect to the daemon. The first callback reports the current configuration. */
cs_error_t evs_initialize(evs_handle_t *handle, evs_callbacks_t *callbacks);
cs_error_t evs_finalize(evs_handle_t handle);

/* Get a descriptor for poll() that is readable while evs_dispatch() has events to deliver. */
cs_error_t evs_fd_get(evs_handle_t handle, int *fd);
cs_error_t evs_context_get(evs_handle_t handle, void **context);
cs_error_t evs_context_set(evs_handle_t handle, void *context);
cs_error_t evs_dispatch(evs_handle_t handle, cs_dispatch_flags_t dispatch_types);

/* Start or stop receiving the messages of these groups. A call takes effect for all groups or for none. */
cs_error_t evs_join(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt);
cs_error_t evs_leave(evs_handle_t handle, const struct evs_group *groups, size_t group_cnt);

/* Send to all groups that the handle has joined. After CS_ERR_TRY_AGAIN nothing was sent; retry shortly. */
cs_error_t evs_mcast_joined(evs_handle_t handle, evs_guarantee_t guarantee, const struct iovec *iovec,
                            unsigned int iov_len);

/* Send to the given groups, joined or not. A receiver in several of them gets the message once. */
cs_error_t evs_mcast_groups(evs_handle_t handle, evs_guarantee_t guarantee, const struct evs_group *groups,
                            size_t group_cnt, const struct iovec *iovec, unsigned int iov_len);

/* *member_list_entries is the capacity of member_list on input, and the number of entries stored on output. */
cs_error_t evs_membership_get(evs_handle_t handle, unsigned int *local_nodeid, unsigned int *member_list,
                              size_t *member_list_entries);

#ifdef __cplusplus
}
#endif

#endif
