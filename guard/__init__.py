"""The guard supervises the processes, virtual IPs and mounts of services, and commands run under a lock."""

import sys

if __name__ == "guard":
    # A script in a checkout imported this package by its folder name. Share the protocol module, because a
    # second copy would define different message classes.
    from aisexec_guard import protocol

    sys.modules["guard.protocol"] = protocol
