/* Sends with saMsgMessageSendAsync in a loop, and prints the number of accepted messages.
 *
 *     async_sender QUEUE END READS
 *
 * END is a time on the monotonic clock. If READS is 1, the program opens the queue and reads it itself.
 */
#include <saMsg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { UNREAD = 16, RETRY_US = 1000, QUEUE_BYTES = 1000000 };

static double now(void)
{
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void check(const char *call, SaAisErrorT error)
{
    if (error != SA_AIS_OK) {
        fprintf(stderr, "%s failed with error %d\n", call, error);
        exit(1);
    }
}

int main(int count, char **arguments)
{
    SaMsgQueueCreationAttributesT attributes = {0, {QUEUE_BYTES, QUEUE_BYTES, QUEUE_BYTES, QUEUE_BYTES}, 0};
    char data[100] = {0};
    SaMsgMessageT message = {.data = data, .size = sizeof data};
    SaNameT name = {0};
    SaMsgHandleT handle;
    SaMsgQueueHandleT queue;
    SaMsgSenderIdT sender;
    long sent = 0;

    if (count != 4)
        return 2;
    double end = atof(arguments[2]);
    int reads = atoi(arguments[3]);

    name.length = snprintf((char *)name.value, sizeof name.value, "%s", arguments[1]);
    check("saMsgInitialize", saMsgInitialize(&handle, NULL, &(SaVersionT){'B', 3, 1}));
    if (reads)
        check("saMsgQueueOpen", saMsgQueueOpen(handle, &name, &attributes, SA_MSG_QUEUE_CREATE, SA_TIME_END, &queue));
    while (now() < end) {
        SaAisErrorT error = saMsgMessageSendAsync(handle, 0, &name, &message, 0);

        if (error == SA_AIS_ERR_QUEUE_FULL || error == SA_AIS_ERR_TRY_AGAIN) {
            usleep(RETRY_US);
            continue;
        }
        check("saMsgMessageSendAsync", error);
        if (++sent >= UNREAD && reads)
            check("saMsgMessageGet", saMsgMessageGet(queue, &message, NULL, &sender, 30 * SA_TIME_ONE_SECOND));
    }
    check("saMsgFinalize", saMsgFinalize(handle));
    printf("%ld\n", sent);
    return 0;
}
