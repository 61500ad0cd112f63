"""The terms in which the services and the owner of the daemon's exit, aisexec.node.exit.stages, talk."""

from __future__ import annotations

from enum import Enum, auto


class Stage(Enum):
    """The stages of an exit, in their order. The node works as usual until `on_leaving` precedes STOPPING."""

    TRANSFERRING = auto()
    """A member may still need data that only this node has."""
    PREPARING = auto()
    """The services move or store what cannot outlast the daemon."""
    WORKING = auto()
    """The exit would interrupt an action, or leave a primary without a successor."""
    STOPPING = auto()
    """The services, lock holders and hooks stop, and so do the members' services if they lose quorum."""
    SENDING = auto()
    """The last messages wait for the token."""
    WRITING = auto()
    """The last changes wait for the journal."""
    CATCHING_UP = auto()
    """A restart waits for undelivered messages."""
