/*
 * Tests libais/src/tmr_schedule.c with a fake clock: when timers expire, and how often. Prints one line per
 * check, or FAILED and the reason. Built and run by tests/unit/libais/test_tmr.py.
 */
#include "tmr_schedule.h"

#include <stdio.h>
#include <stdlib.h>

#define TIMERS 500
#define BEGIN ((SaTimeT)1000000)

#define EXPECT(condition)                                                     \
	do {                                                                  \
		if (!(condition)) {                                           \
			printf("FAILED line %d: %s\n", __LINE__, #condition); \
			exit(1);                                              \
		}                                                             \
	} while (0)

static struct tmr_schedule schedule;
static struct tmr_now now;

static void begin(const char *what)
{
	printf("%s\n", what);
	tmr_free(&schedule);
	schedule = (struct tmr_schedule){ 0 };
	now = (struct tmr_now){ { 0, BEGIN } };
	EXPECT(tmr_reserve(&schedule, TIMERS));
}

static void pass(SaTimeT time)
{
	now.by[TMR_MONOTONIC] += time;
	now.by[TMR_REAL] += time;
}

static void arm(struct tmr_entry *entry, SaTmrTimeTypeT type, SaTimeT first, SaTimeT period)
{
	SaTmrTimerAttributesT attributes = { type, first, period };

	EXPECT(tmr_are_valid(&attributes, &now));
	tmr_arm(&schedule, entry, &attributes, &now);
}

/* Check that the entry is the next to expire, and simulate a callback that lasts `takes`. */
static void expect(struct tmr_entry *entry, SaUint64T expirations, SaTimeT takes)
{
	EXPECT(tmr_take(&schedule, &now) == entry);
	EXPECT(entry->expirations == expirations);
	pass(takes);
	if (entry->attributes.timerPeriodDuration > 0)
		tmr_put_back(&schedule, entry);
}

static void in_order(void)
{
	static struct tmr_entry entries[TIMERS];
	SaTimeT last = 0;

	begin("many timers expire in order, except the cancelled ones");
	for (int i = 0; i < TIMERS; i++)
		arm(&entries[i], i % 2 ? SA_TIME_DURATION : SA_TIME_ABSOLUTE, (i % 2 ? 0 : BEGIN) + 1 + i * 7919 % 1009, 0);
	for (int i = 0; i < TIMERS; i += 3)
		tmr_disarm(&schedule, &entries[i]);
	for (int left = TIMERS - (TIMERS + 2) / 3; left > 0; left--) {
		SaTimeT next = tmr_next(&schedule, &now) - BEGIN;
		struct tmr_entry *entry;

		EXPECT(next >= last);
		pass(next - now.by[TMR_MONOTONIC] - 1);
		EXPECT(next == last || tmr_take(&schedule, &now) == NULL);
		pass(1);
		entry = tmr_take(&schedule, &now);
		EXPECT(entry != NULL && (entry - entries) % 3 != 0);
		last = next;
	}
	EXPECT(tmr_next(&schedule, &now) == SA_TIME_MAX);
}

static void periods(void)
{
	struct tmr_entry entry = { 0 };

	begin("periods do not drift, and missed expirations are merged");
	arm(&entry, SA_TIME_DURATION, 10, 100);
	pass(15);
	expect(&entry, 1, 20);
	EXPECT(tmr_remaining(&entry, &now) == 75);
	pass(75);
	expect(&entry, 2, 0);
	pass(350);
	expect(&entry, 5, 210);
	EXPECT(tmr_remaining(&entry, &now) == 0);
	expect(&entry, 7, 0);
	EXPECT(tmr_take(&schedule, &now) == NULL);
}

static void skipped(void)
{
	struct tmr_entry entry = { 0 };

	begin("a skipped expiration has no callback but is counted");
	arm(&entry, SA_TIME_DURATION, 15, 10);
	tmr_skip(&entry, &now);
	EXPECT(tmr_remaining(&entry, &now) == 25);
	tmr_skip(&entry, &now);
	EXPECT(tmr_remaining(&entry, &now) == 35);
	pass(20);
	EXPECT(tmr_take(&schedule, &now) == NULL);
	EXPECT(tmr_remaining(&entry, &now) == 15);
	pass(15);
	expect(&entry, 3, 0);
	pass(25);
	tmr_skip(&entry, &now); /* skips the expirations at 45, 55 and 65 */
	EXPECT(tmr_remaining(&entry, &now) == 15);
	pass(5);
	EXPECT(tmr_take(&schedule, &now) == NULL);
	pass(10);
	expect(&entry, 7, 0);
}

static void rescheduled(void)
{
	struct tmr_entry entry = { 0 };

	begin("rescheduling restarts a timer");
	arm(&entry, SA_TIME_DURATION, 10, 10);
	pass(10);
	expect(&entry, 1, 0);
	tmr_skip(&entry, &now);
	arm(&entry, SA_TIME_ABSOLUTE, now.by[TMR_REAL] + 5, 0);
	EXPECT(tmr_remaining(&entry, &now) == 5);
	pass(5);
	expect(&entry, 1, 3);
	EXPECT(tmr_remaining(&entry, &now) == 0);
	EXPECT(tmr_next(&schedule, &now) == SA_TIME_MAX);
}

static void ended(void)
{
	struct tmr_entry entry = { 0 };

	begin("a one-shot timer counts as ended only while its callback is pending");
	arm(&entry, SA_TIME_DURATION, 10, 0);
	pass(9);
	EXPECT(!tmr_has_ended(&entry, &now));
	pass(1);
	EXPECT(tmr_has_ended(&entry, &now));
	expect(&entry, 1, 0);
	EXPECT(!tmr_has_ended(&entry, &now));
}

static void clock_is_set(void)
{
	struct tmr_entry absolute = { 0 }, duration = { 0 };

	begin("setting the clock moves absolute times, but not durations or periods");
	arm(&absolute, SA_TIME_ABSOLUTE, BEGIN + 1000, 50);
	arm(&duration, SA_TIME_DURATION, 500, 0);
	now.by[TMR_REAL] += 900;
	EXPECT(tmr_remaining(&absolute, &now) == 100);
	EXPECT(tmr_remaining(&duration, &now) == 500);
	EXPECT(tmr_next(&schedule, &now) == BEGIN + 1000);
	pass(100);
	expect(&absolute, 1, 0);
	now.by[TMR_REAL] -= 1000;
	EXPECT(tmr_remaining(&absolute, &now) == 50);
	pass(50);
	expect(&absolute, 2, 0);
	tmr_disarm(&schedule, &absolute);
	EXPECT(tmr_next(&schedule, &now) == now.by[TMR_REAL] + 350);
}

static void end_of_time(void)
{
	struct tmr_entry entry = { 0 };

	begin("the largest times do not overflow");
	arm(&entry, SA_TIME_DURATION, 1, SA_TIME_MAX - BEGIN - 1);
	pass(2);
	expect(&entry, 1, 0);
	EXPECT(tmr_next(&schedule, &now) > now.by[TMR_REAL]);
	EXPECT(tmr_take(&schedule, &now) == NULL);
}

int main(void)
{
	in_order();
	periods();
	skipped();
	rescheduled();
	ended();
	clock_is_set();
	end_of_time();
	tmr_free(&schedule);
	return 0;
}
