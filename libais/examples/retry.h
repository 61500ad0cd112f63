/*
 * An Initialize call returns TRY_AGAIN while aisexec is not running yet or is forming its first membership. A
 * program that starts at boot should retry; the examples do so for up to a minute.
 */
#ifndef EXAMPLES_RETRY_H
#define EXAMPLES_RETRY_H

#include <poll.h>
#include <stdio.h>

#include <openais/saAis.h>

enum { PAUSE_MS = 100, PAUSES = 600 };

/* Return whether to retry the call that gave this result, after a short pause. TRY_AGAIN has the same value
 * in SaAisErrorT, SaErrorT and cs_error_t. */
static inline int try_again(int result)
{
    static int pauses;

    if (result != SA_AIS_ERR_TRY_AGAIN || pauses == PAUSES)
        return 0;
    if (pauses++ == 1000 / PAUSE_MS)
        fprintf(stderr, "waiting for aisexec\n");
    poll(NULL, 0, PAUSE_MS);
    return 1;
}

#endif
