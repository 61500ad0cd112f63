/* Sending, receiving and replying to messages. */
#include <stdlib.h>
#include <string.h>

#include "msg.h"

/* ------------------------------------------------------------------ sending */

enum { HEAD, SENDER, DATA, PARTS };

static SaAisErrorT check_message(const SaMsgMessageT *message)
{
    if (message == NULL || (message->data == NULL && message->size > 0))
        return SA_AIS_ERR_INVALID_PARAM;
    if (message->senderName != NULL && message->senderName->length > SA_MAX_NAME_LENGTH)
        return SA_AIS_ERR_INVALID_PARAM;
    return message->size > MSG_DATA_MAX ? SA_AIS_ERR_TOO_BIG : SA_AIS_OK;
}

/* Fill `parts` with the request, sender name and data. `head` points to the message header inside
 * `request`. */
static void pack(struct iovec parts[PARTS], void *request, size_t size, struct msg_message *head,
                 const SaMsgMessageT *message)
{
    const SaNameT *sender = message->senderName;

    *head = (struct msg_message){
        .type = message->type,
        .version = message->version,
        .data_size = (uint32_t)message->size,
        .sender_size = sender != NULL ? sender->length : 0,
        .priority = message->priority,
    };
    parts[HEAD] = (struct iovec){request, size};
    parts[SENDER] = (struct iovec){sender != NULL ? (void *)sender->value : NULL, head->sender_size};
    parts[DATA] = (struct iovec){message->data, message->size};
}

/* Check the flags and return the service with a new reference. On failure return NULL and set *result. */
static struct msg_service *sender(SaMsgHandleT handle, SaMsgAckFlagsT flags, SaAisErrorT *result)
{
    struct msg_service *service;

    *result = SA_AIS_ERR_BAD_FLAGS;
    if (flags & ~(SaMsgAckFlagsT)SA_MSG_MESSAGE_DELIVERED_ACK)
        return NULL;
    *result = SA_AIS_ERR_BAD_HANDLE;
    service = ais_handle_get(handle, AIS_KIND_MSG);
    if (service == NULL)
        return NULL;
    *result = SA_AIS_OK;
    if (flags != 0 && service->callbacks.saMsgMessageDeliveredCallback == NULL)
        *result = SA_AIS_ERR_INIT;
    if (*result == SA_AIS_OK)
        return service;
    ais_handle_put(service);
    return NULL;
}

/* Send a message and wait for the response. `head` points to the message header inside `request`. */
static SaAisErrorT post(SaMsgHandleT handle, void *request, size_t size, struct msg_message *head,
                        const SaMsgMessageT *message, SaMsgAckFlagsT flags, SaTimeT timeout)
{
    SaAisErrorT result = check_message(message);
    struct response_header response;
    struct msg_service *service;
    struct iovec parts[PARTS];

    if (result != SA_AIS_OK)
        return result;
    service = sender(handle, flags, &result);
    if (service == NULL)
        return result;
    pack(parts, request, size, head, message);
    result = ais_call(service->base.connection, parts, PARTS, ais_effective_timeout(timeout), &response, sizeof response);
    ais_handle_put(service);
    return result;
}

static SaAisErrorT send_message(SaMsgHandleT handle, struct msg_send_request *request, const SaNameT *destination,
                                const SaMsgMessageT *message, SaTimeT timeout)
{
    if (!ais_is_name(destination))
        return SA_AIS_ERR_INVALID_PARAM;
    ais_set_name(&request->destination, destination);
    return post(handle, request, sizeof *request, &request->message, message, request->flags, timeout);
}

SaAisErrorT saMsgMessageSend(SaMsgHandleT msgHandle, const SaNameT *destination, const SaMsgMessageT *message,
                             SaTimeT timeout)
{
    struct msg_send_request request = {.id = MSG_REQUEST_SEND};

    return send_message(msgHandle, &request, destination, message, timeout);
}

SaAisErrorT saMsgMessageSendAsync(SaMsgHandleT msgHandle, SaInvocationT invocation, const SaNameT *destination,
                                  const SaMsgMessageT *message, SaMsgAckFlagsT ackFlags)
{
    struct msg_send_request request = {.id = MSG_REQUEST_SEND_ASYNC, .invocation = invocation, .flags = ackFlags};

    return send_message(msgHandle, &request, destination, message, SA_TIME_MAX);
}

static SaAisErrorT reply(SaMsgHandleT handle, struct msg_reply_request *request, const SaMsgSenderIdT *id,
                         const SaMsgMessageT *message, SaTimeT timeout)
{
    if (id == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    request->sender_id = *id;
    return post(handle, request, sizeof *request, &request->message, message, request->flags, timeout);
}

SaAisErrorT saMsgMessageReply(SaMsgHandleT msgHandle, const SaMsgMessageT *replyMessage,
                              const SaMsgSenderIdT *senderId, SaTimeT timeout)
{
    struct msg_reply_request request = {.id = MSG_REQUEST_REPLY};

    return reply(msgHandle, &request, senderId, replyMessage, timeout);
}

SaAisErrorT saMsgMessageReplyAsync(SaMsgHandleT msgHandle, SaInvocationT invocation,
                                   const SaMsgMessageT *replyMessage, const SaMsgSenderIdT *senderId,
                                   SaMsgAckFlagsT ackFlags)
{
    struct msg_reply_request request = {.id = MSG_REQUEST_REPLY_ASYNC, .invocation = invocation, .flags = ackFlags};

    return reply(msgHandle, &request, senderId, replyMessage, SA_TIME_MAX);
}

/* ------------------------------------------------------------------ receiving */

/* The caller's output arguments for a received message. */
struct receiver {
    SaMsgMessageT *message;
    SaTimeT *sent;
    SaMsgSenderIdT *id;
};

static uint64_t room_of(const SaMsgMessageT *message)
{
    return message->data != NULL ? message->size : MSG_ANY_SIZE;
}

/* Copy a received message to the caller. `rest` holds the sender's name followed by the data. */
static SaAisErrorT fill(const struct receiver *to, const struct msg_received_response *head, const char *rest)
{
    const struct msg_message *found = &head->message;
    SaMsgMessageT *message = to->message;

    if (message->data == NULL)
        message->data = malloc(found->data_size + (size_t)1);
    if (message->data == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    memcpy(message->data, rest + found->sender_size, found->data_size);
    message->type = found->type;
    message->version = found->version;
    message->size = found->data_size;
    message->priority = found->priority;
    if (message->senderName != NULL) {
        *message->senderName = (SaNameT){.length = found->sender_size};
        memcpy(message->senderName->value, rest, found->sender_size);
    }
    if (to->sent != NULL)
        *to->sent = head->sent;
    if (to->id != NULL)
        *to->id = head->sender_id;
    return SA_AIS_OK;
}

/* Parse a response, which lies unaligned in the ring. *ticket is nonzero if the message has yet to arrive. */
static SaAisErrorT parse_response(const struct receiver *to, SaAisErrorT result, const void *response, size_t size,
                        uint64_t *ticket)
{
    struct msg_received_response head;

    if (size < sizeof head)
        return result == SA_AIS_OK ? SA_AIS_ERR_LIBRARY : result;
    memcpy(&head, response, sizeof head);
    *ticket = head.ticket;
    if (result == SA_AIS_ERR_NO_SPACE)
        to->message->size = head.message.data_size;
    if (result != SA_AIS_OK || head.ticket != 0)
        return result;
    if (size - sizeof head < (size_t)head.message.sender_size + head.message.data_size
        || head.message.sender_size > SA_MAX_NAME_LENGTH || head.message.data_size > room_of(to->message))
        return SA_AIS_ERR_LIBRARY;
    return fill(to, &head, (const char *)response + sizeof head);
}

/* A call that the daemon has answered with a ticket. */
struct blocked_call {
    struct msg_service *service;
    struct msg_wait_request wait;
};

/* Drop the ticket of a cancelled thread, which may not have begun to wait for it. */
static void give_up(void *abandoned)
{
    const struct blocked_call *blocked = abandoned;
    struct msg_wait_request request = {.id = MSG_REQUEST_GIVE_UP, .ticket = blocked->wait.ticket};
    const struct iovec part = {&request, sizeof request};

    (void)ais_call_no_wait(blocked->service->base.connection, &part, 1);
}

static SaAisErrorT redeem(struct blocked_call *blocked, const struct receiver *to)
{
    struct ais_waiting *waiting = &blocked->service->waiting;
    struct ais_waiting_call *call;
    const void *response;
    SaAisErrorT result;
    size_t size;

    pthread_cleanup_push(give_up, blocked);
    result = ais_waiting_begin(waiting, &blocked->wait, sizeof blocked->wait, &call, &response, &size);
    pthread_cleanup_pop(0);
    if (response == NULL)
        return result;
    result = parse_response(to, result, response, size, &blocked->wait.ticket);
    ais_waiting_end(waiting, call);
    return result;
}

/* Send a request whose response is a message, and wait on a separate connection if none is available yet.
 * Only the daemon enforces the timeout: if the library gave up first, a late response would lose the
 * message. */
static SaAisErrorT receive(struct msg_service *service, const struct iovec *parts, int count,
                           const struct receiver *to)
{
    struct blocked_call blocked = {service, {.id = MSG_REQUEST_WAIT}};
    const void *response;
    SaAisErrorT result;
    int cancel_state;
    size_t size;

    /* The first response may already carry the message, which a cancellation would discard. */
    pthread_testcancel();
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    result = ais_call_begin(service->base.connection, parts, count, SA_TIME_MAX, &response, &size);
    pthread_setcancelstate(cancel_state, NULL);
    if (response == NULL)
        return result;
    result = parse_response(to, result, response, size, &blocked.wait.ticket);
    ais_call_end(service->base.connection);
    return result != SA_AIS_OK || blocked.wait.ticket == 0 ? result : redeem(&blocked, to);
}

/* Like receive(), and then drop the reference to `held`, even if the thread is cancelled. */
static SaAisErrorT receive_and_put(void *held, struct msg_service *service, const struct iovec *parts, int count,
                                   const struct receiver *to)
{
    SaAisErrorT result;

    pthread_cleanup_push(ais_handle_put, held);
    result = receive(service, parts, count, to);
    pthread_cleanup_pop(1);
    return result;
}

SaAisErrorT saMsgMessageGet(SaMsgQueueHandleT queueHandle, SaMsgMessageT *message, SaTimeT *sendTime,
                            SaMsgSenderIdT *senderId, SaTimeT timeout)
{
    struct msg_get_request request = {.id = MSG_REQUEST_GET, .queue = queueHandle, .timeout = timeout};
    const struct iovec part = {&request, sizeof request};
    const struct receiver to = {message, sendTime, senderId};
    struct msg_queue *queue;

    if (message == NULL || senderId == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    queue = ais_handle_get(queueHandle, AIS_KIND_QUEUE);
    if (queue == NULL)
        return SA_AIS_ERR_BAD_HANDLE;
    request.room = room_of(message);
    return receive_and_put(queue, msg_service_of(queue), &part, 1, &to);
}

SaAisErrorT saMsgMessageCancel(SaMsgQueueHandleT queueHandle)
{
    struct msg_queue_request request = {.id = MSG_REQUEST_CANCEL, .queue = queueHandle};
    struct response_header response;

    return msg_queue_call(queueHandle, &request, sizeof request, &response, sizeof response);
}

SaAisErrorT saMsgMessageSendReceive(SaMsgHandleT msgHandle, const SaNameT *destination,
                                    const SaMsgMessageT *sendMessage, SaMsgMessageT *receiveMessage,
                                    SaTimeT *replySendTime, SaTimeT timeout)
{
    struct msg_send_request request = {.id = MSG_REQUEST_SEND_RECEIVE, .timeout = timeout};
    const struct receiver to = {receiveMessage, replySendTime, NULL};
    SaAisErrorT result = check_message(sendMessage);
    struct iovec parts[PARTS];
    struct msg_service *service;

    if (!ais_is_name(destination) || receiveMessage == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    if (result != SA_AIS_OK)
        return result;
    service = sender(msgHandle, 0, &result);
    if (service == NULL)
        return result;
    if (timeout <= 0) {
        ais_handle_put(service);
        return SA_AIS_ERR_TIMEOUT;
    }
    request.room = room_of(receiveMessage);
    ais_set_name(&request.destination, destination);
    pack(parts, &request, sizeof request, &request.message, sendMessage);
    return receive_and_put(service, service, parts, PARTS, &to);
}
