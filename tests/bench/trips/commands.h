/* The loop of a C client, which obeys the same lines as client.py. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define VALUE_MAX 10000

struct operation {
	const char *name;
	void (*begin)(void);
	void (*call)(void);
	void (*flush)(void); /* waits for the calls in flight, which is part of the measurement */
	void (*end)(void);
};

static char value[VALUE_MAX];
static size_t size;

/* Both CS_OK and SA_AIS_OK are 1. */
#define NEED(call) require((call) == 1, #call)

static void require(int is_true, const char *what)
{
	if (is_true)
		return;
	fprintf(stderr, "failed: %s\n", what);
	exit(1);
}

static double now(void)
{
	struct timespec time;

	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec + time.tv_nsec / 1e9;
}

static unsigned long repeat(const struct operation *operation, double seconds)
{
	double end = now() + seconds;
	unsigned long count = 0;

	for (; count == 0 || now() < end; count++)
		operation->call();
	operation->flush();
	return count;
}

static int obey(const struct operation *operations)
{
	char line[100], name[32];
	double warmup, seconds;

	setvbuf(stdout, NULL, _IOLBF, 0);
	while (fgets(line, sizeof line, stdin)) {
		const struct operation *operation = operations;
		unsigned long count;
		double began;

		require(sscanf(line, "%31s %zu %lf %lf", name, &size, &warmup, &seconds) == 4, line);
		while (operation->name != NULL && strcmp(operation->name, name) != 0)
			operation++;
		require(operation->name != NULL && size <= VALUE_MAX, line);
		operation->begin();
		repeat(operation, warmup);
		puts("ready");
		require(fgets(line, sizeof line, stdin) != NULL, "the line that starts the run");
		began = now();
		count = repeat(operation, seconds);
		printf("%lu %f\n", count, now() - began);
		require(fgets(line, sizeof line, stdin) != NULL, "the line that ends the run");
		operation->end();
		puts("done");
	}
	return 0;
}
