/* Names as strings, for programs that do not look into SaNameT. */
#include <string.h>

#include <saAis.h>

void saAisNameLend(SaConstStringT value, SaNameT *name)
{
    size_t length = strnlen(value, SA_MAX_NAME_LENGTH + 1);

    /* One that is too long keeps a length that all calls refuse: its beginning may be another's name. */
    name->length = (SaUint16T)length;
    if (length > SA_MAX_NAME_LENGTH)
        length = SA_MAX_NAME_LENGTH;
    memmove(name->value, value, length);
    memset(name->value + length, 0, SA_MAX_NAME_LENGTH - length);
}

SaConstStringT saAisNameBorrow(const SaNameT *name)
{
    static _Thread_local char ended[SA_MAX_NAME_LENGTH + 1];
    size_t length = name->length < SA_MAX_NAME_LENGTH ? name->length : SA_MAX_NAME_LENGTH;

    if (length < SA_MAX_NAME_LENGTH && name->value[length] == 0)
        return (SaConstStringT)name->value;
    memcpy(ended, name->value, length);
    ended[length] = 0;
    return ended;
}
