/*
 * sessions.py in C, for the same client: sessions [ADDRESS]. AMF must start it.
 *
 *     cc $(python3 -m libais --cflags) -o sessions sessions.c $(python3 -m libais --libs amf ckpt)
 */
#include <arpa/inet.h>
#include <poll.h>
#include <saAmf.h>
#include <saCkpt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct session {
    long long last, total;
};

static SaAmfHandleT amf;
static SaCkptCheckpointHandleT sessions;
static struct sockaddr_in address = {.sin_family = AF_INET};
static int server = -1; /* open only while this program is active */

/* Add an amount to a session's total. A request is "SESSION SERIAL AMOUNT". */
static void answer(void)
{
    char text[300] = "", name[33];
    long long serial, amount;
    struct sockaddr client;
    socklen_t size = sizeof client;

    if (recvfrom(server, text, 100, MSG_DONTWAIT, &client, &size) < 0
        || sscanf(text, "%32s %9lld %9lld", name, &serial, &amount) != 3)
        return;

    struct session state = {0, 0};
    SaCkptSectionIdT id = {strlen(name), (SaUint8T *)name};
    SaCkptSectionCreationAttributesT section = {&id, SA_TIME_END};
    SaCkptIOVectorElementT part = {.sectionId = id, .dataBuffer = &state, .dataSize = sizeof state};
    SaAisErrorT result = saCkptCheckpointRead(sessions, &part, 1, NULL);

    if (result == SA_AIS_ERR_NOT_EXIST)
        result = saCkptSectionCreate(sessions, &section, &state, sizeof state);
    if (result == SA_AIS_OK && serial > state.last) { /* a repeated request counts once */
        state = (struct session){serial, state.total + amount};
        result = saCkptSectionOverwrite(sessions, &id, &state, sizeof state); /* store first, then acknowledge */
    }
    if (result == SA_AIS_ERR_BAD_HANDLE) { /* AMF starts the program again */
        fprintf(stderr, "the sessions are lost\n");
        exit(1);
    }
    if (result != SA_AIS_OK) { /* the client retries */
        fprintf(stderr, "cannot store session %s: error %d\n", name, result);
        return;
    }
    snprintf(text, sizeof text, "%lld %lld %s", state.last, state.total, getenv("SA_AMF_NODE"));
    sendto(server, text, strlen(text), 0, &client, size);
}

static void take_role(SaInvocationT invocation, int is_active)
{
    if (server >= 0)
        close(server); /* stop serving before responding */
    server = is_active ? socket(AF_INET, SOCK_DGRAM, 0) : -1;
    if (is_active && bind(server, (struct sockaddr *)&address, sizeof address) != 0) {
        perror("bind");
        exit(1);
    }
    saAmfResponse(amf, invocation, SA_AIS_OK);
}

static void set(SaInvocationT invocation, const SaNameT *component, SaAmfHAStateT state, SaAmfCSIDescriptorT work)
{
    take_role(invocation, state == SA_AMF_HA_ACTIVE);
    if (state == SA_AMF_HA_QUIESCING)
        saAmfCSIQuiescingComplete(amf, invocation, SA_AIS_OK);
}

static void take_away(SaInvocationT invocation, const SaNameT *component, const SaNameT *work, SaAmfCSIFlagsT flags)
{
    take_role(invocation, 0);
}

static void end(SaInvocationT invocation, const SaNameT *component)
{
    take_role(invocation, 0);
    exit(0);
}

static SaAisErrorT open_sessions(void)
{
    const SaNameT name = {6, "totals"};
    const SaCkptCheckpointCreationAttributesT attributes = {
        .creationFlags = SA_CKPT_WR_ALL_REPLICAS,
        .checkpointSize = 100000 * sizeof(struct session),
        .retentionDuration = SA_TIME_END, /* with 0, stopping all programs would delete the sessions */
        .maxSections = 100000,
        .maxSectionSize = sizeof(struct session),
        .maxSectionIdSize = 32,
    };
    const SaCkptCheckpointOpenFlagsT flags =
        SA_CKPT_CHECKPOINT_CREATE | SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE | SA_CKPT_CHECKPOINT_DURABLE;
    SaVersionT version = {'B', 1, 1};
    SaCkptHandleT service;
    SaAisErrorT result;

    while ((result = saCkptInitialize(&service, NULL, &version)) == SA_AIS_ERR_TRY_AGAIN)
        poll(NULL, 0, 100);
    if (result != SA_AIS_OK)
        return result;
    while ((result = saCkptCheckpointOpen(service, &name, &attributes, flags, SA_TIME_END, &sessions))
           == SA_AIS_ERR_TRY_AGAIN)
        poll(NULL, 0, 100);
    return result;
}

int main(int argc, char **argv)
{
    const SaAmfCallbacksT callbacks = {
        .saAmfCSISetCallback = set,
        .saAmfCSIRemoveCallback = take_away,
        .saAmfComponentTerminateCallback = end,
    };
    SaVersionT version = {'B', 1, 1};
    SaSelectionObjectT orders;
    SaNameT name;
    SaAisErrorT result;

    address.sin_addr.s_addr = inet_addr(argc > 1 ? argv[1] : "127.0.0.1");
    address.sin_port = htons(7000);
    if ((result = open_sessions()) != SA_AIS_OK /* get ready first, then register */
        || (result = saAmfInitialize(&amf, &callbacks, &version)) != SA_AIS_OK
        || (result = saAmfSelectionObjectGet(amf, &orders)) != SA_AIS_OK
        || (result = saAmfComponentNameGet(amf, &name)) != SA_AIS_OK
        || (result = saAmfComponentRegister(amf, &name, NULL)) != SA_AIS_OK) {
        fprintf(stderr, "cannot start: error %d\n", result);
        return 1;
    }
    while (saAmfDispatch(amf, SA_DISPATCH_ALL) == SA_AIS_OK) {
        struct pollfd ready[] = {{(int)orders, POLLIN, 0}, {server, POLLIN, 0}};

        if (poll(ready, 2, -1) > 0 && ready[1].revents)
            answer();
    }
    return 1; /* the daemon has exited */
}
