/* Types, constants and error codes shared by all AIS services (SA Forum release B.01.01). */
#ifndef LIBAIS_SAAIS_H
#define LIBAIS_SAAIS_H

#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef int8_t SaInt8T;
typedef int16_t SaInt16T;
typedef int32_t SaInt32T;
typedef int64_t SaInt64T;
typedef uint8_t SaUint8T;
typedef uint16_t SaUint16T;
typedef uint32_t SaUint32T;
typedef uint64_t SaUint64T;
typedef float SaFloatT;
typedef double SaDoubleT;
typedef char *SaStringT;
typedef const char *SaConstStringT;

typedef enum { SA_FALSE = 0, SA_TRUE = 1 } SaBoolT;

/* A duration, or a time since the Unix epoch, in nanoseconds. */
typedef SaInt64T SaTimeT;

#define SA_TIME_BEGIN 0x0ULL
#define SA_TIME_END ((SaTimeT)0x7FFFFFFFFFFFFFFFULL)
#define SA_TIME_MAX SA_TIME_END
#define SA_TIME_UNKNOWN 0x8000000000000000ULL
#define SA_TIME_ONE_MICROSECOND 1000ULL
#define SA_TIME_ONE_MILLISECOND 1000000ULL
#define SA_TIME_ONE_SECOND 1000000000ULL
#define SA_TIME_ONE_MINUTE 60000000000ULL
#define SA_TIME_ONE_HOUR 3600000000000ULL
#define SA_TIME_ONE_DAY 86400000000000ULL

#define SA_MAX_NAME_LENGTH 256

/* A name of `length` bytes. It need not be NUL-terminated. */
typedef struct {
    SaUint16T length;
    SaUint8T value[SA_MAX_NAME_LENGTH];
} SaNameT;

/* Conversions between SaNameT and C strings, as in OpenSAF. Extended (longer) names are not supported: every
 * call rejects a name that saAisNameLend() made from a longer string. */
#define SA_MAX_UNEXTENDED_NAME_LENGTH SA_MAX_NAME_LENGTH
void saAisNameLend(SaConstStringT value, SaNameT *name);
/* Return the name as a string. An unterminated name is copied; the copy lasts until the thread's next
 * call. */
SaConstStringT saAisNameBorrow(const SaNameT *name);

typedef struct {
    char releaseCode;
    unsigned char majorVersion;
    unsigned char minorVersion;
} SaVersionT;

typedef SaUint64T SaNtfIdentifierT;
#define SA_NTF_IDENTIFIER_UNUSED ((SaNtfIdentifierT)0)

typedef struct {
    SaNtfIdentifierT rootCorrelationId;
    SaNtfIdentifierT parentCorrelationId;
    SaNtfIdentifierT notificationId;
} SaNtfCorrelationIdsT;

typedef SaUint64T SaSelectionObjectT;
typedef SaUint64T SaInvocationT;
typedef SaUint64T SaSizeT;

#define SA_HANDLE_INVALID 0x0ULL

#define SA_TRACK_CURRENT 0x01
#define SA_TRACK_CHANGES 0x02
#define SA_TRACK_CHANGES_ONLY 0x04

typedef enum {
    SA_DISPATCH_ONE = 1,
    SA_DISPATCH_ALL = 2,
    SA_DISPATCH_BLOCKING = 3
} SaDispatchFlagsT;

typedef enum {
    SA_AIS_OK = 1,
    SA_AIS_ERR_LIBRARY = 2,
    SA_AIS_ERR_VERSION = 3,
    SA_AIS_ERR_INIT = 4,
    SA_AIS_ERR_TIMEOUT = 5,
    SA_AIS_ERR_TRY_AGAIN = 6,
    SA_AIS_ERR_INVALID_PARAM = 7,
    SA_AIS_ERR_NO_MEMORY = 8,
    SA_AIS_ERR_BAD_HANDLE = 9,
    SA_AIS_ERR_BUSY = 10,
    SA_AIS_ERR_ACCESS = 11,
    SA_AIS_ERR_NOT_EXIST = 12,
    SA_AIS_ERR_NAME_TOO_LONG = 13,
    SA_AIS_ERR_EXIST = 14,
    SA_AIS_ERR_NO_SPACE = 15,
    SA_AIS_ERR_INTERRUPT = 16,
    SA_AIS_ERR_NAME_NOT_FOUND = 17,
    SA_AIS_ERR_NO_RESOURCES = 18,
    SA_AIS_ERR_NOT_SUPPORTED = 19,
    SA_AIS_ERR_BAD_OPERATION = 20,
    SA_AIS_ERR_FAILED_OPERATION = 21,
    SA_AIS_ERR_MESSAGE_ERROR = 22,
    SA_AIS_ERR_QUEUE_FULL = 23,
    SA_AIS_ERR_QUEUE_NOT_AVAILABLE = 24,
    SA_AIS_ERR_BAD_FLAGS = 25,
    SA_AIS_ERR_TOO_BIG = 26,
    SA_AIS_ERR_NO_SECTIONS = 27,
    /* Later releases of the specification added 28 to 40. Programs test for them, but no call returns them. */
    SA_AIS_ERR_NO_OP = 28,
    SA_AIS_ERR_REPAIR_PENDING = 29,
    SA_AIS_ERR_NO_BINDINGS = 30,
    SA_AIS_ERR_UNAVAILABLE = 31,
    SA_AIS_ERR_CAMPAIGN_ERROR_DETECTED = 32,
    SA_AIS_ERR_CAMPAIGN_PROC_FAILED = 33,
    SA_AIS_ERR_CAMPAIGN_CANCELED = 34,
    SA_AIS_ERR_CAMPAIGN_FAILED = 35,
    SA_AIS_ERR_CAMPAIGN_SUSPENDED = 36,
    SA_AIS_ERR_CAMPAIGN_SUSPENDING = 37,
    SA_AIS_ERR_ACCESS_DENIED = 38,
    SA_AIS_ERR_NOT_READY = 39,
    SA_AIS_ERR_DEPLOYMENT = 40,
    SA_AIS_ERR_SECURITY = 100
} SaAisErrorT;

typedef union {
    SaInt64T int64Value;
    SaUint64T uint64Value;
    SaTimeT timeValue;
    SaFloatT floatValue;
    SaDoubleT doubleValue;
} SaLimitValueT;

#ifdef __cplusplus
}
#endif

#endif
