/*
 * Each payload is a slice of one long pattern, at an offset derived from the sender and the message number.
 * Receivers compare every byte, which is cheaper than a checksum and misses nothing.
 */
#ifndef BENCH_PATTERN_H
#define BENCH_PATTERN_H

#include <stddef.h>
#include <stdint.h>

void pattern_make(void);
/* Valid for BENCH_SIZE_MAX bytes. */
const unsigned char *pattern_of(uint32_t nodeid, uint64_t number);

#endif
