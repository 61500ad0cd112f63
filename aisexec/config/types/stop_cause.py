"""The values of AISEXEC_STOP_CAUSE, which hooks and imported scripts read."""

from enum import Enum


class StopCause(Enum):
    """Why a service has entered `LocalState.STOPPED` on a node."""

    SHUTDOWN = "shutdown"
    OPERATOR = "operator"
    """A command or a change of amf.conf keeps the service off this node."""
    FAULT = "fault"
    """This node may not run the service for another reason, such as an expired lease."""
