/* Event benchmark: publish events and wait for their delivery to this process. */
#include "calls.h"

#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include <saEvt.h>

static SaEvtHandleT handle;
static SaEvtEventHandleT event;
static struct pollfd watched = { .events = POLLIN };
static unsigned delivered;

static void deliver(SaEvtSubscriptionIdT subscription, SaEvtEventHandleT got, SaSizeT size)
{
	static char data[SA_EVT_DATA_MAX_LEN];

	(void)subscription;
	need("saEvtEventDataGet", saEvtEventDataGet(got, data, &size));
	need("saEvtEventFree", saEvtEventFree(got));
	delivered++;
}

static void open_channel(size_t largest)
{
	static const SaEvtCallbacksT callbacks = { .saEvtEventDeliverCallback = deliver };
	const SaEvtChannelOpenFlagsT flags =
		SA_EVT_CHANNEL_CREATE | SA_EVT_CHANNEL_PUBLISHER | SA_EVT_CHANNEL_SUBSCRIBER;
	SaUint8T text[] = "bench";
	SaEvtEventPatternT pattern = { sizeof text, sizeof text, text };
	SaEvtEventPatternArrayT patterns = { 1, 1, &pattern };
	SaEvtEventFilterT filter = { SA_EVT_EXACT_FILTER, pattern };
	SaEvtEventFilterArrayT filters = { 1, &filter };
	SaVersionT version = { 'B', 1, 1 };
	SaEvtChannelHandleT channel;
	SaSelectionObjectT selection;
	SaNameT name;

	(void)largest;
	name.length = (SaUint16T)snprintf((char *)name.value, sizeof name.value, "aisexec-bench %d", getpid());
	need("saEvtInitialize", saEvtInitialize(&handle, &callbacks, &version));
	need("saEvtSelectionObjectGet", saEvtSelectionObjectGet(handle, &selection));
	watched.fd = (int)selection;
	need("saEvtChannelOpen", saEvtChannelOpen(handle, &name, flags, SA_TIME_END, &channel));
	need("saEvtEventSubscribe", saEvtEventSubscribe(channel, &filters, 1));
	need("saEvtEventAllocate", saEvtEventAllocate(channel, &event));
	need("saEvtEventAttributesSet",
	     saEvtEventAttributesSet(event, &patterns, SA_EVT_HIGHEST_PRIORITY, 0, &name));
}

static int publish(size_t size)
{
	SaEvtEventIdT id;
	SaAisErrorT result = saEvtEventPublish(event, bench_data, size, &id);

	if (result == SA_AIS_ERR_TRY_AGAIN)
		return 0;
	need("saEvtEventPublish", result);
	return 1;
}

static void await_delivery(void)
{
	while (delivered == 0) {
		poll(&watched, 1, -1);
		need("saEvtDispatch", saEvtDispatch(handle, SA_DISPATCH_ALL));
	}
	delivered--;
}

static const struct call calls[] = { { "publish", 16, publish, await_delivery },
				     { "one by one", 1, publish, await_delivery },
				     {} };

const struct service evt_service = { "evt", open_channel, calls, NULL };
