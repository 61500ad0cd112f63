/* Byte swapping, for programs that exchange integers between nodes of different byte order. */
#ifndef LIBAIS_SWAB_H
#define LIBAIS_SWAB_H

#include <stdint.h>

/* Each macro evaluates its argument once, and is a constant expression if its argument is one. */
#define swab16(x) ((uint16_t)__builtin_bswap16((uint16_t)(x)))
#define swab32(x) ((uint32_t)__builtin_bswap32((uint32_t)(x)))
#define swab64(x) ((uint64_t)__builtin_bswap64((uint64_t)(x)))

#endif
