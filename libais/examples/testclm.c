/*
 * A tour of the Cluster Membership Service: prints the members, then each change until Enter is pressed.
 *
 *     cc $(python3 -m libais --cflags) -o testclm testclm.c $(python3 -m libais --libs clm)
 */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include <openais/saClm.h>

#include "retry.h"

static const char *const CHANGES[] = {"", "", "has joined", "has left", "has a new name or address"};

static void need(const char *what, SaAisErrorT result)
{
    if (result == SA_AIS_OK)
        return;
    fprintf(stderr, "%s failed with error %d\n", what, result);
    exit(1);
}

static void print_node(const SaClmClusterNodeT *node, const char *change)
{
    printf("  node %u, %.*s at %.*s, member since view %llu %s\n", node->nodeId, (int)node->nodeName.length,
           (const char *)node->nodeName.value, (int)node->nodeAddress.length,
           (const char *)node->nodeAddress.value, (unsigned long long)node->initialViewNumber, change);
}

static void print_view(const SaClmClusterNotificationBufferT *view)
{
    printf("view %llu:\n", (unsigned long long)view->viewNumber);
    for (SaUint32T i = 0; i < view->numberOfItems; i++)
        print_node(&view->notification[i].clusterNode, CHANGES[view->notification[i].clusterChange]);
    fflush(stdout);
}

static void tracked(const SaClmClusterNotificationBufferT *view, SaUint32T members, SaAisErrorT result)
{
    need("callback", result);
    printf("now %u members; ", members);
    print_view(view);
}

int main(void)
{
    SaClmClusterNotificationBufferT view = {.notification = NULL};
    SaClmCallbacksT callbacks = {.saClmClusterTrackCallback = tracked};
    SaVersionT version = {'B', 1, 1};
    SaSelectionObjectT selection;
    SaClmClusterNodeT own;
    SaClmHandleT handle;
    SaAisErrorT result;

    do
        result = saClmInitialize(&handle, &callbacks, &version);
    while (try_again(result));
    need("initialise", result);
    need("this node", saClmClusterNodeGet(handle, SA_CLM_LOCAL_NODE_ID, SA_TIME_ONE_SECOND, &own));
    print_node(&own, "(this node)");
    need("track", saClmClusterTrack(handle, SA_TRACK_CURRENT | SA_TRACK_CHANGES_ONLY, &view));
    print_view(&view);
    free(view.notification);
    need("selection object", saClmSelectionObjectGet(handle, &selection));
    for (;;) {
        struct pollfd watched[] = {{.fd = (int)selection, .events = POLLIN}, {.fd = 0, .events = POLLIN}};

        if (poll(watched, 2, -1) < 0 || watched[1].revents)
            break;
        need("dispatch", saClmDispatch(handle, SA_DISPATCH_ALL));
    }
    need("finalize", saClmFinalize(handle));
    return 0;
}
