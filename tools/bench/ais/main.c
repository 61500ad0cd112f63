/*
 * Calls a service of the daemon as fast as it responds:
 *
 *     aisexec-bench-calls ckpt|evt|evs|lck|msg SECONDS WARMUP SIZE...
 *     aisexec-bench-calls lck            act as the peer of another node's benchmark until killed
 *
 * Output: one JSON object per call and size, with latencies in microseconds, or {"error": text}.
 */
#define _GNU_SOURCE
#include "calls.h"

#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/* Maximum number of latency samples. Later calls are not sampled. */
#define SAMPLES_MAX 4000000u
#define SECOND 1000000000u

char bench_data[BENCH_DATA_MAX];

static const struct service *const services[] = { &ckpt_service, &evt_service, &evs_service, &lck_service,
						&msg_service };
static uint32_t samples[SAMPLES_MAX]; /* nanoseconds */
static size_t sample_count;

void need(const char *what, int result)
{
	if (result == 1)
		return;
	printf("{\"error\": \"%s: result %d\"}\n", what, result);
	exit(1);
}

static uint64_t now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return (uint64_t)time.tv_sec * SECOND + (uint64_t)time.tv_nsec;
}

static void sample(uint64_t latency)
{
	if (sample_count < SAMPLES_MAX)
		samples[sample_count++] = latency < UINT32_MAX ? (uint32_t)latency : UINT32_MAX;
}

static int compare(const void *left, const void *right)
{
	uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;

	return (a > b) - (a < b);
}

/* Returns the latency in microseconds that `share` thousandths of the samples do not exceed. */
static double percentile(unsigned share)
{
	size_t rank = (sample_count * share + 999) / 1000;

	return sample_count == 0 ? 0.0 : samples[rank == 0 ? 0 : rank - 1] / 1e3;
}

static void report(const struct call *call, size_t size, unsigned long done, uint64_t took)
{
	qsort(samples, sample_count, sizeof *samples, compare);
	printf("{\"call\": \"%s\", \"size\": %zu, \"ahead\": %u, \"calls\": %lu, \"seconds\": %.6f, "
	       "\"p50\": %.1f, \"p90\": %.1f, \"p99\": %.1f, \"p999\": %.1f, \"longest\": %.1f}\n",
	       call->name, size, call->ahead, done, (double)took / SECOND, percentile(500), percentile(900),
	       percentile(990), percentile(999), percentile(1000));
	fflush(stdout);
}

/* Measures the calls that start between the warm-up and the deadline, until the last one completes. */
static void measure(const struct call *call, size_t size, uint64_t warmup, uint64_t duration)
{
	uint64_t began[AHEAD_MAX], from = now() + warmup, until = from + duration, last = from;
	unsigned long begun = 0, ended = 0, counted = 0;

	sample_count = 0;
	for (;;) {
		uint64_t time = now();

		if (time < until && begun - ended < call->ahead) {
			if (call->begin(size)) {
				began[begun++ % AHEAD_MAX] = time;
				if (call->await != NULL)
					continue;
			} else if (begun == ended) {
				poll(NULL, 0, 1);
				continue;
			}
		}
		if (begun == ended)
			break;
		if (call->await != NULL)
			call->await();
		time = began[ended++ % AHEAD_MAX];
		if (time >= from) {
			last = now();
			sample(last - time);
			counted++;
		}
	}
	report(call, size, counted, last - from);
}

int main(int argc, char **argv)
{
	const struct service *service = NULL;
	size_t largest = 0;

	for (size_t i = 0; argc > 1 && i < sizeof services / sizeof *services; i++)
		if (strcmp(argv[1], services[i]->name) == 0)
			service = services[i];
	for (int i = 4; i < argc; i++)
		if (strtoul(argv[i], NULL, 10) > largest)
			largest = strtoul(argv[i], NULL, 10);
	if (argc == 2 && service != NULL && service->listen != NULL) {
		service->listen();
		return 1;
	}
	if (argc < 5 || service == NULL || largest > BENCH_DATA_MAX) {
		fprintf(stderr, "usage: %s SERVICE SECONDS WARMUP SIZE...\n", argv[0]);
		return 2;
	}
	service->open(largest);
	for (const struct call *call = service->calls; call->name != NULL; call++)
		for (int i = 4; i < argc; i++)
			measure(call, strtoul(argv[i], NULL, 10), (uint64_t)(atof(argv[3]) * SECOND),
				(uint64_t)(atof(argv[2]) * SECOND));
	return 0;
}
