/* Sending a multicast whose data is in the program's iovec array. */
#include <stdlib.h>
#include <string.h>

#include "client.h"

/* Up to this many iovec entries are kept on the stack. */
#define PARTS_FEW 16

SaAisErrorT ais_send_message(struct ais_connection *connection, const struct iovec *heads, int head_count,
                             const struct iovec *parts, unsigned count)
{
    struct iovec few[PARTS_FEW], *all = few;
    SaAisErrorT result;

    if (count > PARTS_FEW - (unsigned)head_count)
        all = malloc((count + (size_t)head_count) * sizeof *all);
    if (all == NULL)
        return SA_AIS_ERR_NO_MEMORY;
    memcpy(all, heads, (size_t)head_count * sizeof *all);
    if (count > 0)
        memcpy(all + head_count, parts, count * sizeof *all);
    result = ais_send(connection, all, head_count + (int)count);
    if (all != few)
        free(all);
    return result;
}
