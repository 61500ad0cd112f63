/* Declarations shared by versions B.02 to B.04 of the AMF client library. */
#ifndef AIS_AMF_B_H
#define AIS_AMF_B_H

#include <saAmf.h>

#include "amf.h"

typedef void amf_any_callback(void);

/* An adapter converts protection group members from the B.02 layout and calls the program's callback. */
typedef void amf_group_adapter(amf_any_callback *callback, const SaNameT *csi,
                              SaAmfProtectionGroupNotificationBufferT *group, SaUint32T members, SaAisErrorT error);

/* Do saAmfInitialize() with an adapter for the tracking callback. `adapter` may be NULL. */
SaAisErrorT amf_initialize_with(amf_group_adapter *adapter, SaAmfHandleT *handle, const SaAmfCallbacksT *callbacks,
                                SaVersionT *version);

#endif
