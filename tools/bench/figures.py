"""The results of a benchmark run: rates, latencies and delivery errors."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from statistics import median
from typing import Any

from aisexec_tools.bench.wire import Mode, Report, Senders

NANOSECONDS = 1e9


class BenchError(Exception):
    """The benchmark could not run. The message says why and what to do."""


@dataclass(frozen=True)
class MemberReport:
    """The report of the member with process id `pid` on node `node`."""

    node: int
    pid: int
    seen: Report

    @property
    def rate(self) -> float:
        """Messages per second, from the end of the warm-up to the last delivery."""
        seen = self.seen
        return seen.window_messages * NANOSECONDS / seen.window_time if seen.window_time else 0.0


@dataclass(frozen=True)
class Result:
    """The reports of all members for one run."""

    mode: Mode
    senders: Senders
    size: int
    members: tuple[MemberReport, ...]

    @property
    def messages(self) -> int:
        """The number of messages delivered to each member in the whole run, including the warm-up."""
        return max(member.seen.messages for member in self.members)

    @property
    def rate(self) -> float:
        """Messages per second at the slowest member."""
        return min(member.rate for member in self.members)

    @property
    def megabytes(self) -> float:
        """Payload megabytes (10^6 bytes) per second at the slowest member."""
        return self.rate * self.size / 1e6

    @property
    def client_cpu(self) -> float:
        """The total CPU seconds of all members."""
        return sum(member.seen.cpu for member in self.members) / NANOSECONDS

    @property
    def behind(self) -> int:
        """The number of messages that were due in rate mode but not sent."""
        return sum(member.seen.behind for member in self.members)

    def member(self, node: int) -> MemberReport:
        """Return the report of the member on a node. Raise KeyError if there is none."""
        for member in self.members:
            if member.node == node:
                return member
        raise KeyError(node)

    def latency(self, node: int) -> dict[str, float]:
        """Return the send-to-delivery latency at `node` in microseconds, by percentile."""
        seen = self.member(node).seen
        return {name: getattr(seen, name) / 1000 for name in ("p50", "p90", "p99", "p999", "longest")}

    def same_clock(self, node: int) -> list[int]:
        """Return the other nodes that share `node`'s clock, so that their latencies are meaningful."""
        boot = self.member(node).seen.boot
        return [m.node for m in self.members if m.node != node and m.seen.boot == boot]

    def problems(self) -> list[str]:
        """Return a description of each delivery error in the run."""
        found = []
        for member in self.members:
            for name in ("lost", "duplicated", "corrupt"):
                if count := getattr(member.seen, name):
                    found.append(f"node {member.node}: {count} messages {name}")
            if not member.seen.window_messages:
                found.append(f"node {member.node}: fewer than two messages after the warm-up")
        if len({(member.seen.messages, member.seen.digest) for member in self.members}) > 1:
            found.append("the members did not deliver the same messages in the same order")
        return found


def parse_result(event: Mapping[str, Any]) -> Result:
    """Parse the client's `result` event. Raise BenchError if it is malformed."""
    try:
        members = tuple(
            MemberReport(
                member["node"], member["pid"], Report(*(int(member[name]) for name in Report._fields))
            )
            for member in event["members"]
        )
        mode, senders = Mode[event["mode"].upper()], Senders[event["senders"].upper()]
        return Result(mode, senders, int(event["size"]), members)
    except (KeyError, TypeError, ValueError) as error:
        raise BenchError(f"the client's result is not understood ({error!r}): {event}") from None


@dataclass(frozen=True)
class Spread:
    """The values of one figure over several rounds."""

    values: tuple[float, ...]

    @property
    def median(self) -> float:
        return median(self.values)

    @property
    def least(self) -> float:
        """The minimum of all rounds."""
        return min(self.values)

    @property
    def most(self) -> float:
        """The maximum of all rounds."""
        return max(self.values)


def ratio(one: Spread, other: Spread) -> float | None:
    """Return the ratio of the two medians, or None if the divisor is zero."""
    return one.median / other.median if other.median else None
