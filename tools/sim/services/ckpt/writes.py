"""Helpers for the checkers: the calls that change sections, and which data may be read after them."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec_tools.sim.checkers.calls import Call, ClientHistory, programs
from aisexec_tools.sim.cluster.history import History, Incarnation

FOREVER = 2**63 - 1


class Write(NamedTuple):
    """A call that tried to change a section."""

    program: ClientHistory
    call: Call
    name: str
    key: bytes
    offset: int = 0
    data: bytes | None = None
    """The written data, or None if the call writes none."""
    ends: bool = False
    """True if the call gives the section an expiration time."""

    @property
    def replaces_section(self) -> bool:
        """True if the call sets the whole section and not just a range."""
        return self.call.request != "ckpt.write"

    def shows_in(self, data: bytes) -> bool:
        """Return True if a section's data contains this write at its offset."""
        return self.data is not None and data[self.offset : self.offset + len(self.data)] == self.data


class Writes:
    """An index of the writes of all clients in a run."""

    def __init__(self, history: History) -> None:
        self._by_section: dict[tuple[str, bytes], list[Write]] = {}
        self.by_call: dict[int, Write] = {}
        """The successful calls that wrote data, by `id(call)`."""
        for program in programs(history, "ckpt"):
            for write in _writes(history, program):
                self._by_section.setdefault((write.name, write.key), []).append(write)
                if write.call.done and write.data is not None:
                    self.by_call[id(write.call)] = write

    def lost(
        self, write: Write, data: bytes | None, at: float, since: Mapping[Incarnation, float] | None = None
    ) -> str:
        """Explain why `data` shows that `write` was lost by time `at`. Return an empty string if it does not.

        `data` is None if the section is missing. With `since`, only changes by the listed nodes, from their
        listed times on, may have replaced the write.
        """
        known = [
            other
            for other in self._by_section[write.name, write.key]
            if other.call.called.at <= at
            and (
                since is None
                or other.call.until < write.call.called.at
                or since.get(other.program.incarnation, math.inf) <= other.call.until
            )
        ]
        others = [o for o in known if o is not write and o.call.until >= write.call.called.at]
        if data is None:
            if any(other.ends for other in known) or any(o.call.request == "ckpt.delete" for o in others):
                return ""
        elif not all(other.data is None or other.replaces_section for other in others):
            return ""  # partial writes allow any mixture
        elif any(one.shows_in(data) for one in (write, *others)):
            return ""
        return (
            f"section {write.key!r} of {write.name!r} is {_brief(data)} at {at:.6f}, after {write.program}"
            f" had its {write.call.request} of {_brief(write.data)} at {write.offset} answered with OK at"
            f" {write.call.until:.6f}, and {len(others)} other changes since"
        )

    def may_exist_after(self, deletion: Call, at: float) -> bool:
        """Return True if another call may have created a deleted section again by time `at`."""
        return any(
            other.data is not None and other.call.called.at <= at and other.call.until >= deletion.called.at
            for other in self._by_section[deletion.about[1], deletion.about[2]]
        )


def _writes(history: History, program: ClientHistory) -> Iterator[Write]:
    for call in program.calls.values():
        about = call.about
        match call.request:
            case "ckpt.create":
                key = call.answer.result[0] if call.answer is not None and call.answer.result else about[2]
                ends = about[4] != FOREVER
                yield Write(program, call, about[1], key, 0, history.messages[about[3]], ends)
            case "ckpt.overwrite":
                yield Write(program, call, about[1], about[2], 0, history.messages[about[3]])
            case "ckpt.write":
                yield Write(program, call, about[1], about[2], about[3], history.messages[about[4]])
            case "ckpt.expire":
                yield Write(program, call, about[1], about[2], ends=about[3] != FOREVER)
            case "ckpt.delete":
                yield Write(program, call, about[1], about[2])


def _brief(data: bytes | None) -> str:
    return "not there" if data is None else f"{len(data)} bytes {data[:16]!r}"
