/* The handle type of corosync 1, and the system headers that its programs expect this file to include. */
#ifndef HDB_H_DEFINED
#define HDB_H_DEFINED

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

typedef uint64_t hdb_handle_t;

#define HDB_D_FORMAT "%" PRIu64
#define HDB_X_FORMAT "%" PRIx64

#endif
