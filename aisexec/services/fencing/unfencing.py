"""Unfencing: a node gives itself access to storage that a fence device protects, before it runs services.

The action `on` undoes a fence, so a node runs it only under two conditions. It runs no services, so nothing
can write if the action takes effect late. And it is in a term that no cut-off partition can contradict. With
`two_node`, its peer must therefore be a member, have left cleanly or be confirmed off.

A node checks its access periodically, and whenever it joins other nodes.

A node unfences itself only while it has quorum and runs no services, and never while it is cut off.
<!-- promise: unfence-not-cut-off --> It checks its access every 10 seconds.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from aisexec.services.fencing.agent_metadata import AgentMetadata
from aisexec.services.fencing.fence_agents import IS_OFF, IS_ON
from aisexec.services.fencing.fence_topology import Device, Target, Topology
from aisexec.services.fencing.tasks import (
    POLL_INTERVAL,
    RETRY_MAX,
    RETRY_MIN,
    Notify,
    Run,
    Sleep,
    Steps,
    Task,
    Tasks,
    act,
    has_status,
    problem_of,
)
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING
from aisexec_ipc.structure import NamedTuple

CHECK_INTERVAL: Final = 10.0
"""Seconds between two checks that this node still has access."""

_STORAGE_OPTIONS: Final = ("devices", "key", "key_value", "plug", "port")
"""The options that decide where a node registers, and with which key."""


class Access(Enum):
    """What this node knows about its access to the protected storage."""

    UNKNOWN = auto()
    """The daemon has started, and has not unfenced the node yet."""
    FENCED = auto()
    IN_DOUBT = auto()
    """The node had access, but another partition may have fenced it since."""
    CONFIRMED = auto()


class Term(NamedTuple):
    """A term of the ledger. Each term has an object of its own."""

    only_loses_members: bool
    """True if no other term can lie between this node's last one and this one, and no node has joined."""


class LocalServices(NamedTuple):
    """AMF's part in unfencing."""

    is_idle: Callable[[], bool] = lambda: True
    stop_all: Callable[[], None] = lambda: None
    on_change: Callable[[], None] = lambda: None
    """Called when `is_pending` or `problem` has changed."""


class Unfencing:
    """Keeps this node unfenced, and tells AMF whether services may start."""

    def __init__(self, tasks: Tasks, metadata: AgentMetadata) -> None:
        self._tasks = tasks
        self._metadata = metadata
        metadata.on_read = self._on_metadata
        self._here: Target | None = None
        """None without a quorum provider. No node is fenced then, and no term would allow unfencing."""
        self._context = tasks.context
        self.services = LocalServices()
        self._devices: list[Device] = []
        self._access = Access.UNKNOWN
        self._failure = ""
        self._term: Term | None = None
        self._term_began_at = 0.0
        self._obstacle = ""
        self._task: Task | None = None
        self._published = False, ""

    @property
    def is_pending(self) -> bool:
        """True while services have to wait for unfencing, or for the check that it is not needed."""
        is_due = bool(self._devices) and self._access is not Access.CONFIRMED and not self.problem
        return is_due or self._metadata.is_pending

    @property
    def problem(self) -> str:
        """Why no service can start on this node, or an empty string."""
        if not self._devices or self._access is Access.CONFIRMED:
            return ""
        return self._failure or ("" if self._access is Access.IN_DOUBT else self._obstacle)

    def configure(self, here: Target) -> None:
        """Read this node's devices. One that is new, or protects other storage than before, needs `on`."""
        self._here = here
        self._metadata.configure()
        self._read_devices(if_new=Access.FENCED)

    def _on_metadata(self) -> None:
        # An earlier daemon may have unfenced the node, for services that have outlived it.
        self._read_devices(if_new=Access.IN_DOUBT)

    def _read_devices(self, *, if_new: Access) -> None:
        self._publish_soon()
        if self._here is None:
            return
        try:
            levels = Topology(self._context.map).levels(self._here)
        except ValueError:  # only a change of cmap can cause this, and fencing reports it
            return
        # A device that is part of several levels counts once.
        by_name = {device.name: device for level in levels for device in level if device.unfences}
        devices = list(by_name.values())
        if devices != self._devices:
            is_new = not _storage(devices) <= _storage(self._devices)
            if is_new and self._access in (Access.IN_DOUBT, Access.CONFIRMED):
                self._access = if_new
            self._devices = devices
            self._failure = ""
            self._restart()

    def update(self, term: Term | None, obstacle: str = "") -> None:
        """Follow the ledger. `obstacle` says why this node must not unfence itself although it has a term."""
        if term is self._term and obstacle == self._obstacle:
            return
        if term is not None and term is not self._term:
            if self._access is Access.CONFIRMED and not term.only_loses_members:
                self._access = Access.IN_DOUBT
            self._failure = ""
            self._term_began_at = self._context.now
        self._term = term
        self._obstacle = obstacle
        self._restart()

    def on_services_resumed(self) -> None:
        """Note that services have outlived an earlier daemon, which has unfenced this node for them."""
        if self._access is Access.UNKNOWN and (self._devices or self._metadata.is_pending):
            self._access = Access.IN_DOUBT
            self._restart()

    def _restart(self) -> None:
        if self._task is not None:
            self._task.cancel()
        self._task = None
        if self._devices and self._term is not None:
            self._task = Task(self._tasks, f"unfence={self._devices[0].node}", self._keep_unfenced())
            self._task.resume()
        self._publish_soon()

    def _publish_soon(self) -> None:
        if (self.is_pending, self.problem) != self._published:  # the ledger may be in the middle of a change
            self._context.call_later(0.0, self._publish)

    def _publish(self) -> None:
        state = self.is_pending, self.problem
        if state != self._published:
            self._published = state
            self.services.on_change()

    def _keep_unfenced(self) -> Steps:
        log = self._context.log
        pause = RETRY_MIN
        if self._access is Access.CONFIRMED:
            yield Sleep(CHECK_INTERVAL)
        while True:
            problem = ""
            if self._access in (Access.IN_DOUBT, Access.CONFIRMED):
                problem = yield from self._check()
            if self._access in (Access.UNKNOWN, Access.FENCED):
                problem = yield from self._unfence()
            has_failed = bool(problem) and self._access is not Access.CONFIRMED
            self._failure = problem if has_failed else ""
            yield Notify(self._publish)
            if has_failed:
                text = f"Unfencing this node failed: {problem}. Retrying in {pause:g} s"
                log(LOG_ERR, f"{text}; no service starts here until it succeeds")
            yield Sleep(pause if has_failed else CHECK_INTERVAL)
            pause = min(2 * pause, RETRY_MAX) if has_failed else RETRY_MIN

    def _check(self) -> Steps:
        for device in self._devices:
            result = yield from act(device, "status")
            if has_status(result, IS_OFF):
                self._access = Access.FENCED
                text = f"This node has been fenced: {device.label} reports that it has no access to storage"
                effect = "It stops its services, and registers again once that is safe"
                self._context.log(LOG_WARNING, f"{text}. {effect}")
                yield Notify(self._publish)
                return ""
            if problem := problem_of(device, result, IS_ON):
                return problem
        self._access = Access.CONFIRMED
        return ""

    def _unfence(self) -> Steps:
        for device in self._devices:
            result = None
            while result is None:
                idle_since = self._context.now
                while not (self.services.is_idle() and self._may_unfence(idle_since)):
                    was_idle = self.services.is_idle()
                    yield Sleep(POLL_INTERVAL)
                    idle_since = idle_since if was_idle else self._context.now
                    yield Notify(self.services.stop_all)
                result = yield Run(device, "on")
            problem = problem_of(device, result)
            if problem or (problem := problem_of(device, (yield from act(device, "status")), IS_ON)):
                return problem
        self._access = Access.CONFIRMED
        self._context.log(LOG_NOTICE, "Unfenced this node")
        return ""

    def _may_unfence(self, since: float) -> bool:
        """Return True if the term allows it, and its ring has proved intact since the given time.

        A recent rotation is not enough: members with a shorter token timeout may have fenced this node since.
        """
        context = self._context
        token = context.early_token or context.map.number("runtime.config.totem.token", 3000) / 1000
        is_intact = max(context.rotation_began_at, self._term_began_at) >= since
        is_recent = context.now - context.rotation_began_at < token  # the machine may have been paused
        return (len(context.members) == 1 or (is_intact and is_recent)) and not self._obstacle


def _storage(devices: list[Device]) -> set[tuple[str | None, ...]]:
    return {(one.program, *((one.options or {}).get(name) for name in _STORAGE_OPTIONS)) for one in devices}
