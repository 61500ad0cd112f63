"""The messages of the distribution service, between nodes and with clients. codec.py encodes them."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from aisexec.config.types.disk_identity import DiskUse
from aisexec.config.types.findings import Findings
from aisexec.config.types.options import KeyFile
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 12
SOCKET: Final = "files"


class File(NamedTuple):
    """A configuration file."""

    name: str
    """One of `FILE_NAMES`. It is never a path: each node knows where it keeps the file."""
    text: str | None
    """The content, or None if the file does not exist."""


class Revision(NamedTuple):
    """A version of a file that the cluster has committed."""

    name: str
    generation: int
    """Orders the revisions of a file. The files of one change share it."""
    text: str | None
    previous: str | None
    """The content that this revision replaced, to which a rollback returns."""


# Between nodes.


class Propose(NamedTuple):
    """Asks every member to check these files."""

    serial: int
    files: tuple[File, ...]
    allows_missing: bool
    is_check: bool
    """True if no Commit will follow."""


class Verdict(NamedTuple):
    """A member's findings about a proposal."""

    proposer: int
    serial: int
    errors: Findings = ()
    warnings: Findings = ()
    changes: Findings = ()
    summary: str = ""
    """The settings that all nodes must share, as in a reload."""
    generation: int = 0
    """The highest generation that the member knows."""


class Disks(NamedTuple):
    """The disks that a member would mount under a proposal. It precedes the verdict."""

    proposer: int
    serial: int
    uses: tuple[DiskUse, ...]


class Commit(NamedTuple):
    """Makes the sender's proposal take effect on the members that deliver this message."""

    serial: int
    generation: int
    previous: tuple[File, ...]


class Installed(NamedTuple):
    """Reports that a member has a committed change on its disk, or why it has not."""

    generation: int
    problem: str


class Held(NamedTuple):
    """Describes a revision that a node has."""

    name: str
    generation: int
    is_current: bool
    """False if an operator has since edited the file and loaded it."""


class Offer(NamedTuple):
    """Tells the members of a new ring which revisions the sender has."""

    held: tuple[Held, ...]


class Want(NamedTuple):
    """Asks the donor for the revisions that it has offered."""

    donor: int


class Copy(NamedTuple):
    """The sender's current revisions, for the members that missed them."""

    revisions: tuple[Revision, ...]


class Stored(NamedTuple):
    """The content of the state file."""

    revisions: tuple[Revision, ...]
    pending: tuple[str, ...]
    """The names of the files that may not have been written yet."""


# With clients.


class Query(NamedTuple):
    """Asks for the `State`."""


class Change(NamedTuple):
    """Asks to check or apply files. The answer is an `Outcome`."""

    files: tuple[File, ...]
    base: str = ""
    """The `State.base` on which the change was prepared, or an empty string to replace whatever is in use."""
    allows_missing: bool = False
    """True if a missing program, unit or user is only a warning."""
    is_check: bool = False


class State(NamedTuple):
    """The files that a node has loaded."""

    path: str
    """The path of corosync.conf."""
    files: tuple[File, ...]
    base: str
    """A hash of `files`."""
    revisions: tuple[Revision, ...]
    members: tuple[int, ...]
    obstacle: str
    """Why this cluster cannot distribute files, or an empty string."""


class UseQuery(NamedTuple):
    """Asks for `InUse`."""


class InUse(NamedTuple):
    """What a client needs besides `State` to tell whether a node uses its installed files."""

    key_file: KeyFile | None
    uses_amf_conf: bool
    """False if the node has loaded its amf.conf, but uses the cluster's service definitions instead."""


class Action(StrEnum):
    """What a change does to a service."""

    START = "start"
    STOP = "stop"
    RESTART = "restart"
    RELOAD = "reload"
    MAY_RESTART = "may restart"
    MAY_MOVE = "may move"
    UPDATE = "update"
    DEFERRED = "deferred"


class ServiceChange(NamedTuple):
    """The effect of a change on one service."""

    service: str
    action: Action
    reason: str


class NodeReport(NamedTuple):
    """What one member has found."""

    node: str
    errors: Findings
    warnings: Findings
    changes: Findings


class Result(StrEnum):
    """How a request has ended."""

    VALID = "valid"
    """The check has passed, and nothing was to be changed."""
    APPLIED = "applied"
    REFUSED = "refused"
    """Nothing has changed on any node."""
    BUSY = "busy"
    """Like REFUSED, but the cause is another change or a membership change, so a retry may succeed."""
    UNFINISHED = "unfinished"
    """The change may have been committed. If so, the nodes complete it by themselves."""


class Outcome(NamedTuple):
    """The answer to a `Change`."""

    result: Result
    reasons: tuple[str, ...] = ()
    """Why the request was refused or is unfinished."""
    nodes: tuple[NodeReport, ...] = ()
    services: tuple[ServiceChange, ...] = ()
    warnings: tuple[str, ...] = ()
    absent: tuple[str, ...] = ()
    """The nodes that are not members, and get the files when they join."""
