"""A compatibility alias of `aisexec_ipc.status.advice`."""

from aisexec_ipc.status.advice import *  # noqa: F403
