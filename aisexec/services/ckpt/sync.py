"""How nodes agree on their checkpoints after each ring change, without any data.

Each node says in a digest what it has, in a hash, and which checkpoints its own programs have open.  Nodes
with equal hashes agree; if there are others, the lowest node of each group sends the heads of its
checkpoints.  From these every node makes the same decision.  Until all have made it nothing that programs
ask for changes anything.

What was changed under quorum is told, and counts, if all nodes know of it: those of version 0.1.0 do not.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from enum import IntEnum
from itertools import islice
from typing import Final, NamedTuple

try:
    from _blake2 import blake2b
except ImportError:
    from hashlib import blake2b  # and with it OpenSSL, which takes 5 MB

from aisexec.services.base import AnomalyError
from aisexec.services.ckpt.heads import (
    DELETED,
    NOBODY,
    WHOLE,
    Head,
    pack_head,
    pack_quorate_change,
    unhurried,
    unpack_heads,
)
from aisexec.services.ckpt.limits import CKPT_HEADS_PER_VISIT, CKPT_PART_BYTES, CKPT_SYNC_BYTES_MAX
from aisexec.services.ckpt.merge import Group, Merger, Rules, merge
from aisexec.services.ckpt.messages import (
    CKPT_SYNC_PART,
    SERVICE,
    CheckpointId,
    CkptSyncPart,
    Function,
)
from aisexec.services.messages import ExecHeader, exec_id
from aisexec.services.precedence import NEVER
from aisexec.services.serials import SERIAL_MAX
from aisexec.totem.types import RingId
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.calls import BadMessageError, payload


class SyncKind(IntEnum):
    """What a part belongs to."""

    DIGEST = 0
    HEADS = 1


class Standing(NamedTuple):
    """Ends a digest; nodes of version 0.1.0 do not say it, and do not look at it."""

    quorate: bool
    """This node has quorum, from a provider."""
    changes_hash: bytes
    """Of the newest changes made under quorum."""


class Digest(NamedTuple):
    """What a node says first, or did not say so that it could be understood."""

    hash: bytes
    serial: int
    """No operation of the node bears this number."""
    aisexec_members: frozenset[int]
    """Who else will speak."""
    opens: Mapping[CheckpointId, int]
    standing: Standing | None = None
    rules: Rules = Rules.DELETIONS_FIRST
    """The newest that it knows; a byte behind its standing, which versions before 1.3.3 pass over."""


_HASH_SIZE: Final = 16
NOTHING: Final = Digest(b"", 0, frozenset(), {})
_DIGEST = struct.Struct(f"<{_HASH_SIZE}sQII")
_OPEN = struct.Struct("<IQI")
_STANDING = struct.Struct(f"<?{_HASH_SIZE}s")


def pack_digest(digest: Digest) -> bytes:
    """Its bytes."""
    head = _DIGEST.pack(digest.hash, digest.serial, len(digest.aisexec_members), len(digest.opens))
    nodes = struct.pack(f"<{len(digest.aisexec_members)}I", *sorted(digest.aisexec_members))
    opens = b"".join(_OPEN.pack(*ident, count) for ident, count in digest.opens.items())
    rest = _STANDING.pack(*digest.standing) + bytes([digest.rules]) if digest.standing else b""
    return head + nodes + opens + rest


def unpack_digest(body: Buffer) -> Digest:
    """Inverse of pack_digest; BadMessageError when counts do not fit."""
    hashed, serial, node_count, open_count = _DIGEST.unpack(payload(body, 0, _DIGEST.size))
    if serial > SERIAL_MAX:
        raise BadMessageError(f"serial number {serial}")
    nodes = payload(body, _DIGEST.size, 4 * node_count)
    opens = payload(body, _DIGEST.size + len(nodes), open_count * _OPEN.size)
    end = _DIGEST.size + len(nodes) + len(opens)
    told = len(body) >= end + _STANDING.size
    rules = body[end + _STANDING.size] if len(body) > end + _STANDING.size else Rules.QUORUM
    return Digest(
        hashed,
        serial,
        frozenset(struct.unpack(f"<{node_count}I", nodes)),
        {CheckpointId(nodeid, number): count for nodeid, number, count in _OPEN.iter_unpack(opens)},
        Standing(*_STANDING.unpack_from(body, end)) if told else None,
        Rules(min(max(rules, Rules.QUORUM), max(Rules))),
    )


class Exchange:
    """The talk in one ring."""

    def __init__(self, nodeid: int, ring_id: RingId, multicast: Callable[[list[bytes]], bool]) -> None:
        self._nodeid = nodeid
        self._ring_id = ring_id
        self._multicast = multicast
        self._unsent: deque[bytes] = deque()
        self._packing: Iterator[Head] | None = None
        self._hash = b""
        """Of each head and the hash before it."""
        self._changes_hash = blake2b(digest_size=_HASH_SIZE)
        self._own_heads: list[Head] = []
        self._all_whole = True
        self._begun = False
        self._heads_sent = False
        self._parts: dict[tuple[int, int], bytearray] = {}
        self._digests: dict[int, Digest] = {}
        self._bodies: dict[int, bytes] = {}
        self._heads: dict[int, list[Head]] = {}

    # Speaking.

    def speak(self, heads: Callable[[], Iterator[Head]], digest: Callable[[bytes, bytes], Digest]) -> bool:
        """The next step, called after every visit of the token; True when there is nothing more to say.

        digest: gets the hash of the heads, and that of the newest changes made under quorum.
        """
        if not self._begun:
            self._begun = True
            self._packing = heads()
        if self._packing is not None and self._pack():
            own = digest(self._hash, self._changes_hash.digest())
            self._queue(SyncKind.DIGEST, pack_digest(own))
            self._packing = None
        if not self._heads_sent and self._must_send_heads():
            self._heads_sent = True
            self._queue(SyncKind.HEADS, b"".join(map(self._pack_whole, self._own_heads)))
        if self._unsent and self._multicast([self._unsent[0]]):
            self._unsent.popleft()
        return not self._unsent and self._packing is None and self._digests_complete()

    def _pack(self) -> bool:
        assert self._packing is not None
        some = list(islice(self._packing, CKPT_HEADS_PER_VISIT))
        self._own_heads += some
        for head in some:
            chained = self._hash + pack_head(unhurried(head))
            self._hash = blake2b(chained, digest_size=_HASH_SIZE).digest()
            self._changes_hash.update(pack_quorate_change(head.quorate_change))
            self._all_whole &= head.flags & (WHOLE | DELETED) != 0 and head.replaced_by == NOBODY
        return len(some) < CKPT_HEADS_PER_VISIT

    def _pack_whole(self, head: Head) -> bytes:
        change = pack_quorate_change(head.quorate_change) if self.tells_quorate_changes else b""
        return pack_head(head) + change

    def _queue(self, kind: SyncKind, body: bytes) -> None:
        for at in range(0, max(1, len(body)), CKPT_PART_BYTES):
            some = body[at : at + CKPT_PART_BYTES]
            size = CKPT_SYNC_PART.size + len(some)
            header = ExecHeader(exec_id(SERVICE, Function.SYNC), size)
            last = at + CKPT_PART_BYTES >= len(body)
            part = CkptSyncPart(header, self._ring_id, kind, last)
            self._unsent.append(CKPT_SYNC_PART.pack(part) + some)

    def _must_send_heads(self) -> bool:
        groups = self._groups() if self._digests_complete() else []
        return len(groups) > 1 and self._nodeid in [min(nodes) for nodes in groups]

    # Listening.

    def hear(self, nodeid: int, message: bytes) -> None:
        """A part.  AnomalyError when the node has said nonsense: it then counts as one that has nothing."""
        part = CKPT_SYNC_PART.unpack(message)
        if part.kind not in tuple(SyncKind):
            raise AnomalyError(f"part of kind {part.kind}")
        whole = self._digests if part.kind == SyncKind.DIGEST else self._bodies
        if part.ring_id != self._ring_id or nodeid in whole:
            return
        body = self._parts.setdefault((nodeid, part.kind), bytearray())
        body += memoryview(message)[CKPT_SYNC_PART.size :]
        too_long = len(body) > CKPT_SYNC_BYTES_MAX
        if not part.last and not too_long:
            return
        del self._parts[nodeid, part.kind]
        if part.kind == SyncKind.HEADS:
            self._bodies[nodeid] = b"" if too_long else bytes(body)
        else:
            self._digests[nodeid] = NOTHING
            if not too_long:
                self._digests[nodeid] = unpack_digest(body)
        if too_long:
            raise AnomalyError(f"more than {CKPT_SYNC_BYTES_MAX} bytes about its checkpoints")

    # Deciding.

    @property
    def aisexec_members(self) -> frozenset[int]:
        """Who takes part."""
        return next((d.aisexec_members for d in self._digests.values() if d.aisexec_members), frozenset())

    @property
    def tells_quorate_changes(self) -> bool:
        """All nodes know of them; to be asked when all digests are here."""
        return all(self._digests[nodeid].standing is not None for nodeid in self.aisexec_members)

    @property
    def rules(self) -> Rules:
        """That all nodes know; to be asked when all digests are here."""
        known = (self._digests[nodeid].rules for nodeid in self.aisexec_members)
        return min(known, default=max(Rules)) if self.tells_quorate_changes else Rules.FIRST_RELEASE

    @property
    def quorate(self) -> frozenset[int]:
        """Who has said that it has quorum."""
        standings = ((nodeid, digest.standing) for nodeid, digest in self._digests.items())
        return frozenset(nodeid for nodeid, standing in standings if standing and standing.quorate)

    def _digests_complete(self) -> bool:
        return bool(self.aisexec_members) and self.aisexec_members <= self._digests.keys()

    def _groups(self) -> list[list[int]]:
        groups: dict[tuple[bytes, bytes], list[int]] = {}
        told = self.tells_quorate_changes
        for nodeid in sorted(self.aisexec_members):
            digest = self._digests[nodeid]
            changes = digest.standing.changes_hash if told and digest.standing else b""
            groups.setdefault((digest.hash, changes), []).append(nodeid)
        return list(groups.values())

    @property
    def is_complete(self) -> bool:
        """Everything that the decision needs is here."""
        if not self._digests_complete():
            return False
        groups = self._groups()
        return len(groups) == 1 or all(nodes[0] in self._bodies for nodes in groups)

    def read_heads(self) -> Iterator[str | None]:
        """Before decide(), in steps; a text is about a node that has said nonsense."""
        groups = self._groups()
        told = self.tells_quorate_changes
        if len(groups) == 1:
            own = self._own_heads
            self._heads[groups[0][0]] = own if told else [h._replace(quorate_change=NEVER) for h in own]
            return
        for nodeid, *_ in groups:
            heads = self._heads[nodeid] = []
            reader = unpack_heads(self._bodies[nodeid], quorate_changes=told)
            try:
                while some := list(islice(reader, CKPT_HEADS_PER_VISIT)):
                    heads += some
                    yield None
            except BadMessageError as error:
                heads.clear()
                yield f"Node {nodeid} counts as one without checkpoints: {error}"

    def decide(self) -> Merger:
        """The same on all nodes."""
        opens: dict[CheckpointId, dict[int, int]] = {}
        for nodeid in sorted(self.aisexec_members):
            for ident, count in self._digests[nodeid].opens.items():
                opens.setdefault(ident, {})[nodeid] = count
        groups = self._groups()
        if len(groups) == 1 and self._all_whole:
            return Merger([], {}, [], [], agreed=opens)
        serials = {nodeid: digest.serial for nodeid, digest in self._digests.items()}
        told = [Group(tuple(nodes), self._heads[nodes[0]]) for nodes in groups]
        return merge(told, opens, serials, self.rules)
