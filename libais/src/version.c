#include "client.h"

/* Releases are incompatible with each other, but versions within a release are backward compatible. The
 * requested minor version is ignored. */
SaAisErrorT ais_version(SaVersionT *version, char release, unsigned char major, unsigned char minor)
{
    int supported;

    if (version == NULL)
        return SA_AIS_ERR_INVALID_PARAM;
    supported = version->releaseCode == release && version->majorVersion <= major;
    *version = (SaVersionT){.releaseCode = release, .majorVersion = major, .minorVersion = minor};
    return supported ? SA_AIS_OK : SA_AIS_ERR_VERSION;
}
