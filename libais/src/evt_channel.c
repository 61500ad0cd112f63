/* Opening, closing and unlinking event channels. */
#include "evt.h"

#define OPEN_FLAGS (SA_EVT_CHANNEL_PUBLISHER | SA_EVT_CHANNEL_SUBSCRIBER | SA_EVT_CHANNEL_CREATE)

static void invalidate(struct evt_channel *channel)
{
    (void)ais_handle_remove(channel);
    ais_owned_remove(channel);
}

/* Create a channel object with a reference for the caller. Consumes the caller's reference to the service. */
static struct evt_channel *new_channel(struct evt_service *service, SaEvtChannelOpenFlagsT flags, SaAisErrorT *result)
{
    struct evt_channel *channel = ais_owned_make(service, AIS_KIND_CHANNEL, sizeof *channel, NULL, result);

    if (channel != NULL)
        channel->flags = flags;
    return channel;
}

static int is_name(const SaNameT *name)
{
    return name != NULL && name->length <= SA_MAX_NAME_LENGTH;
}

static SaAisErrorT request_open(struct evt_channel *channel, enum evt_request id, const SaNameT *name,
                            SaTimeT timeout)
{
    struct evt_open_request request = {
        .id = (int32_t)id,
        .channel = channel->object.handle,
        .invocation = channel->object.handle,
        .flags = channel->flags,
    };

    ais_set_name(&request.name, name);
    return ais_service_call(&evt_service_of(channel)->base, &request, sizeof request, timeout);
}

/* Cancel an open request that has timed out. */
static void abandon(const struct evt_channel *channel)
{
    struct evt_channel_request request = {
        .id = EVT_REQUEST_CHANNEL_ABANDON,
        .channel = channel->object.handle,
    };
    struct iovec part = {&request, sizeof request};

    (void)ais_send(evt_service_of(channel)->base.connection, &part, 1);
}

SaAisErrorT saEvtChannelOpen(SaEvtHandleT evtHandle, const SaNameT *channelName,
                             SaEvtChannelOpenFlagsT channelOpenFlags, SaTimeT timeout,
                             SaEvtChannelHandleT *channelHandle)
{
    struct evt_channel *channel;
    struct evt_service *service;
    SaAisErrorT result;

    if (channelOpenFlags & ~OPEN_FLAGS)
        return SA_AIS_ERR_BAD_FLAGS;
    if (!is_name(channelName) || channelHandle == NULL || timeout < 0)
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(evtHandle, AIS_KIND_EVT);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    channel = new_channel(service, channelOpenFlags, &result);
    if (channel == NULL)
        return result;
    result = SA_AIS_ERR_TIMEOUT;
    if (timeout > 0) {
        result = request_open(channel, EVT_REQUEST_CHANNEL_OPEN, channelName, timeout);
        if (result == SA_AIS_ERR_TIMEOUT)
            abandon(channel);
    }
    if (result == SA_AIS_OK)
        *channelHandle = channel->object.handle;
    else
        invalidate(channel);
    ais_handle_put(channel);
    return result;
}

SaAisErrorT saEvtChannelOpenAsync(SaEvtHandleT evtHandle, SaInvocationT invocation,
                                  const SaNameT *channelName, SaEvtChannelOpenFlagsT channelOpenFlags)
{
    struct evt_channel *channel;
    struct evt_service *service;
    SaAisErrorT result;

    if (channelOpenFlags & ~OPEN_FLAGS)
        return SA_AIS_ERR_BAD_FLAGS;
    if (!is_name(channelName))
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(evtHandle, AIS_KIND_EVT);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    if (service->callbacks.saEvtChannelOpenCallback == NULL) {
        ais_handle_put(service);
        return SA_AIS_ERR_INIT;
    }
    channel = new_channel(service, channelOpenFlags, &result);
    if (channel == NULL)
        return result;
    channel->invocation = invocation;
    result = request_open(channel, EVT_REQUEST_CHANNEL_OPEN_ASYNC, channelName, SA_TIME_MAX);
    if (result != SA_AIS_OK)
        invalidate(channel);
    ais_handle_put(channel);
    return result;
}

int evt_on_opened(struct evt_service *service, const struct evt_opened_notice *notice)
{
    struct evt_channel *channel = ais_handle_get(notice->invocation, AIS_KIND_CHANNEL);
    SaEvtChannelHandleT handle = SA_HANDLE_INVALID;

    if (channel == NULL)
        return 0;
    if (notice->error == SA_AIS_OK)
        handle = channel->object.handle;
    else
        invalidate(channel);
    service->callbacks.saEvtChannelOpenCallback(channel->invocation, handle, (SaAisErrorT)notice->error);
    ais_handle_put(channel);
    return 1;
}

SaAisErrorT saEvtChannelClose(SaEvtChannelHandleT channelHandle)
{
    struct evt_channel *channel = ais_handle_get(channelHandle, AIS_KIND_CHANNEL);
    struct evt_channel_request request = {.id = EVT_REQUEST_CHANNEL_CLOSE, .channel = channelHandle};
    SaAisErrorT result;

    if (channel == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    result = ais_service_call(&evt_service_of(channel)->base, &request, sizeof request, SA_TIME_MAX);
    if (result == SA_AIS_OK || result == SA_AIS_ERR_BAD_HANDLE)
        invalidate(channel);
    ais_handle_put(channel);
    return result;
}

SaAisErrorT saEvtChannelUnlink(SaEvtHandleT evtHandle, const SaNameT *channelName)
{
    struct evt_unlink_request request = {.id = EVT_REQUEST_CHANNEL_UNLINK};
    struct evt_service *service;
    SaAisErrorT result;

    if (!is_name(channelName))
        return SA_AIS_ERR_INVALID_PARAM;
    service = ais_handle_get(evtHandle, AIS_KIND_EVT);
    if (service == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    ais_set_name(&request.name, channelName);
    result = ais_service_call(&service->base, &request, sizeof request, SA_TIME_MAX);
    ais_handle_put(service);
    return result;
}
