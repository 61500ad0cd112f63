/* What the versions of release B of the availability management framework's client have in common. */
#ifndef AIS_AMF_B_H
#define AIS_AMF_B_H

#include <saAmf.h>

#include "amf.h"

typedef void amf_any_callback(void);

/* Makes a callback for protection groups whose members are described otherwise than in B.02. */
typedef void amf_group_teller(amf_any_callback *callback, const SaNameT *csi,
                              SaAmfProtectionGroupNotificationBufferT *group, SaUint32T members, SaAisErrorT error);

/* saAmfInitialize(); teller may be NULL. */
SaAisErrorT amf_initialize_with(amf_group_teller *teller, SaAmfHandleT *handle, const SaAmfCallbacksT *callbacks,
                                SaVersionT *version);

#endif
