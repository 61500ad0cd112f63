"""A compatibility alias of `aisexec_ipc.status.health`."""

from aisexec_ipc.status.health import *  # noqa: F403
