/*
 * An OpenAIS 1.1.4 component, which gets the CSI descriptor by pointer. It prints its callbacks.
 *
 *     amf_openais COMPONENT compiled    uses the variant that the header selects
 *     amf_openais COMPONENT linked      uses the symbol version of programs linked against OpenAIS
 * Libraries: SaAmf
 */
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include <openais/saAmf.h>

SaAisErrorT initialize_as_linked(SaAmfHandleT *handle, const SaAmfCallbacksT *callbacks, SaVersionT *version);
__asm__(".symver initialize_as_linked, saAmfInitialize@OPENAIS_AMF_B.01.01");

static SaAmfHandleT handle;

static void on_set(SaInvocationT invocation, const SaNameT *component, SaAmfHAStateT state,
		   SaAmfCSIDescriptorT *descriptor)
{
	(void)component;
	printf("%d %s", state, (const char *)descriptor->csiName.value);
	for (SaUint32T i = 0; i < descriptor->csiAttr.number; i++)
		printf(" %s=%s", (const char *)descriptor->csiAttr.attr[i].attrName,
		       (const char *)descriptor->csiAttr.attr[i].attrValue);
	puts("");
	saAmfResponse(handle, invocation, SA_AIS_OK);
}

static void on_remove(SaInvocationT invocation, const SaNameT *component, const SaNameT *csi, SaAmfCSIFlagsT flags)
{
	(void)component;
	(void)csi;
	(void)flags;
	saAmfResponse(handle, invocation, SA_AIS_OK);
}

static void on_end(SaInvocationT invocation, const SaNameT *component)
{
	(void)component;
	saAmfResponse(handle, invocation, SA_AIS_OK);
}

static const SaAmfCallbacksT callbacks = {
	.saAmfComponentTerminateCallback = on_end,
	.saAmfCSISetCallback = on_set,
	.saAmfCSIRemoveCallback = on_remove,
};

int main(int argc, char **argv)
{
	SaVersionT version = { 'B', 1, 1 };
	SaNameT own = { 0, "" };
	SaAisErrorT result;

	if (argc != 3)
		return 2;
	setvbuf(stdout, NULL, _IOLBF, 0);
	own.length = (SaUint16T)sprintf((char *)own.value, "%.200s", argv[1]);
	do {
		poll(NULL, 0, 10);
		result = strcmp(argv[2], "linked") == 0 ? initialize_as_linked(&handle, &callbacks, &version)
							: saAmfInitialize(&handle, &callbacks, &version);
	} while (result == SA_AIS_ERR_TRY_AGAIN);
	result = saAmfComponentRegister(handle, &own, NULL);
	if (result != SA_AIS_OK) {
		printf("register failed: %d\n", result);
		return 1;
	}
	saAmfDispatch(handle, SA_DISPATCH_BLOCKING);
	return 0;
}
