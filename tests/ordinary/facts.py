"""What the judge knows: the facts that a program's processes have logged, and what the runner did to them."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple


class Fact(NamedTuple):
    """A line of the file `facts`. `time` is on the monotonic clock, and `process` is ROLE@NODE."""

    time: float
    process: str
    kind: str
    key: str = ""
    detail: str = ""

    @property
    def role(self):
        return self.process.partition("@")[0]

    @property
    def node(self):
        return int(self.process.partition("@")[2])


class Outage(NamedTuple):
    """The time from the stop or cut of a node until it is in the ring again."""

    node: int
    begin: float
    end: float


@dataclass
class History:
    """One program's run through one scenario."""

    scenario: str
    outages: list[Outage] = field(default_factory=list)
    stopped: float = 0.0
    """The time at which the customers left."""
    has_short_timeout: bool = False
    _facts: dict[str, list[Fact]] = field(default_factory=lambda: defaultdict(list))
    _position: int = 0

    def add(self, fact):
        self._facts[fact.kind].append(fact)

    def read(self, path):
        """Add the complete lines that the file has gained."""
        with path.open("rb") as file:
            file.seek(self._position)
            lines, newline, _ = file.read().rpartition(b"\n")
        self._position += len(lines + newline)
        for line in lines.decode().splitlines():
            time, *fields = line.split("\t")
            self.add(Fact(float(time), *fields))

    def of(self, *kinds):
        """Return the facts of these kinds."""
        return [fact for kind in kinds for fact in self._facts[kind]]

    def by_key(self, kind):
        return _grouped(self.of(kind), "key")

    def by_process(self, *kinds):
        return _grouped(self.of(*kinds), "process")


def _grouped(facts, attribute):
    groups = {}
    for fact in facts:
        groups.setdefault(getattr(fact, attribute), []).append(fact)
    return groups
