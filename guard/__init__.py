"""The guard: it starts, watches and ends what AMF and locks run, and holds addresses."""

import sys

if __name__ == "guard":
    # A script in a checkout has named the folder.  A second copy of the messages would be other classes.
    from aisexec_guard import protocol

    sys.modules["guard.protocol"] = protocol
