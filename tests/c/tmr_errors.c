/*
 * Calls every function of <saTmr.h> with each documented error condition and prints a line for each:
 * function | condition | result.
 * Libraries: saTmr
 */
#define _GNU_SOURCE
#include <stdlib.h>

#include <saTmr.h>

#include "ais_errors.h"

#define SECOND (SaTimeT)SA_TIME_ONE_SECOND

static void on_expiry(SaTmrTimerIdT id, const void *data, SaUint64T count)
{
	(void)id;
	(void)data;
	(void)count;
}

static const SaTmrCallbacksT callbacks = { on_expiry };
static const SaTmrTimerAttributesT minute = { SA_TIME_DURATION, 60 * SECOND, 0 };
static const SaTmrTimerAttributesT periodic = { SA_TIME_DURATION, 60 * SECOND, SECOND };

static SaTmrHandleT initialized(const SaTmrCallbacksT *wanted)
{
	SaVersionT version = { 'A', 1, 1 };
	SaTmrHandleT made;

	NEED(saTmrInitialize(&made, wanted, &version));
	return made;
}

static void life(SaTmrHandleT handle)
{
	SaVersionT version = { 'A', 1, 1 }, release = { 'B', 1, 1 }, major = { 'A', 2, 1 };
	SaTmrHandleT finalized = initialized(&callbacks), none;
	SaSelectionObjectT object;
	SaTmrTimerIdT id;
	SaTimeT time;

	CONDITION(saTmrInitialize, "handle is NULL", NULL, &callbacks, &version);
	CONDITION(saTmrInitialize, "version is NULL", &none, &callbacks, NULL);
	CONDITION(saTmrInitialize, "unsupported release code", &none, &callbacks, &release);
	CONDITION(saTmrInitialize, "unsupported major version", &none, &callbacks, &major);
	NEED(saTmrFinalize(finalized));
	CONDITION(saTmrFinalize, "already finalized", finalized);
	CONDITION(saTmrSelectionObjectGet, "already finalized", finalized, &object);
	CONDITION(saTmrSelectionObjectGet, "selectionObject is NULL", handle, NULL);
	CONDITION(saTmrDispatch, "already finalized", finalized, SA_DISPATCH_ALL);
	CONDITION(saTmrDispatch, "unknown flags", handle, 9);
	CONDITION(saTmrTimeGet, "already finalized", finalized, &time);
	CONDITION(saTmrTimeGet, "time pointer is NULL", handle, NULL);
	CONDITION(saTmrClockTickGet, "already finalized", finalized, &time);
	CONDITION(saTmrClockTickGet, "time pointer is NULL", handle, NULL);
	CONDITION(saTmrTimerStart, "already finalized", finalized, &minute, NULL, &id, &time);
}

static void attributes(SaTmrHandleT handle)
{
	static const struct {
		const char *condition;
		SaTmrTimerAttributesT attributes;
	} wrong[] = {
		{ "unknown type", { 3, SECOND, 0 } },
		{ "duration is 0", { SA_TIME_DURATION, 0, SECOND } },
		{ "negative duration", { SA_TIME_DURATION, -SECOND, 0 } },
		{ "negative period", { SA_TIME_DURATION, SECOND, -1 } },
		{ "absolute time is in the past", { SA_TIME_ABSOLUTE, SECOND, 0 } },
		{ "expiration time exceeds SA_TIME_MAX", { SA_TIME_DURATION, SA_TIME_MAX, 0 } },
		{ "expiration time plus period exceeds SA_TIME_MAX", { SA_TIME_DURATION, SECOND, SA_TIME_MAX } },
	};
	SaTmrTimerIdT id, started;
	SaTimeT time;

	NEED(saTmrTimerStart(handle, &minute, NULL, &started, &time));
	for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
		CONDITION(saTmrTimerStart, wrong[i].condition, handle, &wrong[i].attributes, NULL, &id, &time);
	for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
		CONDITION(saTmrTimerReschedule, wrong[i].condition, handle, started, &wrong[i].attributes, &time);
}

static void timers(SaTmrHandleT handle)
{
	SaTmrHandleT other = initialized(NULL);
	SaTmrTimerAttributesT found;
	SaTmrTimerIdT id, ended;
	SaTimeT time;
	void *data;

	CONDITION(saTmrTimerStart, "no callback registered", other, &minute, NULL, &id, &time);
	CONDITION(saTmrTimerStart, "attributes are NULL", handle, NULL, NULL, &id, &time);
	CONDITION(saTmrTimerStart, "id pointer is NULL", handle, &minute, NULL, NULL, &time);
	CONDITION(saTmrTimerStart, "time pointer is NULL", handle, &minute, NULL, &id, NULL);
	NEED(saTmrTimerStart(handle, &minute, NULL, &id, &time));
	NEED(saTmrTimerStart(handle, &periodic, NULL, &ended, &time));
	CONDITION(saTmrTimerReschedule, "attributes are NULL", handle, id, NULL, &time);
	CONDITION(saTmrTimerReschedule, "time pointer is NULL", handle, id, &minute, NULL);
	CONDITION(saTmrTimerCancel, "data pointer is NULL", handle, id, NULL);
	CONDITION(saTmrTimerCancel, "timer of another handle", other, id, &data);
	CONDITION(saTmrPeriodicTimerSkip, "one-shot timer", handle, id);
	CONDITION(saTmrTimerRemainingTimeGet, "time pointer is NULL", handle, id, NULL);
	CONDITION(saTmrTimerAttributesGet, "attributes pointer is NULL", handle, id, NULL);
	NEED(saTmrTimerCancel(handle, ended, &data));
	CONDITION(saTmrTimerCancel, "already cancelled", handle, ended, &data);
	CONDITION(saTmrTimerReschedule, "already cancelled", handle, ended, &minute, &time);
	CONDITION(saTmrPeriodicTimerSkip, "already cancelled", handle, ended);
	CONDITION(saTmrTimerRemainingTimeGet, "already cancelled", handle, ended, &time);
	CONDITION(saTmrTimerAttributesGet, "already cancelled", handle, ended, &found);
	NEED(saTmrFinalize(other));
	CONDITION(saTmrTimerReschedule, "handle is finalized", other, id, &minute, &time);
	CONDITION(saTmrTimerCancel, "handle is finalized", other, id, &data);
	CONDITION(saTmrPeriodicTimerSkip, "handle is finalized", other, id);
	CONDITION(saTmrTimerRemainingTimeGet, "handle is finalized", other, id, &time);
	CONDITION(saTmrTimerAttributesGet, "handle is finalized", other, id, &found);
}

/* Check the calls on a one-shot timer that has expired and whose callback has returned. */
static void after_expiry(SaTmrHandleT handle)
{
	const SaTmrTimerAttributesT at_once = { SA_TIME_DURATION, 1, 0 };
	SaSelectionObjectT object;
	struct pollfd expiry = { .events = POLLIN };
	SaTmrTimerIdT id;
	SaTimeT time;
	void *data;

	NEED(saTmrSelectionObjectGet(handle, &object));
	NEED(saTmrTimerStart(handle, &at_once, NULL, &id, &time));
	expiry.fd = (int)object;
	poll(&expiry, 1, -1);
	NEED(saTmrTimerAttributesGet(handle, id, &(SaTmrTimerAttributesT){ 0 }));
	CONDITION(saTmrTimerReschedule, "timer has expired, and its callback is pending", handle, id, &minute, &time);
	NEED(saTmrDispatch(handle, SA_DISPATCH_ALL));
	CONDITION(saTmrTimerCancel, "timer has expired", handle, id, &data);
}

static void too_many(SaTmrHandleT handle)
{
	SaTmrTimerIdT id;
	SaTimeT time;

	for (int i = 0; i < 65536; i++)
		NEED(saTmrTimerStart(handle, &minute, NULL, &id, &time));
	CONDITION(saTmrTimerStart, "65,536 timers are already running", handle, &minute, NULL, &id, &time);
}

int main(void)
{
	SaTmrHandleT handle = initialized(&callbacks), crowded = initialized(&callbacks);

	life(handle);
	attributes(handle);
	timers(handle);
	after_expiry(handle);
	too_many(crowded);
	NEED(saTmrFinalize(crowded));
	NEED(saTmrFinalize(handle));
	return 0;
}
