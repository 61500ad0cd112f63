/* Conversions between SaNameT and C strings. */
#include <string.h>

#include <saAis.h>

void saAisNameLend(SaConstStringT value, SaNameT *name)
{
    size_t length = strnlen(value, SA_MAX_NAME_LENGTH + 1);

    /* An overlong name keeps an invalid length, which all calls reject: truncated, it could equal another
     * name. */
    name->length = (SaUint16T)length;
    if (length > SA_MAX_NAME_LENGTH)
        length = SA_MAX_NAME_LENGTH;
    memmove(name->value, value, length);
    memset(name->value + length, 0, SA_MAX_NAME_LENGTH - length);
}

SaConstStringT saAisNameBorrow(const SaNameT *name)
{
    static _Thread_local char terminated[SA_MAX_NAME_LENGTH + 1];
    size_t length = name->length < SA_MAX_NAME_LENGTH ? name->length : SA_MAX_NAME_LENGTH;

    if (length < SA_MAX_NAME_LENGTH && name->value[length] == 0)
        return (SaConstStringT)name->value;
    memcpy(terminated, name->value, length);
    terminated[length] = 0;
    return terminated;
}
