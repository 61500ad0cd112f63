#include "service.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "ipc_protocol.h"

#define RELEASE 'B'
#define MAJOR 1
#define MINOR 1

/* No response can arrive within a shorter timeout, so the default replaces it. */
#define TIMEOUT_MIN SA_TIME_ONE_MILLISECOND
#define TIMEOUT_DEFAULT (10 * SA_TIME_ONE_SECOND)

static void free_service(struct ais_service *service)
{
    if (service->type->clean != NULL)
        service->type->clean(service);
    free(service);
}

static void destroy(struct ais_object *object)
{
    struct ais_service *service = (struct ais_service *)object;

    ais_disconnect(service->connection);
    free_service(service);
}

static SaAisErrorT open_version(const struct ais_service_type *type, uint64_t *handle, const void *callbacks,
                                unsigned char major)
{
    struct ais_service *service;
    SaAisErrorT result;

    if (handle == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = calloc(1, type->size);
    if (service == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    service->type = type;
    service->major = major;
    if (callbacks != NULL)
        memcpy((char *)service + type->callbacks, callbacks, type->callbacks_size);
    if (type->prepare != NULL)
        type->prepare(service);
    result = ais_connect(&service->connection, type->name, SA_AIS_ERR_TRY_AGAIN);
    if (result != SA_AIS_OK) {
        free_service(service);
        return result;
    }
    if (type->event_filter != NULL)
        ais_set_filter(service->connection, type->event_filter, service);
    result = ais_handle_add(&service->object, type->kind, destroy);
    if (result != SA_AIS_OK)
        destroy(&service->object);
    else
        *handle = service->object.handle;
    return result;
}

SaAisErrorT ais_service_open(const struct ais_service_type *type, uint64_t *handle, const void *callbacks)
{
    return open_version(type, handle, callbacks, MAJOR);
}

SaAisErrorT ais_service_initialize(const struct ais_service_type *type, uint64_t *handle, const void *callbacks,
                                   SaVersionT *version)
{
    unsigned char asked = version != NULL ? version->majorVersion : 0;
    SaAisErrorT result;

    if (handle == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    result = ais_version(version, RELEASE, type->major != 0 ? type->major : MAJOR,
                         type->minor != 0 ? type->minor : MINOR);
    return result == SA_AIS_OK ? open_version(type, handle, callbacks, asked) : result;
}

SaAisErrorT ais_service_selection_object(const struct ais_service_type *type, uint64_t handle,
                                         SaSelectionObjectT *object)
{
    struct ais_service *service;

    if (object == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(handle, type->kind);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    *object = (SaSelectionObjectT)ais_fd(service->connection);
    ais_handle_put(service);
    return SA_AIS_OK;
}

SaAisErrorT ais_service_dispatch(const struct ais_service_type *type, uint64_t handle, SaDispatchFlagsT flags)
{
    struct ais_service *service = ais_handle_get(handle, type->kind);
    SaAisErrorT result;

    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    pthread_cleanup_push(ais_handle_put, service);
    result = ais_dispatch(service->connection, flags, type->on_event, service);
    pthread_cleanup_pop(1);
    return result;
}

SaAisErrorT ais_service_finalize(const struct ais_service_type *type, uint64_t handle)
{
    struct ais_service *service = ais_handle_get(handle, type->kind);
    SaAisErrorT result = SA_AIS_ERR_BAD_HANDLE;

    if (service == NULL)
        return result;
    if (ais_handle_remove(service)) {
        ais_shut_and_wait(service->connection, FINALIZE_TIMEOUT);
        if (type->invalidate != NULL)
            type->invalidate(service);
        result = SA_AIS_OK;
    }
    ais_handle_put(service);
    return result;
}

SaTimeT ais_effective_timeout(SaTimeT timeout)
{
    return timeout < (SaTimeT)TIMEOUT_MIN ? (SaTimeT)TIMEOUT_DEFAULT : timeout;
}

SaAisErrorT ais_service_call(const struct ais_service *service, void *request, size_t size, SaTimeT timeout)
{
    struct iovec part = {request, size};
    struct response_header response;

    return ais_call(service->connection, &part, 1, ais_effective_timeout(timeout), &response, sizeof response);
}

int ais_is_name(const SaNameT *name)
{
    return name != NULL && name->length > 0 && name->length <= SA_MAX_NAME_LENGTH;
}

void ais_set_name(SaNameT *to, const SaNameT *from)
{
    to->length = from->length;
    memcpy(to->value, from->value, from->length);
}

SaAisErrorT ais_check_track(SaUint8T flags, int has_callback, const void *buffer, const void *list, SaUint32T items)
{
    const SaUint8T changes = SA_TRACK_CHANGES | SA_TRACK_CHANGES_ONLY;

    if (flags == 0 || flags & ~(SA_TRACK_CURRENT | changes) || (flags & changes) == changes)
        return SA_AIS_ERR_BAD_FLAGS;
    if (buffer != NULL && list != NULL && items == 0)
        return SA_AIS_ERR_INVALID_PARAM;
    return !has_callback && (buffer == NULL || flags & changes) ? SA_AIS_ERR_INIT : SA_AIS_OK;
}
