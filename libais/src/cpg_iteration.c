/* Iteration over the cluster's process groups. The daemon keeps a snapshot for each iteration. */
#include "cpg_handle.h"

#include <string.h>

#include "ipc_protocol.h"

/* The object behind a cpg_iteration_handle_t, owned by the cpg_handle. */
struct iteration {
    struct ais_object object;
    uint64_t server_handle;
};

static cs_error_t check(cpg_iteration_type_t type, const struct cpg_name *group, const void *result)
{
    if (type != CPG_ITERATION_NAME_ONLY && type != CPG_ITERATION_ONE_GROUP && type != CPG_ITERATION_ALL)
        return CS_ERR_INVALID_PARAM;
    return result == NULL || (group == NULL && type == CPG_ITERATION_ONE_GROUP) ? CS_ERR_INVALID_PARAM : CS_OK;
}

cs_error_t cpg_iteration_initialize(cpg_handle_t handle, cpg_iteration_type_t iteration_type,
                                    const struct cpg_name *group,
                                    cpg_iteration_handle_t *cpg_iteration_handle)
{
    struct iteration_initialize_request request = {.id = CPG_REQUEST_ITERATION_INITIALIZE,
                                                   .iteration_type = (uint32_t)iteration_type};
    struct cpg_handle *h = cpg_handle_get(handle);
    struct iteration_initialize_response response;
    struct iteration *iteration;
    SaAisErrorT added;
    cs_error_t result;

    if (h == NULL)
        return CS_ERR_BAD_HANDLE;
    result = check(iteration_type, group, cpg_iteration_handle);
    if (result == CS_OK && group != NULL)
        result = cpg_copy_name(group, &request.group_length, request.group);
    if (result == CS_OK)
        result = cpg_call(h, &request, sizeof request, &response, sizeof response);
    if (result != CS_OK) {
        cpg_handle_put(h);
        return result;
    }
    iteration = ais_owned_make(h, AIS_KIND_CPG_ITERATION, sizeof *iteration, NULL, &added);
    if (iteration == NULL)
        return (cs_error_t)added;
    iteration->server_handle = response.iteration_handle;
    *cpg_iteration_handle = iteration->object.handle;
    ais_handle_put(iteration);
    return CS_OK;
}

cs_error_t cpg_iteration_next(cpg_iteration_handle_t handle, struct cpg_iteration_description_t *description)
{
    struct iteration_request request = {.id = CPG_REQUEST_ITERATION_NEXT};
    struct iteration *iteration = ais_handle_get(handle, AIS_KIND_CPG_ITERATION);
    struct iteration_next_response response;
    cs_error_t result;

    if (iteration == NULL)
        return CS_ERR_BAD_HANDLE;
    request.iteration_handle = iteration->server_handle;
    result = description == NULL
                 ? CS_ERR_INVALID_PARAM
                 : cpg_call(iteration->object.owner, &request, sizeof request, &response, sizeof response);
    if (result == CS_OK) {
        description->group.length = response.group_length;
        memcpy(description->group.value, response.group, sizeof response.group);
        description->nodeid = response.nodeid;
        description->pid = response.pid;
    }
    ais_handle_put(iteration);
    return result;
}

cs_error_t cpg_iteration_finalize(cpg_iteration_handle_t handle)
{
    struct iteration_request request = {.id = CPG_REQUEST_ITERATION_FINALIZE};
    struct iteration *iteration = ais_handle_get(handle, AIS_KIND_CPG_ITERATION);
    struct response_header response;
    cs_error_t result = CS_ERR_BAD_HANDLE;

    if (iteration == NULL)
        return CS_ERR_BAD_HANDLE;
    request.iteration_handle = iteration->server_handle;
    if (ais_handle_remove(iteration))
        result = cpg_call(iteration->object.owner, &request, sizeof request, &response, sizeof response);
    ais_handle_put(iteration);
    return result;
}
