/* Runs the lock and checkpoint calls that its input names, one on each line, and prints their results.
 * "thread CALL" runs a call in another thread, and "child CALL" in a forked child. */
#include <poll.h>
#include <pthread.h>
#include <saCkpt.h>
#include <saLck.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define LONG_SIZE 3000000

static SaNameT name = {5, "total"};
static SaLckHandleT locks;
static SaLckResourceHandleT resource;
static SaLckLockIdT lock;
static SaCkptHandleT service;
static SaCkptCheckpointHandleT checkpoint;
static SaCkptSectionIdT total = {5, (SaUint8T *)"total"}, other = {5, (SaUint8T *)"other"};
static char data[LONG_SIZE];
static int value, grants;

static void on_grant(SaInvocationT invocation, SaLckLockStatusT status, SaAisErrorT error)
{
    (void)invocation;
    grants += error == SA_AIS_OK && status == SA_LCK_LOCK_GRANTED;
}

static int open_lock(void)
{
    SaLckCallbacksT callbacks = {.saLckLockGrantCallback = on_grant};
    SaAisErrorT result = saLckInitialize(&locks, &callbacks, &(SaVersionT){'B', 3, 1});

    return result != SA_AIS_OK ? result : saLckResourceOpen(locks, &name, SA_LCK_RESOURCE_CREATE, SA_TIME_END, &resource);
}

static int open_checkpoint(void)
{
    SaCkptCheckpointCreationAttributesT attributes = {SA_CKPT_WR_ALL_REPLICAS, 2 * LONG_SIZE, SA_TIME_END, 4, LONG_SIZE, 8};
    SaCkptCheckpointOpenFlagsT flags = SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE;
    SaAisErrorT result = saCkptInitialize(&service, NULL, &(SaVersionT){'B', 1, 1});

    return result != SA_AIS_OK ? result : saCkptCheckpointOpen(service, &name, &attributes, flags, SA_TIME_END, &checkpoint);
}

static int take(SaLckResourceHandleT wanted, SaLckLockIdT *id)
{
    SaLckLockStatusT status;
    SaAisErrorT result = saLckResourceLock(wanted, id, SA_LCK_EX_LOCK_MODE, 0, 0, SA_TIME_END, &status);

    return result == SA_AIS_OK && status != SA_LCK_LOCK_GRANTED ? -1 : (int)result;
}

/* Take other locks, and release the first `released` of them. */
static int take_others(int count, int released)
{
    for (int i = 0; i < count; i++) {
        SaNameT another = {3, {'n', (SaUint8T)(i / 100 + 1), (SaUint8T)(i % 100 + 1)}};
        SaLckResourceHandleT opened;
        SaLckLockIdT id;

        if (saLckResourceOpen(locks, &another, SA_LCK_RESOURCE_CREATE, SA_TIME_END, &opened) != SA_AIS_OK ||
            take(opened, &id) != SA_AIS_OK || (i < released && saLckResourceUnlock(id, SA_TIME_END) != SA_AIS_OK))
            return -1;
    }
    return SA_AIS_OK;
}

static int request_another(void)
{
    SaLckResourceHandleT opened;
    SaLckLockIdT id;

    saLckResourceOpen(locks, &(SaNameT){7, "another"}, SA_LCK_RESOURCE_CREATE, SA_TIME_END, &opened);
    return saLckResourceLockAsync(opened, 0, &id, SA_LCK_EX_LOCK_MODE, 0, 0);
}

static int is_readable(void)
{
    SaSelectionObjectT fd;

    saLckSelectionObjectGet(locks, &fd);
    return poll(&(struct pollfd){.fd = (int)fd, .events = POLLIN}, 1, 0);
}

static int write_total(void *bytes, SaSizeT size)
{
    return saCkptCheckpointWrite(checkpoint, &(SaCkptIOVectorElementT){total, bytes, size, 0, 0}, 1, NULL);
}

/* Return the microseconds of CPU time for the cheapest of many writes. */
static int time_writes(void)
{
    clock_t least = CLOCKS_PER_SEC;

    for (int i = 0; i < 1000; i++) {
        clock_t began = clock(), spent;

        write_total(&value, sizeof value);
        if ((spent = clock() - began) < least)
            least = spent;
    }
    return (int)least;
}

static int read_total(void)
{
    SaCkptIOVectorElementT part = {total, &value, sizeof value, 0, 0};

    return saCkptCheckpointRead(checkpoint, &part, 1, NULL) == SA_AIS_OK ? value : -1;
}

static int create(SaCkptSectionIdT *id, SaUint32T size)
{
    return saCkptSectionCreate(checkpoint, &(SaCkptSectionCreationAttributesT){id, SA_TIME_END}, data, size);
}

static int run(const char *call);

static void *run_in_thread(void *call)
{
    return (void *)(long)run(call);
}

static int elsewhere(const char *call, int is_child)
{
    pthread_t thread;
    void *result;
    int status;

    if (is_child) {
        if (fork() == 0)
            _exit(open_checkpoint() == SA_AIS_OK ? run(call) : 0);
        wait(&status);
        return WEXITSTATUS(status);
    }
    pthread_create(&thread, NULL, run_in_thread, (void *)call);
    pthread_join(thread, &result);
    return (int)(long)result;
}

static int run(const char *call)
{
    int sum;

#define ON(text, result) \
    if (strcmp(call, text) == 0) \
    return result
    if (strncmp(call, "thread ", 7) == 0 || strncmp(call, "child ", 6) == 0)
        return elsewhere(strchr(call, ' ') + 1, call[0] == 'c');
    if (sscanf(call, "add %d", &sum) == 1) {
        sum += value;
        return write_total(&sum, sizeof sum);
    }
    ON("open lock", open_lock());
    ON("open checkpoint", open_checkpoint());
    ON("lock", take(resource, &lock));
    ON("lock others", take_others(100, 50));
    ON("lock a thousand", take_others(1000, 0));
    ON("request", saLckResourceLockAsync(resource, 0, &lock, SA_LCK_EX_LOCK_MODE, 0, 0));
    ON("request another", request_another());
    ON("unlock", saLckResourceUnlock(lock, SA_TIME_END));
    ON("close", saLckResourceClose(resource));
    ON("finalize", saLckFinalize(locks));
    ON("readable", is_readable());
    ON("dispatch", saLckDispatch(locks, SA_DISPATCH_ALL) == SA_AIS_OK ? grants : -1);
    ON("read", read_total());
    ON("time writes", time_writes());
    ON("long write", write_total(data, LONG_SIZE));
    ON("overwrite", saCkptSectionOverwrite(checkpoint, &total, data, sizeof value));
    ON("long overwrite", saCkptSectionOverwrite(checkpoint, &total, data, LONG_SIZE));
    ON("create total", create(&total, sizeof value));
    ON("create", create(&other, sizeof value));
    ON("long create", create(&other, LONG_SIZE));
    ON("generate", create(&(SaCkptSectionIdT)SA_CKPT_GENERATED_SECTION_ID, sizeof value));
    ON("delete", saCkptSectionDelete(checkpoint, &total));
    ON("delete other", saCkptSectionDelete(checkpoint, &other));
    ON("expire", saCkptSectionExpirationTimeSet(checkpoint, &total, 1));
    ON("unlink", saCkptCheckpointUnlink(service, &name));
    abort();
}

int main(void)
{
    char line[64];

    while (fgets(line, sizeof line, stdin) != NULL) {
        line[strcspn(line, "\n")] = 0;
        dprintf(1, "%d\n", run(line));
    }
    return 0;
}
