/* Prints and checks the steps of the example programs. */
#ifndef EXAMPLES_TOUR_H
#define EXAMPLES_TOUR_H

#include <stdio.h>
#include <stdlib.h>

#include <openais/saAis.h>

/* Print the outcome of a step, and exit if it is not the expected result. */
static inline void step(const char *what, SaAisErrorT result, SaAisErrorT expected)
{
    printf("%-55s %s\n", what, result == expected ? "as expected" : "NOT as expected");
    if (result == expected)
        return;
    printf("  result %d instead of %d\n", result, expected);
    exit(1);
}

#endif
