/* Code shared by releases A and B of the AMF client library. */
#ifndef AIS_AMF_H
#define AIS_AMF_H

#include "amf_protocol.h"
#include "ipc_protocol.h"
#include "service.h"
#include "tracking.h"

/* The first member of the handle object in both releases. */
struct amf_client {
    struct ais_service base;
    struct ais_tracking tracking; /* tracked protection groups */
};

/* The event filter of both releases: drop notices for protection groups that are no longer tracked. */
int amf_is_wanted(void *client, void **notice, size_t *size);

/* Send a single-buffer request on a handle of either release and wait for the response. */
SaAisErrorT amf_call(uint64_t handle, void *request, size_t size, void *response, size_t response_size);

/* Send requests about a named component. An invalid name gives INVALID_PARAM. `proxy` may be NULL. */
SaAisErrorT amf_component(uint64_t handle, enum amf_request id, uint32_t callbacks, const SaNameT *component,
                          const SaNameT *proxy);
SaAisErrorT amf_ha_state(uint64_t handle, const SaNameT *component, const SaNameT *csi, uint32_t *state);
SaAisErrorT amf_report(uint64_t handle, const SaNameT *component, SaTimeT detected, uint32_t recovery);

/* Send an AMF_REQUEST_RESPONSE or AMF_REQUEST_QUIESCING_COMPLETE request. */
SaAisErrorT amf_respond(uint64_t handle, enum amf_request id, SaInvocationT invocation, SaAisErrorT error);

SaAisErrorT amf_track_stop(uint64_t handle, const SaNameT *csi);

/* Read the component name from the environment. Return NOT_EXIST if it is unset, empty or too long. */
SaAisErrorT amf_own_name(SaNameT *name);

/* Copy `listed` protection group members out of a notice or response into a new array with one spare entry,
 * which the caller frees. Return NULL if the input is too short or memory is exhausted. */
struct amf_member *amf_members(const void *from, size_t size, uint32_t listed);

#endif
