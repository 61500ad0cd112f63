/* Publishes alarms in a plain loop. The subscriber needs 0.05 ms for each. */
#include <saEvt.h>

#include "world.h"

static void on_event(SaEvtSubscriptionIdT subscription, SaEvtEventHandleT event, SaSizeT size)
{
    SaEvtEventIdT id;
    long number;

    CHECK(saEvtEventAttributesGet(event, NULL, NULL, NULL, NULL, NULL, &id));
    if (id == SA_EVT_EVENTID_LOST) {
        alert("events were lost");
    } else {
        CHECK(saEvtEventDataGet(event, &number, &size));
        receive(number, 0.00005);
    }
    saEvtEventFree(event);
}

int main(int count, char **arguments)
{
    SaNameT name = {6, "alarms"};
    SaEvtChannelOpenFlagsT flags = SA_EVT_CHANNEL_CREATE | SA_EVT_CHANNEL_PUBLISHER | SA_EVT_CHANNEL_SUBSCRIBER;
    SaEvtEventFilterT everything = {SA_EVT_PASS_ALL_FILTER, {0, 0, NULL}};
    SaEvtHandleT handle;
    SaEvtChannelHandleT channel;
    SaEvtEventHandleT event;
    SaEvtEventIdT id;
    long number;

    CHECK(saEvtInitialize(&handle, &(SaEvtCallbacksT){NULL, on_event}, &(SaVersionT){'B', 1, 1}));
    CHECK(saEvtChannelOpen(handle, &name, flags, SA_TIME_END, &channel));
    if (strcmp(arguments[count - 1], "subscriber") == 0) {
        CHECK(saEvtEventSubscribe(channel, &(SaEvtEventFilterArrayT){1, &everything}, 1));
        ready();
        CHECK(saEvtDispatch(handle, SA_DISPATCH_BLOCKING));
        return 0;
    }
    CHECK(saEvtEventAllocate(channel, &event));
    while ((number = next_request()))
        CHECK(saEvtEventPublish(event, &number, sizeof number, &id));
    return 0;
}
