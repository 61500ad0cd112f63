/*
 * Writes or reads versions of the section "a" of the durable checkpoint NAME. A version repeats one byte.
 *
 *     ckpt_versions overwrite NAME SIZE     prints `written` after each call, until it is killed
 *     ckpt_versions write NAME SIZE         does the same with two I/O vectors
 *     ckpt_versions read NAME SIZE COUNT    reads COUNT times, and prints `== end` if each version was whole
 *
 * Libraries: saCkpt
 */
#define _GNU_SOURCE
#include <string.h>
#include <unistd.h>

#include <saCkpt.h>

#include "ais_errors.h"

static const SaCkptSectionIdT section = { 1, (SaUint8T *)"a" };

static int read_versions(SaCkptCheckpointHandleT checkpoint, size_t size, int count)
{
	while (count-- > 0) {
		SaCkptIOVectorElementT element = { .sectionId = section };
		const char *data;

		NEED(saCkptCheckpointRead(checkpoint, &element, 1, NULL));
		data = element.dataBuffer;
		if (element.readSize != size || memcmp(data, data + 1, size - 1) != 0) {
			printf("read %zu bytes that are not one version\n", (size_t)element.readSize);
			return 1;
		}
		NEED(saCkptIOVectorElementDataFree(checkpoint, element.dataBuffer));
	}
	printf("== end\n");
	return 0;
}

int main(int argc, char **argv)
{
	const size_t size = strtoul(argv[3], NULL, 10);
	char *data = malloc(size);
	const SaCkptIOVectorElementT halves[] = {
		{ .sectionId = section, .dataBuffer = data, .dataSize = size / 2 },
		{ .sectionId = section, .dataBuffer = data, .dataSize = size - size / 2, .dataOffset = size / 2 },
	};
	SaVersionT version = { 'B', 1, 1 };
	SaNameT name = { (SaUint16T)strlen(argv[2]), "" };
	SaCkptHandleT handle;
	SaCkptCheckpointHandleT checkpoint;

	memcpy(name.value, argv[2], name.length);
	NEED(saCkptInitialize(&handle, NULL, &version));
	NEED(saCkptCheckpointOpen(handle, &name, NULL, SA_CKPT_CHECKPOINT_READ | SA_CKPT_CHECKPOINT_WRITE, 0,
				  &checkpoint));
	if (argc > 4)
		return read_versions(checkpoint, size, atoi(argv[4]));
	for (int number = getpid();; number++) {
		SaAisErrorT result;

		memset(data, number, size);
		if (strcmp(argv[1], "write") == 0)
			result = saCkptCheckpointWrite(checkpoint, halves, 2, NULL);
		else
			result = saCkptSectionOverwrite(checkpoint, &section, data, size);
		if (result != SA_AIS_OK && result != SA_AIS_ERR_TRY_AGAIN)
			return result;
		if (result == SA_AIS_OK) {
			printf("written\n");
			fflush(stdout);
		}
	}
}
