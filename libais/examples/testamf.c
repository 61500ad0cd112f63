/*
 * One of six AMF components, testamf1 to testamf6, which print the states that AMF assigns to them. They use
 * release A.01.01 of the API and need the amf.conf in this directory. NUMBER selects the component:
 *
 *     cc -DNUMBER=3 $(python3 -m libais --cflags) -o testamf3 testamf.c $(python3 -m libais --libs amf)
 *
 * Components 1 and 2, 3 and 4, and 5 and 6 form three service units. A unit is in service only while both of its
 * components are healthy. testamf2 reports an error a second after its first assignment, and cancels it a second
 * later.
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include <openais/ais_amf.h>

#include "retry.h"

#if !defined(NUMBER) || NUMBER < 1 || NUMBER > 6
#error "select a component with -DNUMBER=1 to -DNUMBER=6"
#endif

enum { REPORTING_COMPONENT = 2, STEP_MS = 1000 };

static SaNameT name;

/* The progress of testamf2's error report. The other components stay in UNASSIGNED. */
static enum { UNASSIGNED, REPORT_DUE, CANCEL_DUE, DONE } stage;
static long long due_ms;

static void need(const char *what, SaErrorT result)
{
    if (result == SA_OK)
        return;
    fprintf(stderr, "%s: %s failed with error %d\n", (const char *)name.value, what, result);
    exit(1);
}

static void report(const char *text)
{
    printf("%s: %s\n", (const char *)name.value, text);
    fflush(stdout);
}

static long long now_ms(void)
{
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000LL + time.tv_nsec / 1000000;
}

/* The result is ignored, because AMF refuses a response that comes too late, as it does after Ctrl-Z and `fg`. */
static void respond(SaInvocationT invocation)
{
    (void)saAmfResponse(invocation, SA_OK);
}

static void on_healthcheck(SaInvocationT invocation, const SaNameT *component, SaAmfHealthcheckT type)
{
    (void)component, (void)type;
    respond(invocation);
}

static void on_readiness(SaInvocationT invocation, const SaNameT *component, SaAmfReadinessStateT state)
{
    static const char *const STATES[] = {"", "out of service", "in service", "stopping"};

    (void)component;
    report(STATES[state]);
    respond(invocation);
    if (state == SA_AMF_STOPPING)
        (void)saAmfStoppingComplete(invocation, SA_OK);
}

static void on_assignment(SaInvocationT invocation, const SaNameT *component, const SaNameT *instance,
                          SaAmfCSIFlagsT flags, SaAmfHAStateT *state, SaNameT *active,
                          SaAmfCSITransitionDescriptorT transition)
{
    static const char *const STATES[] = {"", "active", "standby", "quiesced"};

    (void)component, (void)instance, (void)flags, (void)active, (void)transition;
    report(STATES[*state]);
    respond(invocation);
    if (NUMBER == REPORTING_COMPONENT && stage == UNASSIGNED) {
        stage = REPORT_DUE;
        due_ms = now_ms() + STEP_MS;
    }
}

static void on_removal(SaInvocationT invocation, const SaNameT *component, const SaNameT *instance,
                       const SaAmfCSIFlagsT *flags)
{
    (void)component, (void)instance, (void)flags;
    respond(invocation);
}

static void on_terminate(SaInvocationT invocation, const SaNameT *component)
{
    (void)component;
    report("terminated");
    respond(invocation);
    exit(0);
}

/* Report or cancel the error if that is due. Return the timeout for poll() until the next step. */
static int run_error_step(void)
{
    static const SaAmfErrorDescriptorT ERROR = {
        .errorReportType = SA_AMF_PROCESSING_ERROR_ALARM_TYPE,
        .probableCause = SA_AMF_SOFTWARE_ERROR,
        .errorImpactAndSeverity = SA_AMF_MAJOR,
        .recommendedRecovery = SA_AMF_NO_RECOMMENDATION,
    };
    long long left = due_ms - now_ms();
    SaErrorT result;

    if (stage != REPORT_DUE && stage != CANCEL_DUE)
        return -1;
    if (left > 0)
        return (int)left;
    result = stage == REPORT_DUE ? saAmfErrorReport(&name, &name, 0, &ERROR, NULL) : saAmfErrorCancelAll(&name);
    if (result == SA_ERR_TRY_AGAIN)
        return PAUSE_MS;
    need(stage == REPORT_DUE ? "error report" : "error cancellation", result);
    report(stage == REPORT_DUE ? "reported an error" : "cancelled the error");
    stage++;
    due_ms = now_ms() + STEP_MS;
    return STEP_MS;
}

int main(void)
{
    const SaAmfCallbacksT callbacks = {
        .saAmfHealthcheckCallback = on_healthcheck,
        .saAmfReadinessStateSetCallback = on_readiness,
        .saAmfComponentTerminateCallback = on_terminate,
        .saAmfCSISetCallback = on_assignment,
        .saAmfCSIRemoveCallback = on_removal,
    };
    const SaVersionT version = {'A', 1, 1};
    SaSelectionObjectT selection;
    SaAmfHandleT handle;
    SaErrorT result;

    name.length = (SaUint16T)snprintf((char *)name.value, sizeof name.value, "testamf%d", NUMBER);
    do
        result = saAmfInitialize(&handle, &callbacks, &version);
    while (try_again(result));
    need("initialise", result);
    do
        result = saAmfComponentRegister(&handle, &name, NULL);
    while (try_again(result));
    if (result == SA_ERR_INVALID_PARAM)
        fprintf(stderr, "The daemon does not know this component. Install the amf.conf of the examples.\n");
    need("register", result);
    report("registered");
    need("selection object", saAmfSelectionObjectGet(&handle, &selection));
    for (;;) {
        struct pollfd watched = {.fd = (int)selection, .events = POLLIN};

        if (poll(&watched, 1, run_error_step()) > 0)
            need("dispatch", saAmfDispatch(&handle, SA_DISPATCH_ALL));
    }
}
