/* The part of world.py that the C programs use. */
#include <fcntl.h>
#include <saAis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PACE_US = 250000, NUMBERS_PER_NODE = 1000000, LAST = NUMBERS_PER_NODE - 1, DISTURBED_NODE = 2 };
static const double DATABASE_DOWN[] = {1.0, 4.0}, SLOW_ANSWER = 4.5;

static inline double now(void)
{
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static inline void record(const char *kind, long key, const char *detail)
{
    static int facts;

    if (!facts)
        facts = open("facts", O_WRONLY | O_APPEND);
    dprintf(facts, "%.6f\t%s\t%s\t%ld\t%s\n", now(), getenv("ORDINARY_PROCESS"), kind, key, detail);
}

static inline void ready(void)
{
    record("ready", 0, "");
}

static inline int is_scenario(const char *name)
{
    return strcmp(getenv("ORDINARY_SCENARIO"), name) == 0;
}

static inline int node(void)
{
    return atoi(strchr(getenv("ORDINARY_PROCESS"), '@') + 1);
}

static inline double elapsed(void)
{
    static double go;
    FILE *file;

    if (!go && (file = fopen("go", "r"))) {
        if (fscanf(file, "%lf", &go) != 1)
            abort();
        fclose(file);
    }
    return go ? now() - go : -1;
}

/* Accept the previous request, and return the number of the next one, or 0 at the end. */
static inline long next_request(void)
{
    static long number, serial;
    static int position;
    long count = atol(getenv("ORDINARY_COUNT"));

    if (number) {
        record("accepted", number, "");
        if (!is_scenario("burst"))
            usleep(PACE_US);
    } else {
        char name[64];

        record("begun", 0, "");
        ready();
        while (elapsed() < 0)
            usleep(PACE_US);
        snprintf(name, sizeof name, "%s.position", getenv("ORDINARY_PROCESS"));
        position = open(name, O_RDWR | O_CREAT, 0600);
        if (read(position, &serial, sizeof serial) < 0)
            abort();
    }
    if (serial >= (count ? count : LAST)) {
        record("finished", 0, "");
        return 0;
    }
    serial = !count && access("stop", F_OK) == 0 ? LAST : serial + 1;
    if (pwrite(position, &serial, sizeof serial, 0) < 0)
        abort();
    number = (long)node() * NUMBERS_PER_NODE + serial;
    record("offered", number, "");
    return number;
}

/* Return when it is time to show the final state once more. */
static inline int afterwards(void)
{
    do
        usleep(2 * PACE_US);
    while (access("stop", F_OK) != 0);
    return 1;
}

static inline void wait_for_database(void)
{
    while (is_scenario("dependency") && elapsed() >= DATABASE_DOWN[0] && elapsed() < DATABASE_DOWN[1])
        usleep(PACE_US);
}

static inline void receive(long number, double cpu_seconds)
{
    wait_for_database();
    for (double end = now() + cpu_seconds; now() < end;) {}
    record("done", number, "");
}

static inline int look_up(void)
{
    wait_for_database();
    while ((is_scenario("restart") || is_scenario("cut")) && node() == DISTURBED_NODE && elapsed() < SLOW_ANSWER)
        usleep(PACE_US);
    return 1;
}

static inline void show(long value)
{
    char text[32];

    snprintf(text, sizeof text, "%ld", value);
    record("shown", 0, text);
}

static inline void alert(const char *what)
{
    record("warning", 0, what);
}

/* The macro of every OpenAIS program: repeat a call after TRY_AGAIN, and exit after any other error. */
#define CHECK(call)                                       \
    do {                                                  \
        SaAisErrorT result;                               \
        while ((result = (call)) == SA_AIS_ERR_TRY_AGAIN) \
            usleep(100000);                               \
        if (result != SA_AIS_OK) {                        \
            record("error", result, #call);               \
            exit(1);                                      \
        }                                                 \
    } while (0)
