/*
 * Prints whether the program runs with raised privileges, and the result of initializing each service.
 * With an argument, it instead waits for a message after the environment has changed to that directory.
 *
 * Libraries: ais
 */
#include <cpg.h>
#include <evs.h>
#include <saAmf.h>
#include <saCkpt.h>
#include <saClm.h>
#include <saEvt.h>
#include <saLck.h>
#include <saMsg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>

#define VERSION (&(SaVersionT){'B', 1, 1})

/* A call that waits opens a second connection. */
static int wait_for_message(const char *directory)
{
	SaMsgQueueCreationAttributesT attributes = {.size = {64, 64, 64, 64}};
	SaNameT name = {5, "queue"};
	char data[64];
	SaMsgMessageT message = {.data = data, .size = sizeof data};
	SaMsgHandleT service;
	SaMsgQueueHandleT queue;
	SaMsgSenderIdT sender;
	SaTimeT sent;

	if (saMsgInitialize(&service, NULL, VERSION) != SA_AIS_OK ||
	    saMsgQueueOpen(service, &name, &attributes, SA_MSG_QUEUE_CREATE, SA_TIME_END, &queue) != SA_AIS_OK)
		return 1;
	setenv("AISEXEC_SOCKET_DIR", directory, 1);
	printf("%d\n", saMsgMessageGet(queue, &message, &sent, &sender, SA_TIME_ONE_SECOND));
	return 0;
}

int main(int count, char **arguments)
{
	SaAmfHandleT amf;
	SaCkptHandleT ckpt;
	SaClmHandleT clm;
	SaEvtHandleT evt;
	SaLckHandleT lck;
	SaMsgHandleT msg;
	evs_handle_t evs;
	cpg_handle_t cpg;

	if (count > 1)
		return wait_for_message(arguments[1]);
	printf("%lu\n", getauxval(AT_SECURE));
	printf("%d\n", saAmfInitialize(&amf, NULL, VERSION));
	printf("%d\n", saCkptInitialize(&ckpt, NULL, VERSION));
	printf("%d\n", saClmInitialize(&clm, NULL, VERSION));
	printf("%d\n", saEvtInitialize(&evt, NULL, VERSION));
	printf("%d\n", saLckInitialize(&lck, NULL, VERSION));
	printf("%d\n", saMsgInitialize(&msg, NULL, VERSION));
	printf("%d\n", evs_initialize(&evs, &(evs_callbacks_t){0}));
	printf("%d\n", cpg_initialize(&cpg, &(cpg_callbacks_t){0}));
	return 0;
}
