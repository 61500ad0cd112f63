/* Select the OpenAIS variant of saAmf.h, whose CSI set callback takes the descriptor by pointer. */
#define LIBAIS_AMF_OPENAIS
#include "../saAmf.h"
