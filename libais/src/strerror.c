#include "corosync/corotypes.h"

/* The strings match those of corosync's cs_strerror(). */
#define NAMED(error)                                                                                   \
    case error:                                                                                        \
        return #error

const char *cs_strerror(cs_error_t error)
{
    switch (error) {
    case CS_OK:
        return "success";
        NAMED(CS_ERR_LIBRARY);
        NAMED(CS_ERR_VERSION);
        NAMED(CS_ERR_INIT);
        NAMED(CS_ERR_TIMEOUT);
        NAMED(CS_ERR_TRY_AGAIN);
        NAMED(CS_ERR_INVALID_PARAM);
        NAMED(CS_ERR_NO_MEMORY);
        NAMED(CS_ERR_BAD_HANDLE);
        NAMED(CS_ERR_BUSY);
        NAMED(CS_ERR_ACCESS);
        NAMED(CS_ERR_NOT_EXIST);
        NAMED(CS_ERR_NAME_TOO_LONG);
        NAMED(CS_ERR_EXIST);
        NAMED(CS_ERR_NO_SPACE);
        NAMED(CS_ERR_INTERRUPT);
        NAMED(CS_ERR_NAME_NOT_FOUND);
        NAMED(CS_ERR_NO_RESOURCES);
        NAMED(CS_ERR_NOT_SUPPORTED);
        NAMED(CS_ERR_BAD_OPERATION);
        NAMED(CS_ERR_FAILED_OPERATION);
        NAMED(CS_ERR_MESSAGE_ERROR);
        NAMED(CS_ERR_QUEUE_FULL);
        NAMED(CS_ERR_QUEUE_NOT_AVAILABLE);
        NAMED(CS_ERR_BAD_FLAGS);
        NAMED(CS_ERR_TOO_BIG);
        NAMED(CS_ERR_NO_SECTIONS);
        NAMED(CS_ERR_CONTEXT_NOT_FOUND);
        NAMED(CS_ERR_TOO_MANY_GROUPS);
        NAMED(CS_ERR_SECURITY);
    }
    return "unknown error";
}
