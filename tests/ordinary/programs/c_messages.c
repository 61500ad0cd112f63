/* Sends commands through a message queue to one reader. */
#include <saMsg.h>

#include "world.h"

int main(int count, char **arguments)
{
    SaNameT name = {8, "commands"};
    SaMsgQueueCreationAttributesT attributes = {0, {65536, 65536, 65536, 65536}, SA_TIME_ONE_HOUR};
    long number;
    SaMsgMessageT message = {.data = &number, .size = sizeof number};
    SaMsgHandleT handle;
    SaMsgQueueHandleT queue;
    SaMsgSenderIdT sender;

    CHECK(saMsgInitialize(&handle, NULL, &(SaVersionT){'B', 3, 1}));
    if (strcmp(arguments[count - 1], "sender") == 0) {
        while ((number = next_request()))
            CHECK(saMsgMessageSend(handle, &name, &message, SA_TIME_END));
        return 0;
    }
    CHECK(saMsgQueueOpen(handle, &name, &attributes, SA_MSG_QUEUE_CREATE, SA_TIME_END, &queue));
    ready();
    for (;;) {
        CHECK(saMsgMessageGet(queue, &message, NULL, &sender, SA_TIME_END));
        receive(number, 0);
    }
}
