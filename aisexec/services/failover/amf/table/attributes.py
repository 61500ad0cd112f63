"""Node attributes, as in Pacemaker: named values that OCF agents store for a node or for the cluster.

A transient attribute is dropped when its node is released. A persistent one is saved in every node's state
directory. A replica's promotion score may be of either kind.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final

from aisexec.services.failover.amf.limits import ATTRIBUTES_MAX
from aisexec_ipc.structure import NamedTuple

ATTRIBUTES_FILE: Final = "amf_attributes"

SCORE_PREFIX: Final = "master-"
"""The prefix that turns a resource's name into the name of its promotion score attribute."""
INFINITY: Final = 1_000_000
"""The highest score, which agents write as `INFINITY`."""




class AttributeKey(NamedTuple):
    """The identity of an attribute."""

    nodeid: int
    """The node that the attribute belongs to, or 0 for the cluster."""
    name: str
    persistent: bool = False


class Attribute(NamedTuple):
    """The latest value of an attribute."""

    value: str | None
    """The value, or None for a tombstone. A tombstone stops other nodes from restoring a deleted value."""
    time: int
    """The time of the write in nanoseconds since 1970. It increases with every write of the key."""


class Attributes(dict[AttributeKey, Attribute]):
    """A set of node attributes."""

    derived: Any = None
    """The cache of `Table.record_matches`. Each write of a cluster attribute empties it."""

    def __setitem__(self, key: AttributeKey, attribute: Attribute) -> None:
        super().__setitem__(key, attribute)
        if not key.nodeid:
            self.derived = None

    def has_room(self, key: AttributeKey) -> bool:
        """Return True if the key exists or ATTRIBUTES_MAX allows one more."""
        return key in self or len(self) < ATTRIBUTES_MAX

    def put(self, key: AttributeKey, value: str | None, time: int, *, if_newer: bool = False) -> bool:
        """Set an attribute, or delete it if `value` is None, and return True.

        If `if_newer` is set and the stored value is at least as recent, change nothing and return False.
        """
        known = self.get(key)
        if known is not None and if_newer and known.time >= time:
            return False
        if value is None and not key.persistent:
            self.pop(key, None)
        elif self.has_room(key):
            self[key] = Attribute(value, time if known is None else max(time, known.time + 1))
        return True

    def withdraw(self, key: AttributeKey) -> None:
        """Delete an attribute, and leave a tombstone so that its node does not restore it in a new ring."""
        if self.value(key) is not None:
            self[key] = Attribute(None, self[key].time + 1)

    def value(self, key: AttributeKey) -> str | None:
        """Return the value of an attribute, or None if it is not set."""
        return self[key].value if key in self else None

    def drop(self, nodeid: int) -> None:
        """Delete the transient attributes of a node."""
        transient = [key for key in self if key.nodeid == nodeid and not key.persistent]
        for key in transient:
            del self[key]

    def score(self, nodeid: int, resource: str) -> int | None:
        """Return the promotion score of a resource on a node, or None if its agent has not set one.

        As in Pacemaker, a transient score hides a persistent one.
        """
        value = self.value(AttributeKey(nodeid, SCORE_PREFIX + resource))
        if value is None:
            value = self.value(AttributeKey(nodeid, SCORE_PREFIX + resource, persistent=True))
        return None if value is None else parse_score(value)

    def persistent(self) -> Iterator[tuple[AttributeKey, Attribute]]:
        """Return the persistent attributes, including their tombstones."""
        return ((key, attribute) for key, attribute in self.items() if key.persistent)


def parse_score(score: str) -> int:
    """Parse a score as Pacemaker does: limit it to the range of INFINITY, and treat non-numbers as 0."""
    text = score.strip().upper()
    if text.lstrip("+-") == "INFINITY":
        return -INFINITY if text.startswith("-") else INFINITY
    digits = text[1:] if text[:1] in ("+", "-") else text
    if not (digits.isascii() and digits.isdigit()):
        return 0
    return max(-INFINITY, min(INFINITY, int(text)))


def pack_persistent(attributes: Attributes) -> bytes:
    """Return the contents of the attribute file, which holds the persistent attributes."""
    rows = [
        [key.nodeid, key.name, attribute.value, attribute.time] for key, attribute in attributes.persistent()
    ]
    return json.dumps(rows).encode()


def unpack_attributes(content: bytes) -> Attributes:
    """Parse the attribute file. A malformed file yields no attributes."""
    found = Attributes()
    try:
        for nodeid, name, value, time in json.loads(content or b"[]"):
            if isinstance(nodeid, int) and isinstance(name, str) and isinstance(time, int):
                found[AttributeKey(nodeid, name, persistent=True)] = Attribute(
                    None if value is None else str(value), time
                )
    except (ValueError, TypeError):
        return Attributes()
    return found
