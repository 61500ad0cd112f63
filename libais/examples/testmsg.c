/*
 * A tour of the Message Service: sending, receiving, request and reply, and queue groups.
 *
 *     cc $(python3 -m libais --cflags) -o testmsg testmsg.c $(python3 -m libais --libs msg) -pthread
 */
#include <pthread.h>
#include <string.h>

#include <openais/saMsg.h>

#include "retry.h"
#include "tour.h"

#define TIMEOUT (10 * (SaTimeT)SA_TIME_ONE_SECOND)

static const SaMsgQueueCreationAttributesT ATTRIBUTES = {
    .size = {4096, 4096, 4096, 4096},
    .retentionTime = (SaTimeT)SA_TIME_ONE_SECOND,
};

static SaMsgHandleT handle;
static SaNameT name = {7, "testmsg"}, second_name = {8, "testmsg2"}, group = {13, "testmsg group"};

static SaAisErrorT send_text(const SaNameT *destination, char *text, SaUint8T priority)
{
    SaMsgMessageT message = {.size = strlen(text) + 1, .data = text, .priority = priority};

    return saMsgMessageSend(handle, destination, &message, TIMEOUT);
}

/* Receive and print a message. The library allocates the buffer because message.data is NULL. */
static SaMsgSenderIdT read_text(SaMsgQueueHandleT queue)
{
    SaMsgMessageT message = {.data = NULL};
    SaMsgSenderIdT sender;

    step("read a message", saMsgMessageGet(queue, &message, NULL, &sender, TIMEOUT), SA_AIS_OK);
    printf("  priority %u: %s\n", message.priority, (char *)message.data);
    step("free it", saMsgMessageDataFree(handle, message.data), SA_AIS_OK);
    return sender;
}

/* Reply to one request. In practice the server would be another program, on any node. */
static void *serve(void *queue)
{
    SaMsgSenderIdT sender = read_text(*(SaMsgQueueHandleT *)queue);
    SaMsgMessageT reply = {.size = 3, .data = "42"};

    step("reply", saMsgMessageReply(handle, &reply, &sender, TIMEOUT), SA_AIS_OK);
    return NULL;
}

static void ask(SaMsgQueueHandleT queue)
{
    SaMsgMessageT question = {.size = 7, .data = "6 by 7"};
    char text[64];
    SaMsgMessageT answer = {.size = sizeof text, .data = text};
    pthread_t server;

    pthread_create(&server, NULL, serve, &queue);
    step("send a request and wait for the reply",
         saMsgMessageSendReceive(handle, &name, &question, &answer, NULL, TIMEOUT), SA_AIS_OK);
    pthread_join(server, NULL);
    printf("  reply: %s\n", text);
}

int main(void)
{
    SaVersionT version = {'B', 3, 1};
    SaMsgQueueHandleT queue, second;
    SaMsgQueueStatusT status;
    SaAisErrorT result;

    do
        result = saMsgInitialize(&handle, NULL, &version);
    while (try_again(result));
    step("initialise", result, SA_AIS_OK);
    step("open a queue", saMsgQueueOpen(handle, &name, &ATTRIBUTES, SA_MSG_QUEUE_CREATE, TIMEOUT, &queue),
         SA_AIS_OK);
    step("send", send_text(&name, "apples", 2), SA_AIS_OK);
    step("send a high-priority message", send_text(&name, "fire", SA_MSG_MESSAGE_HIGHEST_PRIORITY), SA_AIS_OK);
    step("close the queue: it keeps its messages", saMsgQueueClose(queue), SA_AIS_OK);
    step("get the queue's status", saMsgQueueStatusGet(handle, &name, &status), SA_AIS_OK);
    printf("  high-priority messages: %u\n", status.saMsgQueueUsage[SA_MSG_MESSAGE_HIGHEST_PRIORITY].numberOfMessages);
    step("open it again", saMsgQueueOpen(handle, &name, NULL, 0, TIMEOUT, &queue), SA_AIS_OK);
    read_text(queue);
    read_text(queue);
    ask(queue);

    step("open a second queue",
         saMsgQueueOpen(handle, &second_name, &ATTRIBUTES, SA_MSG_QUEUE_CREATE, TIMEOUT, &second), SA_AIS_OK);
    step("create a round-robin group", saMsgQueueGroupCreate(handle, &group, SA_MSG_QUEUE_GROUP_ROUND_ROBIN),
         SA_AIS_OK);
    step("add the first queue", saMsgQueueGroupInsert(handle, &group, &name), SA_AIS_OK);
    step("add the second queue", saMsgQueueGroupInsert(handle, &group, &second_name), SA_AIS_OK);
    step("send to the group", send_text(&group, "one", 2), SA_AIS_OK);
    step("send to the group again", send_text(&group, "two", 2), SA_AIS_OK);
    read_text(queue);
    read_text(second);
    step("delete the group", saMsgQueueGroupDelete(handle, &group), SA_AIS_OK);
    step("unlink the first queue", saMsgQueueUnlink(handle, &name), SA_AIS_OK);
    step("unlink the second queue", saMsgQueueUnlink(handle, &second_name), SA_AIS_OK);
    step("finalize", saMsgFinalize(handle), SA_AIS_OK);
    return 0;
}
